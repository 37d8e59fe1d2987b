//! The rules of `CONTRIBUTING.md` that a program can check.

use super::files_of_type;
use crate::common::read_file;

#[test]
fn every_file_begins_with_what_it_is_for() {
    let mut files = ["gateway", "plugins", "tests"].map(|top| files_of_type(top, "rs")).concat();
    assert!(files.len() > 100, "{}", files.len());
    files.retain(|file| !read_file(file).starts_with("//!"));
    assert!(files.is_empty(), "these files do not begin with `//!`: {files:#?}");
}

/// `case!` demands the reason from a case. This test demands it from the tests that do without the macro.
#[test]
fn tests_that_name_their_store_say_why() {
    const REASON: &str = "//! Some tests name their store, because ";
    let mut files =
        ["tests/gateway", "gateway/oncegate/tests"].map(|top| files_of_type(top, "rs")).concat();
    files.retain(|file| {
        let text = read_file(file);
        let names_one = ["(StoreKind::", "redis()"].iter().any(|call| text.contains(call));
        let modules = file.ancestors().skip(1).map(|folder| folder.join("mod.rs"));
        let mut texts = modules.filter(|module| module.exists()).map(read_file).chain([text]);
        names_one && !texts.any(|text| text.contains(REASON))
    });
    assert!(files.is_empty(), "use `case!`, or write `{REASON}…` in the module of {files:#?}");
}

/// The steps of a request return a `Problem`, whose table has the status.
#[test]
fn status_codes_are_chosen_in_one_table() {
    let files = files_of_type("gateway/server/src/exchange", "rs");
    // These two only convert a number that was chosen elsewhere.
    let converts = ["stored_response.rs", "rpc.rs"];
    for file in files.iter().filter(|file| !converts.iter().any(|name| file.ends_with(name))) {
        assert!(!read_file(file).contains("StatusCode::"), "{}", file.display());
    }
}

#[test]
fn every_proof_is_used() {
    let list = read_file("gateway/core/src/proof.rs");
    let rows = list.lines().filter(|line| line.ends_with("\" {"));
    let proofs: Vec<&str> = rows.filter_map(|row| row.split_whitespace().next()).collect();
    assert!(proofs.len() > 10, "{proofs:?}");
    let texts = files_of_type("gateway", "rs").into_iter().map(read_file);
    let without_tests = |text: String| text.split("\nmod tests {").take(1).collect::<String>();
    let source: String = texts.map(without_tests).collect();
    for proof in proofs {
        assert!(source.contains(&format!("Proof::{proof}")), "{proof} is not used");
    }
}
