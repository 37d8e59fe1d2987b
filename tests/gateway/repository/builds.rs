//! A newcomer's first commands compile only the gateway, and later commands reuse that work.

use std::collections::BTreeSet;
use std::process::Command;

use crate::common::{repository, text};

/// Each dependency of a build, with its version and features.
fn dependencies(selection: &[&str]) -> BTreeSet<String> {
    let output = Command::new(env!("CARGO"))
        .args(["tree", "--locked", "--prefix=none", "--format={p} {f}"])
        .args(selection)
        .current_dir(repository())
        .output()
        .expect("cargo runs");
    assert!(output.status.success(), "{}", text(&output.stderr));
    let tree = text(&output.stdout);
    let others = tree.lines().filter(|line| !line.starts_with("oncegate-test-support "));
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
/// again if a program begins to link it.
#[test]
fn the_whole_suite_links_no_dependency_that_plain_cargo_needs_only_for_building() {
    let linked_by_whole_suite = dependencies(&["--workspace", "--edges=no-build,no-proc-macro"]);
    for (all, linked) in [
        ("--edges=no-dev", "--edges=no-dev,no-build,no-proc-macro"),
        ("--edges=normal,build,dev", "--edges=no-build,no-proc-macro"),
    ] {
        let all = dependencies(&[all]);
        let only_for_building = &all - &dependencies(&[linked]);
        assert!(!only_for_building.is_empty());
        let different = &only_for_building & &linked_by_whole_suite;
        assert!(
            different.is_empty(),
            "add {different:#?} to the dependencies of tests/shared-features"
        );
    }
}

#[test]
fn plain_cargo_builds_neither_the_kafka_client_nor_the_benchmarks() {
    let (plain, whole_suite) = (dependencies(&[]), dependencies(&["--workspace"]));
    for package in ["rdkafka-sys ", "openssl-sys ", "oncegate-bench "] {
        let is_package = |line: &String| line.starts_with(package);
        assert!(whole_suite.iter().any(is_package) && !plain.iter().any(is_package), "{package}");
    }
}
