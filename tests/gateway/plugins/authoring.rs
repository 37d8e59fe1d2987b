//! The author's loop: `oncegate plugin` names mistakes, and compiles nothing twice.

use std::path::Path;
use std::process::Stdio;

use oncegate_test_support::process::{Process, Signal};
use oncegate_test_support::wait::until;
use oncegate_test_support::world::{KEY, payment};
use oncegate_test_support::{Gateway, Store, StoreKind, Upstream, guests};
use serde_json::{Value, json};

use super::{Workspace, printed};

#[test]
fn a_second_command_uses_the_compile_cache() {
    let workspace = Workspace::with_empty_cache();
    let bench = ["plugin", "bench", "builtin:header-key", "--calls", "1"];
    let (first, _) = workspace.run(&bench);
    assert!(first.contains("(compile, sample requests)"), "{first}");
    let (second, _) = workspace.run(&bench);
    assert!(second.contains("(compiled before, sample requests)"), "{second}");
    assert!(workspace.path().join(".cache/oncegate/plugins").exists());
    assert!(workspace.path().join(".local/state/oncegate/plugin-cache.secret").exists());
}

#[test]
fn commands_work_without_a_home_directory_and_cache_nothing() {
    let workspace = Workspace::with_empty_cache();
    let check = ["plugin", "check", "builtin:header-key"];
    let output = workspace.command(&check).env_remove("HOME").output().expect("the binary runs");
    assert!(output.status.success(), "{}", printed(&output));
    assert!(!workspace.path().join(".cache").exists());
}

#[test]
fn inspect_needs_no_compiler() {
    let workspace = Workspace::with_empty_cache();
    let (shown, code) = workspace.run(&["plugin", "inspect", "my.wasm", "--json"]);
    assert_eq!(code, 0, "{shown}");
    let shown: Value = serde_json::from_str(&shown).expect("JSON");
    assert_eq!(shown["exports"], json!(["configure", "derive", "settle"]));
    assert!(!workspace.path().join(".cache").exists(), "nothing was compiled");
}

#[test]
fn a_trap_has_its_reason_in_run_and_in_check() {
    let workspace = Workspace::new();
    let reason = "the plugin trapped: there is no rate for the currency";
    let (ran, code) = workspace.plugin("run", "last-words", true);
    assert!(code == 1 && ran.contains(reason), "{ran}");
    let (checked, code) = workspace.plugin("check", "last-words", false);
    assert!(code == 2 && checked.contains(reason), "{checked}");
    // Without a message from the plugin, the kind of trap is shown.
    let (ran, _) = workspace.plugin("run", "recursion", true);
    assert!(ran.contains("the plugin trapped: it read or wrote outside of its memory"), "{ran}");
}

#[test]
fn the_first_mistakes_of_authors_are_named() {
    let workspace = Workspace::new();
    for (mistake, named) in [
        ("undeclared-body", "warning: it asks for the body, but `configure` does not declare"),
        ("slashless", "warning: \"order\": it uses a string that is not a JSON pointer"),
    ] {
        let (checked, code) = workspace.plugin("check", mistake, false);
        assert!(code == 0 && checked.contains(named) && !checked.contains("ok: "), "{checked}");
        let (ran, _) = workspace.plugin("run", mistake, true);
        assert!(ran.contains(named), "{ran}");
        assert_eq!(ran.matches(named).count(), 1, "once: {ran}");
    }
}

#[test]
fn run_tries_settle_and_probing_with_recorded_responses() {
    let workspace = Workspace::new();
    guests::write(workspace.path(), "state.wasm", guests::payment_state());
    let request = json!({
        "url": "/v1/payments", "route": "pay", "key": "k1",
        "answer": { "status": 500, "body": "{\"state\":\"busy\"}" },
        "probe": { "status": 200, "body": "[]" },
    });
    workspace.file("r.jsonl", &request.to_string());
    let (shown, code) = workspace.run(&["plugin", "run", "--json", "state.wasm", "r.jsonl"]);
    assert_eq!(code, 0, "{shown}");
    // Standard error comes first.
    let shown = shown.lines().last().expect("a line");
    let shown: Value = serde_json::from_str(shown).expect("JSON");
    assert_eq!(shown["settle"]["meaning"], "release", "{shown}");
    assert_eq!(shown["probe"]["ask"], "GET /v1/payments?key=k1", "{shown}");
    assert_eq!(shown["probe"]["finding"], "never-happened", "{shown}");
    // A plugin without these exports is reported, and is no error.
    let (shown, code) = workspace.run(&["plugin", "run", "builtin:header-key", "r.jsonl"]);
    assert!(code == 0 && shown.contains("does not export `settle`"), "{shown}");
}

/// `make test-languages` compares the templates with the same file.
#[test]
fn the_rust_example_gives_the_results_expected_of_the_responses_templates() {
    let workspace = Workspace::new();
    guests::write(workspace.path(), "state.wasm", guests::payment_state());
    let plugins = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../plugins");
    let requests = plugins.join("templates/answers/requests.jsonl").display().to_string();
    let (shown, code) = workspace.run(&["plugin", "run", "--json", "state.wasm", &requests]);
    let expected = std::fs::read_to_string(plugins.join("conformance/answers.jsonl"));
    assert!(code == 0 && shown.ends_with(&expected.expect("text")), "{shown}");
}

/// The component is not built here, because that needs a toolchain. `make test-languages` builds
/// it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_plugin_has_a_policy_that_serves_it() {
    let workspace = Workspace::new();
    let (steps, code) = workspace.run(&["plugin", "new", "--lang", "rust", "cart"]);
    assert!(code == 0 && steps.ends_with("oncegate serve --config policy.toml\n"), "{steps}");
    let config = workspace.path().join("cart/Cargo.toml");
    let manifest = std::fs::read_to_string(config).expect("a file");
    assert!(manifest.contains("name = \"cart\""), "{manifest}");

    let policy =
        std::fs::read_to_string(workspace.path().join("cart/policy.toml")).expect("a file");
    let (upstream, store) = (Upstream::start().await, Store::start(StoreKind::Embedded));
    let component = guests::write(workspace.path(), "cart.wasm", guests::header_key());
    let policy = policy
        .replace("http://127.0.0.1:9001", &upstream.url())
        .replace("\"cart.wasm\"", &format!("{:?}", component.display().to_string()));
    let gateway = Gateway::start(&store, policy).await;
    let first = gateway.send(payment(KEY).header("X-Api-Key", "k")).await;
    first.is_fresh(201);
    gateway.send(payment(KEY).header("X-Api-Key", "k")).await.is_replay_of(&first);
}

#[test]
fn explain_says_that_a_trapped_plugin_is_a_500() {
    let workspace = Workspace::new();
    workspace.file(
        "policy.toml",
        "[upstream.a]\nendpoints = [\"http://127.0.0.1:9\"]\n\
         [plugin.my]\ncomponent = \"my.wasm\"\n\
         config = { behaviour = \"last-words\", when_header = \"X-Hostile\" }\n\
         [[route]]\noperation = \"pay\"\nmatch = { methods = [\"POST\"], path = \"/pay\" }\n\
         upstream = \"a\"\nkey = [\"my\"]\nscope = \"shared\"\n",
    );
    let (shown, code) =
        workspace.run(&["explain", "--config", "policy.toml", "-H", "X-Hostile: 1", "/pay"]);
    assert_eq!(code, 0, "{shown}");
    assert!(shown.contains("there is no rate for the currency"), "{shown}");
    assert!(shown.contains("refused, because a plugin failed: 500 plugin-failed"), "{shown}");
}

/// `plugin dev` builds with the commands in the README, as for the templates.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn dev_builds_at_each_save_and_shows_what_has_changed() {
    let workspace = Workspace::new();
    let place = workspace.path().join("mine");
    std::fs::create_dir(&place).expect("made");
    let write = |name: &str, text: &[u8]| std::fs::write(place.join(name), text).expect("written");
    write("source.a", guests::header_key());
    write(".gitignore", b"*.wasm\n");
    write("r.jsonl", b"{\"url\":\"/o\",\"headers\":[[\"Idempotency-Key\",\"k-1\"]]}\n");
    let readme = "```sh\ncp source.a mine.wasm\n\noncegate plugin run mine.wasm r.jsonl\n```\n";
    write("README.md", readme.as_bytes());

    let output = place.join("output.wasm");
    let printed = std::fs::File::create(&output).expect("a file");
    let command = workspace.command(&["plugin", "dev", "mine", "--wall-time", "5000"]);
    let stdio = [Stdio::null(), printed.try_clone().expect("the same file").into(), printed.into()];
    let mut child = Process::spawn(&command, Signal::SIGKILL, stdio).expect("the binary runs");
    let shows = async |text: &str| {
        until(text, async || {
            std::fs::read_to_string(&output).is_ok_and(|shown| shown.contains(text)).then_some(())
        })
        .await;
    };
    shows("  key          k-1\n").await;
    shows("1 requests; built in").await;
    // The next version refuses the configuration.
    write("source.a", oncegate_built_in::component("composite").expect("built in"));
    shows("the configuration is refused").await;
    write("r.jsonl", b"{\"url\":\"/o\",\"headers\":[[\"Idempotency-Key\",\"k-2\"]]}\n");
    write("source.a", &guests::relabelled(guests::header_key(), "2"));
    shows("  key          k-2\n").await;
    child.kill();
}
