//! The fault matrix, its tests and `tests/scenarios/faults.md` agree. No fault test is run here.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;

use oncegate_scenarios::faults::{rows, table};
use oncegate_test_support::sources;

#[test]
fn every_row_names_a_test_that_exists() {
    let mut functions = BTreeMap::new();
    let missing: Vec<String> = rows()
        .filter(|row| {
            let package = row.test.package;
            !functions
                .entry(package)
                .or_insert_with(|| sources::functions(package))
                .contains(row.test.name)
        })
        .map(|row| format!("{}: {}", row.id, row.test))
        .collect();
    assert!(missing.is_empty(), "no such tests: {missing:#?}");
}

#[test]
fn every_test_named_after_a_fault_has_a_row() {
    let in_rows: BTreeSet<&str> = rows().map(|row| row.test.name).collect();
    let tests = sources::fault_tests();
    assert!(tests.len() > 30, "{tests:?}");
    let without: Vec<&String> =
        tests.iter().filter(|name| !in_rows.contains(name.as_str())).collect();
    assert!(
        without.is_empty(),
        "tests/scenarios/src/faults/matrix.txt has no row for {without:#?}"
    );
}

#[test]
fn the_table_shows_the_rows() {
    let text = fs::read_to_string(table::path()).expect("tests/scenarios/faults.md");
    let expected = table::render(&table::losses(&text));
    assert!(text == expected, "run `make faults`, or `harness faults --table` without the tests");
    assert!(rows().count() >= 100, "{} rows", rows().count());
}
