//! Plugins that were built from the templates of a release still give the same keys.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use oncegate_test_support::gateway::binary;
use oncegate_test_support::operator::run;
use serde_json::Value;

const CONFIG: &str = r#"{"header":"X-Order-Number","log_secret":"orders"}"#;

/// The fields that decide the record. The others are explanations, which may change.
const COMPARED: [&str; 8] =
    ["decision", "key", "scope", "fingerprint", "retention", "attributes", "status", "code"];

fn responses(text: &str) -> Vec<[Value; COMPARED.len()]> {
    let parsed = text.lines().map(|line| serde_json::from_str::<Value>(line).expect("JSON"));
    parsed.map(|response| COMPARED.map(|name| response[name].clone())).collect()
}

/// The components of a release that were built from templates.
fn built(version: &Path) -> Vec<PathBuf> {
    let files = fs::read_dir(version).expect("a folder").flatten().map(|entry| entry.path());
    let is_built = |path: &PathBuf| {
        let name = path.file_name().and_then(|name| name.to_str()).unwrap_or_default();
        name.starts_with("order-key-") && name.ends_with(".wasm")
    };
    files.filter(is_built).collect()
}

#[test]
fn a_plugin_of_a_released_template_gives_the_keys_it_gave() {
    let version = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/plugins/released/1.0");
    let expected = fs::read_to_string(version.join("order-key.answers.jsonl")).expect("answers");
    let components = built(&version);
    assert!(components.len() >= 2, "{components:?}");
    for component in components {
        let output = run(Command::new(binary())
            .args(["plugin", "run", "--json", "--wall-time", "5000", "--config", CONFIG])
            .args(["--secret", "orders=of the test"])
            .arg(&component)
            .arg(version.join("order-key.requests.jsonl")));
        assert_eq!(output.code, Some(0), "{}: {output:?}", component.display());
        assert_eq!(responses(&output.out), responses(&expected), "{}", component.display());
    }
}
