//! The program as people use it: what it prints, writes and refuses.

use std::env;
use std::fs;
use std::path::Path;
use std::process::{Command, Output};

use oncegate_config::files;
use oncegate_conformance::cases::{self, Case};
use oncegate_conformance::example::{Example, Settings};
use tempfile::TempDir;

struct User {
    example: Example,
    directory: TempDir,
}

impl User {
    fn of(mistake: &str) -> Self {
        let mistake = Some(mistake.to_owned()).filter(|mistake| !mistake.is_empty());
        let settings = Settings { mistake, ..Settings::default() };
        let example = Example::start("127.0.0.1:0", settings).expect("a free port");
        let directory = tempfile::tempdir().expect("a directory");
        let text = example.description(&format!("http://{}", example.address()));
        fs::write(directory.path().join("payments.toml"), text).expect("written");
        Self { example, directory }
    }

    fn runs(&self, arguments: &[&str]) -> (i32, String) {
        let mut command = Command::new(env!("CARGO_BIN_EXE_oncegate-conformance"));
        command.env("WHO", "carol");
        let output = command.args(arguments).current_dir(self.directory.path()).output();
        let Output { status, stdout, stderr } = output.expect("the program runs");
        let printed = String::from_utf8_lossy(&[stdout, stderr].concat()).into_owned();
        (status.code().expect("an exit code"), printed)
    }

    fn file(&self, name: &str) -> String {
        fs::read_to_string(self.directory.path().join(name)).expect(name)
    }
}

const DESCRIBED: [&str; 2] = ["--description", "payments.toml"];

#[test]
fn a_dry_run_lists_every_request_and_sends_none() {
    let user = User::of("");
    let (code, printed) = user.runs(&[&DESCRIBED[..], &["--dry-run"]].concat());
    assert_eq!(code, 0, "{printed}");
    assert!(printed.contains("POST /payments  Idempotency-Key: "), "{printed}");
    assert!(printed.ends_with("Nothing was sent.\n") && !printed.contains("alice"), "{printed}");
    assert_eq!(user.example.created(), 0);
}

#[test]
fn the_limit_of_requests_holds_before_the_first_one() {
    let user = User::of("");
    let (code, printed) = user.runs(&[&DESCRIBED[..], &["--max-requests", "5"]].concat());
    assert!(code == 2 && printed.contains("--max-requests"), "{code} {printed}");
    assert_eq!(user.example.created(), 0);
}

#[test]
fn a_report_has_a_form_for_everybody() {
    let user = User::of("replay-status");
    let groups = ["--only", "replay", "--only", "draft-retry", "--report", "out/mine"];
    let (code, printed) = user.runs(&[&DESCRIBED[..], &groups].concat());
    assert_eq!(code, 1, "{printed}");
    assert!(printed.contains("saw: first 201, retry 200"), "{printed}");
    assert!(user.file("out/mine/junit.xml").contains("<failure message=\"first 201, retry 200\">"));
    assert!(user.file("out/mine/report.html").contains("first 201, retry 200"));
    assert!(user.file("out/mine/report.md").contains("`replay-status` (failed)"));
    assert!(user.file("out/mine/badge.svg").starts_with("<svg"));
    let (code, table) = user.runs(&["compare", "out/mine/report.json"]);
    assert!(code == 0 && table.starts_with("|  | mine |\n"), "{table}");
    assert!(table.contains("retry has the status of the first response. | ✗ |"), "{table}");
    for secret in ["alice", "bob"] {
        for file in ["junit.xml", "report.html", "report.md", "report.json"] {
            assert!(!user.file(&format!("out/mine/{file}")).contains(secret), "{file}");
        }
    }
}

#[test]
fn a_server_can_be_tried_with_flags_alone() {
    let user = User::of("");
    let target = format!("http://{}/payments", user.example.address());
    let body = r#"{"reference": "{unique}", "amount": {variant}}"#;
    let flags = ["--header", "X-Api-Key: ${WHO}", "--body", body, "--target", &target];
    let flags = [&flags[..], &["--level", "repeat"]].concat();
    let (code, printed) =
        user.runs(&[&flags[..], &["--count", "/payments?reference={unique}"]].concat());
    assert_eq!(code, 0, "{printed}");
    let (code, printed) = user.runs(&flags);
    assert!(code == 1 && printed.contains("use --count"), "{code} {printed}");
}

/// In each of three formats, with what editors add: a byte order mark, CRLF, empty lines.
#[test]
fn a_description_is_read_as_people_save_it() {
    let user = User::of("");
    let toml = user.file("payments.toml").replace('\n', "\r\n\r\n");
    let target = format!("http://{}", user.example.address());
    let body = r#"{"reference": "{unique}", "amount": {variant}}"#;
    let yaml = format!(
        "target: {target}\r\n\r\ncreate:\r\n  path: /payments\r\n  body: '{body}'\r\n\r\ncount:\r\n  \
         path: /payments?reference={{unique}}\r\nclient:\r\n  headers:\r\n    X-Api-Key: alice\r\n"
    );
    let json = serde_json::json!({
        "target": target,
        "create": { "path": "/payments", "body": body },
        "count": { "path": "/payments?reference={unique}" },
        "client": { "headers": { "X-Api-Key": "alice" } },
    });
    for (name, text) in [
        ("A.TOML", toml),
        ("a.yml", yaml.clone()),
        ("A.YAML", yaml),
        ("a.Json", format!("{json:#}")),
    ] {
        fs::write(user.directory.path().join(name), ["\u{feff}", &text].concat()).expect("written");
        let (code, printed) = user.runs(&["--description", name, "--only", "draft-retry"]);
        assert_eq!(code, 0, "{name}: {printed}");
    }
    for (name, text) in
        [("b.toml", "\n[craete]"), ("b.yaml", "\ncraete: {}"), ("b.json", "{\n\"craete\": {}}")]
    {
        fs::write(user.directory.path().join(name), text).expect("written");
        let (code, printed) = user.runs(&["--description", name]);
        let told = ["line 2", "craete", "create"].iter().all(|part| printed.contains(part));
        assert!(code == 2 && told, "{name}: {code} {printed}");
    }
}

#[test]
fn responses_that_are_all_alike_cannot_be_counted() {
    let user = User::of("draft-new-key");
    let target = format!("http://{}/payments", user.example.address());
    let (code, printed) = user.runs(&["--target", &target, "--header", "X-Api-Key: carol"]);
    assert!(code == 2 && printed.contains("describe [count]"), "{code} {printed}");
}

#[test]
fn a_description_that_does_not_fit_is_an_error_and_no_result() {
    let user = User::of("");
    let target = format!("http://{}/payments", user.example.address());
    for (arguments, told) in [
        (vec!["--target", &target], "401"),
        (
            vec!["--target", &target, "--header", "X-Api-Key: a", "--count", "/nobody"],
            "0 new things",
        ),
        (vec!["--description", "missing.toml"], "missing.toml"),
        (vec!["--target", &target, "--only", "everything"], "no such case"),
        (vec![], "--target"),
    ] {
        let (code, printed) = user.runs(&arguments);
        assert!(code == 2 && printed.contains(told), "{arguments:?}: {code} {printed}");
    }
}

/// What `action.yml` runs in CI, once the program is installed.
#[test]
fn the_action_tries_a_server_and_fails_below_its_level() {
    let file = concat!(env!("CARGO_MANIFEST_DIR"), "/action.yml");
    let action: serde_json::Value = files::read(file.as_ref()).expect("an action");
    let script = action["runs"]["steps"][1]["run"].as_str().expect("a script");
    let program = Path::new(env!("CARGO_BIN_EXE_oncegate-conformance"));
    let paths = [program.parent().expect("a directory"), "/usr/bin".as_ref(), "/bin".as_ref()];
    for (mistake, code, told) in [("", 0, "Level `standard`"), ("draft-retry", 1, "`draft-retry`")]
    {
        let user = User::of(mistake);
        let mut shell = Command::new("bash");
        shell
            .args(["--noprofile", "--norc", "-eo", "pipefail", "-c", script])
            .env("PATH", env::join_paths(paths).expect("a path"))
            .env("GITHUB_STEP_SUMMARY", "summary.md")
            .envs([("DESCRIPTION", "payments.toml"), ("LEVEL", "repeat"), ("REPORT", "out")]);
        let output = shell.current_dir(user.directory.path()).output().expect("bash runs");
        assert_eq!(output.status.code(), Some(code), "{output:?}");
        assert!(user.file("summary.md").contains(told), "{output:?}");
    }
}

/// The table of cases in the README, from the cases themselves.
fn table_of_cases() -> String {
    let mut table = String::new();
    for case in cases::all() {
        if !table.contains(case.group.title()) {
            table.push_str(&format!(
                "\n**{}** (`--only {}`)\n\n| case | what clients rely on | level | from |\n|---|---|---|---|\n",
                case.group.title(),
                case.group.name()
            ));
        }
        let Case { id, says, level, source, link, .. } = case;
        table.push_str(&format!("| `{id}` | {says} | `{level}` | [{source}]({link}) |\n"));
    }
    table
}

#[test]
fn the_reference_has_every_case_with_its_source() {
    let file = concat!(env!("CARGO_MANIFEST_DIR"), "/README.md");
    let readme = fs::read_to_string(file).expect("a README");
    let (before, rest) = readme.split_once("\n## Cases\n").expect("a heading");
    let (_, after) = rest.split_once("\n## Other servers\n").expect("a heading");
    let wanted = format!("{before}\n## Cases\n{}\n## Other servers\n{after}", table_of_cases());
    if std::env::var_os("ONCEGATE_WRITE_REFERENCE").is_some() {
        fs::write(file, &wanted).expect("written");
    }
    assert!(
        readme == wanted || std::env::var_os("ONCEGATE_WRITE_REFERENCE").is_some(),
        "run `make reference`"
    );
}
