//! `init` and `check` name the mistakes that can be seen without traffic.

use std::fs;

use super::policy_file;
use crate::common::{oncegate, text};

/// The warnings, and the notes about a line.
fn warnings(arguments: &[&str]) -> Vec<String> {
    let output = oncegate(arguments);
    assert!(output.status.success(), "{}", text(&output.stderr));
    let printed = text(&output.stdout);
    printed
        .lines()
        .filter(|line| line.starts_with("warning: ") || line.contains(", line "))
        .map(str::to_owned)
        .collect()
}

#[test]
fn the_example_of_a_recipe_is_named_with_its_line_until_it_is_replaced_or_confirmed() {
    let directory = tempfile::tempdir().expect("a temporary directory can be made");
    let file = directory.path().join("oncegate.toml").display().to_string();
    let init = "init --api mcp --caller authorization --upstream 127.0.0.1:9 --output";
    let said = warnings(&[init.split(' ').collect(), vec![file.as_str()]].concat());
    let policy = fs::read_to_string(&file).expect("the policy");
    let (number, line) =
        (1..).zip(policy.lines()).find(|(_, it)| it.starts_with("book_room")).expect("its line");
    let expected = format!("note: {file}, line {number}, still has the recipe's example: `{line}`");
    assert!(said.len() == 1 && said[0].starts_with(&expected), "{said:?}");
    assert_eq!(warnings(&["check", "--config", &file]), said);

    for own in
        [line.replace("book_room", "open_ticket"), "book_room = { derive = true }".to_owned()]
    {
        fs::write(&file, policy.replace(line, &own)).expect("written");
        assert_eq!(warnings(&["check", "--config", &file]), [""; 0]);
    }
}

#[test]
fn a_probe_on_a_wildcard_path_is_named() {
    let directory = tempfile::tempdir().expect("a temporary directory can be made");
    let route = "scope = \"shared\"\n[route.probe]\npath = \"/orders/by-key/{key}\"\nafter = \"1m\"\n\
                 never_happened = { status = [404] }\ncompleted = { status = [200] }";
    let file = policy_file(directory.path(), "oncegate.toml", route);
    let of_probe = || {
        let all = warnings(&["check", "--config", &file]).into_iter();
        all.filter(|line| line.contains("one `probe`")).collect::<Vec<_>>()
    };
    assert_eq!(of_probe(), [""; 0]);
    let policy = fs::read_to_string(&file).expect("the policy");
    fs::write(&file, policy.replace("\"/pay\"", "\"/{*rest}\"")).expect("written");
    let said = of_probe();
    assert!(
        said.len() == 1
            && said[0].contains("`pay` has one `probe` for every path of `path = \"/{*rest}\"`"),
        "{said:?}"
    );
}
