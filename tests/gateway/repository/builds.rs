//! A newcomer's first commands compile only the gateway, and later commands reuse that work.

use std::collections::BTreeSet;
use std::process::Command;

use crate::common::{repository, text};

/// Each dependency of a build, with its version and features.
fn dependencies(selection: &[&str]) -> BTreeSet<String> {
    packages_in(&trees(selection))
}

/// The dependencies of each selected package, with an empty line between two packages.
fn trees(selection: &[&str]) -> String {
    let output = Command::new(env!("CARGO"))
        .args(["tree", "--locked", "--prefix=none", "--format={p} {f}"])
        .args(selection)
        .current_dir(repository())
        .output()
        .expect("cargo runs");
    assert!(output.status.success(), "{}", text(&output.stderr));
    text(&output.stdout)
}

fn packages_in(trees: &str) -> BTreeSet<String> {
    let others = trees.lines().filter(|line| !line.starts_with("oncegate-test-support "));
    others.map(|line| line.trim_end_matches(" (*)").to_owned()).collect()
}

#[test]
fn plain_cargo_and_the_whole_suite_compile_a_dependency_with_the_same_features() {
    let whole_suite = dependencies(&["--workspace"]);
    for selection in [&["--edges=no-dev"][..], &[], &["--workspace", "--edges=no-dev"]] {
        let own = dependencies(selection);
        assert!(own.iter().any(|line| line.starts_with("wasmtime ")), "{own:?}");
        let different: Vec<_> = own.difference(&whole_suite).collect();
        assert!(different.is_empty(), "add features to tests/shared-features for {different:#?}");
    }
}

/// The profile's `lto` applies only to what a program links. So a dependency of macros and build scripts is compiled
/// again, with all that depends on it, if another program of the same build links it.
#[test]
fn the_whole_suite_links_no_dependency_that_the_gateway_needs_only_for_building() {
    let of_gateway = |edges: &str| {
        let trees = trees(&[edges]);
        let gateway = trees.split("\n\n").next().expect("the first package");
        assert!(gateway.starts_with("oncegate v"), "{gateway}");
        packages_in(gateway)
    };
    let linked = of_gateway("--edges=no-dev,no-build,no-proc-macro");
    let only_for_building = &of_gateway("--edges=no-dev") - &linked;
    assert!(!only_for_building.is_empty());
    let linked_by_whole_suite = dependencies(&["--workspace", "--edges=no-build,no-proc-macro"]);
    let different = &only_for_building & &linked_by_whole_suite;
    assert!(different.is_empty(), "let the gateway depend on {different:#?}, as it does on heck");
}

#[test]
fn plain_cargo_builds_neither_the_kafka_client_nor_the_benchmarks() {
    let (plain, whole_suite) = (dependencies(&[]), dependencies(&["--workspace"]));
    for package in ["rdkafka-sys ", "openssl-sys ", "oncegate-bench "] {
        let is_package = |line: &String| line.starts_with(package);
        assert!(whole_suite.iter().any(is_package) && !plain.iter().any(is_package), "{package}");
    }
}

#[test]
fn the_gateway_alone_is_built_without_the_stores_for_tests() {
    let has_them = |selection: &[&str]| {
        let packages = dependencies(selection);
        let store = packages.iter().find(|line| line.starts_with("oncegate-store "));
        store.expect("the store").ends_with(" testing")
    };
    assert!(!has_them(&["--package=oncegate", "--edges=no-dev"]) && has_them(&["--workspace"]));
}
