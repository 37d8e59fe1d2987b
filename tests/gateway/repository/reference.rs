//! Generates the reference of the command line from `--help`, and compares it with its page.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::Command;

use oncegate_test_support::gateway::binary;

use super::generated;
use crate::common::{read_file, text};

/// Each program, and the page with its commands.
const PAGES: [(&str, &str); 2] = [
    ("oncegate", "docs/reference/command-line.md"),
    ("oncegate-events", "docs/guide/events-operations.md"),
];
const BEGIN: &str = "<!-- begin: generated -->\n";
const END: &str = "<!-- end: generated -->";

/// An argument, an option or a subcommand: its name and its description.
type Entry = (String, String);

/// The parts of a `--help` text that the reference shows.
#[derive(Default)]
struct Help {
    about: String,
    usage: String,
    subcommands: Vec<Entry>,
    options: Vec<Entry>,
}

impl Help {
    /// Runs a command such as `oncegate keys list` with `--help`.
    fn of(command: &str) -> Self {
        let mut words = command.split(' ');
        let program = binary().with_file_name(words.next().expect("a program"));
        let output = Command::new(program).args(words).arg("--help").env_clear().output();
        let output = output.expect("the program runs");
        assert!(output.status.success(), "{command}: {}", text(&output.stderr));
        let printed = text(&output.stdout);

        let (about, rest) = printed.split_once("Usage: ").expect("a usage line");
        let (usage, rest) = rest.split_once("\n\n").expect("options");
        let usage = usage.lines().map(str::trim).collect::<Vec<_>>().join("\n");
        let mut help = Self { about: one_line(about), usage, ..Self::default() };
        let mut heading = "";
        for line in rest.lines().filter(|line| !line.trim().is_empty()) {
            let indent = line.len() - line.trim_start().len();
            if indent == 0 {
                heading = line;
                continue;
            }
            let entries = match heading {
                "Commands:" => &mut help.subcommands,
                "Arguments:" | "Options:" => &mut help.options,
                _ => continue,
            };
            // clap indents names by at most 6. Lines with more continue a description.
            match entries.last_mut() {
                Some((_, description)) if indent > 6 => {
                    *description = one_line(&format!("{description} {line}"));
                }
                _ => {
                    let (name, description) = line.trim().split_once("  ").unwrap_or((line, ""));
                    entries.push((one_line(name), one_line(description)));
                }
            }
        }
        help.subcommands.retain(|(name, _)| name != "help");
        help.options.retain(|(name, _)| name != "-h, --help");
        help
    }
}

fn one_line(text: &str) -> String {
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

/// Appends the section of a command, and those of its subcommands.
///
/// `described` maps each option to the first command that has it. A later command only refers to that
/// one, and leaves out the options of the program itself, which are global.
fn describe(command: &str, described: &mut BTreeMap<Entry, String>, page: &mut String) {
    let Help { about, usage, subcommands, options } = Help::of(command);
    let level = if command.contains(' ') { "####" } else { "###" };
    let usage: Vec<String> = usage.lines().map(|line| format!("`{line}`")).collect();
    *page += &format!("\n{level} {command}\n\n{about}\n\n{}\n", usage.join(" or "));

    let mut list = String::new();
    let mut repeated: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    for option in &options {
        described.entry(option.clone()).or_insert_with(|| command.to_owned());
    }
    for option @ (name, description) in &options {
        let first = described[option].as_str();
        if first == command {
            list += format!("- `{name}` {description}").trim_end();
            list.push('\n');
        } else if first.contains(' ') {
            repeated.entry(first).or_default().push(format!("`{name}`"));
        }
    }
    for (first, names) in repeated {
        list += &format!("- {}: as for `{first}`\n", names.join(", "));
    }
    if !list.is_empty() {
        *page += &format!("\n{list}");
    }
    for (name, _) in subcommands {
        describe(&format!("{command} {name}"), described, page);
    }
}

#[test]
fn the_command_line_reference_is_what_the_programs_print() {
    for (program, path) in PAGES {
        let mut commands = String::new();
        describe(program, &mut BTreeMap::new(), &mut commands);
        let page = read_file(path);
        let (before, rest) = page.split_once(BEGIN).expect(BEGIN);
        let (_, after) = rest.split_once(END).expect(END);
        generated(Path::new(path), &format!("{before}{BEGIN}{commands}\n{END}{after}"))
            .expect("the page is up to date: otherwise run `make reference`");
    }
}
