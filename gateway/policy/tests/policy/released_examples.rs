//! People serve the examples from each release's files, on the store that the release before has filled. So
//! a released example keeps every setting. Its comments and layout may change. Better settings go into a
//! recipe, or into a new file.

use std::path::Path;

use serde_json::Value;

const RELEASED: &str = include_str!("../released-examples.txt");

#[test]
fn a_released_example_keeps_its_meaning() {
    let examples = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../policies/examples");
    let mut lines = Vec::new();
    describe(&examples, &examples, &mut lines);
    let released: Vec<&str> = RELEASED.lines().filter(|line| !line.starts_with('#')).collect();
    let gone = released.iter().filter(|line| !lines.iter().any(|own| own == *line));
    let gone: Vec<&str> = gone.copied().collect();
    lines.retain(|line| !released.contains(&line.as_str()));
    let (gone, new) = (gone.join("\n"), lines.join("\n"));
    assert!(gone.is_empty(), "released as:\n{gone}\nand now:\n{new}");
    assert!(new.is_empty(), "add the new example to released-examples.txt:\n{new}");
}

/// Adds a line for each file below `path`: its name, and its settings as JSON.
fn describe(examples: &Path, path: &Path, lines: &mut Vec<String>) {
    if let Ok(entries) = path.read_dir() {
        entries.flatten().for_each(|entry| describe(examples, &entry.path(), lines));
    } else if oncegate_config::files::is_policy_file(path) {
        let mut settings: Value = oncegate_config::files::read(path).expect("a valid file");
        settings.sort_all_objects();
        let name = path.strip_prefix(examples).expect("an example");
        lines.push(format!("{} {settings}", name.display()));
    }
}
