//! The subcommands of `oncegate plugin`.

use std::process::{Command, Output};

use oncegate_test_support::gateway::binary;
use oncegate_test_support::guests;
use oncegate_test_support::guests::LANGUAGES;
use oncegate_test_support::operator::run;
use serde_json::Value;

use crate::common::{files_below, repository, text};

/// Runs `oncegate plugin check`. Returns its results and its warnings.
fn check(component: &str, config: &str, requests: &[&str]) -> (String, String) {
    let arguments = ["plugin", "check", component, "--wall-time", "3000", "--config", config];
    let output = run(Command::new(binary()).args(arguments).args(requests));
    assert_eq!(output.code, Some(0), "{component}: {}", output.err);
    (output.out, output.err)
}

#[test]
fn check_warns_of_a_collision_only_if_the_fingerprint_misses_it() {
    let directory = tempfile::tempdir().expect("a temporary directory can be made");
    let component = guests::write(directory.path(), "own.wasm", guests::hostile());
    let component = component.display().to_string();
    let (printed, warnings) = check(&component, r#"{"behaviour":"round"}"#, &[]);
    assert!(printed.contains("values   4 of 24 "), "{printed}");
    assert!(
        printed.contains("the second is refused with 422") && warnings.is_empty(),
        "{printed}{warnings}"
    );

    let policy = "[upstream.a]\nendpoints = ['http://127.0.0.1:9']\n\
        [plugin.own]\ncomponent = 'own.wasm'\n\
        [[route]]\noperation = 'order'\nmatch = { methods = ['POST'], path = '/v1/orders' }\n\
        upstream = 'a'\nkey = ['own']\nscope = 'shared'\n\
        fingerprint = { mode = 'json', ignore = ['/items'] }\n";
    file(&directory, "policy.toml", policy);
    let (_, warnings) = check(&component, r#"{"behaviour":"round"}"#, &[]);
    for part in ["mistaken for one", " at /items/0/", "`json-pointer`"] {
        assert!(warnings.contains(part), "{part}: {warnings}");
    }
    assert_eq!(warnings.lines().count(), 1, "{warnings}");

    // Only requests with items show the collision.
    let requests = directory.path().join("requests.jsonl");
    for (body, warns) in [("{\\\"n\\\":1}", false), ("{\\\"items\\\":[1]}", true)] {
        let line = format!("{{\"url\":\"/v1/orders\",\"body\":\"{body}\"}}");
        std::fs::write(&requests, line).expect("written");
        let requests = requests.display().to_string();
        let (_, warnings) = check(&component, r#"{"behaviour":"round"}"#, &[&requests]);
        assert_eq!(
            warnings.contains("9007199254740993 and 9007199254740992"),
            warns,
            "{body}: {warnings}"
        );
    }
}

#[test]
fn check_warns_of_the_fingerprint_of_a_released_template() {
    let component =
        repository().join("tests/plugins/released/1.0/order-key-c.wasm").display().to_string();
    let (printed, warnings) = check(&component, "{}", &[]);
    let warning = "warning: the fingerprint ignores the method, the path and the query: ";
    assert!(warnings.contains(warning), "{warnings}");
    assert!(printed.contains("see the warnings"), "{printed}");
}

#[test]
fn check_names_what_is_in_neither_key_nor_scope_nor_fingerprint() {
    let component = repository().join("plugins/built-in/composite.wasm").display().to_string();
    for (config, expected) in [
        (r#"{"key":["json:/order"]}"#, None),
        (r#"{"key":["json:/order"],"fingerprint":["method","path","query"]}"#, None),
        (r#"{"key":["json:/order","path"],"scope":["method"],"fingerprint":["query"]}"#, None),
        (r#"{"key":["json:/order"],"fingerprint":["path","query"]}"#, Some("the method")),
        (r#"{"key":["json:/order"],"fingerprint":["method","query"]}"#, Some("the path")),
        (
            r#"{"key":["header:x-order"],"fingerprint":["method","body"]}"#,
            Some("the path and the query"),
        ),
        (r#"{"key":["header:x-order"],"fingerprint":["method","path","query"]}"#, Some("the body")),
    ] {
        let (printed, warnings) = check(&component, config, &[]);
        let named = warnings.split_once("ignores ").and_then(|(_, rest)| rest.split(':').next());
        assert_eq!(named, expected, "{config}: {warnings}");
        assert!(!printed.contains("no request got a key"), "{config}: {printed}");
    }
}

#[test]
fn check_warns_that_receipts_treat_a_key_from_the_whole_body_as_an_id() {
    let directory = tempfile::tempdir().expect("a directory");
    let line = r#"{"url":"/pay","headers":[["X-Order","SO-17"]],"body":"{\"cart\":1}"}"#;
    let requests = file(&directory, "r.jsonl", line);
    for (component, config, warns) in [
        ("plugins/built-in/composite.wasm", r#"{"key":["body"]}"#, true),
        ("plugins/built-in/composite.wasm", r#"{"key":["json:/cart"]}"#, false),
        // It uses the body only if the request lacks its header.
        ("tests/plugins/released/1.0/order-key-c.wasm", "{}", true),
    ] {
        let component = repository().join(component).display().to_string();
        let (_, warnings) = check(&component, config, &[&requests]);
        assert_eq!(warnings.contains("`builtin:fingerprint`"), warns, "{config}: {warnings}");
    }
}

#[test]
fn check_lists_the_changes_that_make_no_difference() {
    for (component, config, expected) in [
        ("builtin:composite", r#"{"key":["header:x-order"]}"#, "Each makes a difference"),
        ("builtin:header-key", "{}", "These make no difference: the header x-order"),
        (
            "builtin:fingerprint",
            r#"{"parts":["body-json"],"ignore":["/total"]}"#,
            "These make no difference: the field /total and the header x-order",
        ),
    ] {
        let (printed, _) = check(component, config, &[]);
        assert!(printed.contains(&format!("one at a time. {expected}\n")), "{config}: {printed}");
    }
}

#[test]
fn check_only_notes_what_a_built_in_plugin_ignores() {
    let config = r#"{"key":["json:/order"],"fingerprint":["route"]}"#;
    let (printed, warnings) = check("builtin:composite", config, &[]);
    assert!(printed.contains("note     the fingerprint ignores the method"), "{printed}");
    assert!(printed.contains("ok: it loads") && warnings.is_empty(), "{printed}{warnings}");
}

#[test]
fn check_says_when_it_has_seen_no_fingerprint() {
    let (printed, _) = check("builtin:composite", r#"{"key":["header:x-absent"]}"#, &[]);
    assert!(printed.contains("no request got a key"), "{printed}");
}

#[test]
fn check_does_not_warn_of_fields_that_a_plugin_ignores() {
    for (component, config, used) in [
        ("builtin:json-fields", r#"{"fields":["/items/0/price"]}"#, 1),
        ("builtin:fingerprint", r#"{"parts":["body-json"],"ignore":["/items","/cart"]}"#, 12),
        ("builtin:fingerprint", r#"{"parts":["body"]}"#, 24),
    ] {
        let (printed, warnings) = check(component, config, &[]);
        assert_eq!(warnings, "", "{component} {config}");
        assert!(printed.contains(&format!("values   {used} of 24 ")), "{printed}");
    }
}

fn plugin(arguments: &[&str]) -> Output {
    Command::new(binary()).arg("plugin").args(arguments).output().expect("the binary runs")
}

/// Asserts success, and returns standard output.
fn printed(arguments: &[&str]) -> String {
    let output = plugin(arguments);
    assert_eq!(output.status.code(), Some(0), "{arguments:?}: {}", text(&output.stderr));
    text(&output.stdout)
}

/// Asserts exit code 2, and returns standard error.
fn refused(arguments: &[&str]) -> String {
    let output = plugin(arguments);
    assert_eq!(output.status.code(), Some(2), "{arguments:?}: {}", text(&output.stdout));
    text(&output.stderr)
}

fn file(directory: &tempfile::TempDir, name: &str, content: impl AsRef<[u8]>) -> String {
    let path = directory.path().join(name);
    std::fs::write(&path, content).expect("written");
    path.display().to_string()
}

#[test]
fn inspect_shows_size_digest_imports_and_exports() {
    let shown: Value =
        serde_json::from_str(&printed(&["inspect", "builtin:webhook-id", "--json"])).expect("JSON");
    assert!(shown["size"].as_u64().is_some_and(|size| size > 1000), "{shown}");
    assert_eq!(shown["sha256"].as_str().map(str::len), Some(64));
    let imports = shown["imports"].as_array().expect("a list");
    assert!(imports.iter().all(|import| import["allowed"] == true), "{shown}");
    assert_eq!(shown["exports"], serde_json::json!(["configure", "derive"]));
    let digest = shown["sha256"].as_str().expect("text");
    assert!(printed(&["inspect", "builtin:webhook-id"]).contains(digest));
    let check = printed(&["check", "builtin:webhook-id", "--config", "{\"style\":\"github\"}"]);
    assert!(check.contains(digest) && check.contains("needs    body"), "{check}");
}

#[test]
fn check_says_what_is_wrong_and_how_to_fix_it() {
    let directory = tempfile::tempdir().expect("a directory");
    let errors = refused(&["check", "builtin:webhook-id", "--config", "{\"style\":\"gitlab\"}"]);
    assert!(errors.contains("/style") && errors.contains("github"), "{errors}");
    let module = file(&directory, "core.wasm", b"\0asm\x01\0\0\0");
    for command in ["inspect", "check"] {
        let errors = refused(&[command, &module]);
        assert!(errors.contains("core.wasm") && errors.contains("componentize"), "{errors}");
    }
    let nothing = file(&directory, "text.wasm", "hello");
    assert!(refused(&["check", &nothing]).contains("does not compile"));
    let absent = directory.path().join("absent.wasm").display().to_string();
    assert!(refused(&["check", &absent]).contains("absent.wasm: cannot be read"));
    assert!(refused(&["check", "builtin:nonsense"]).contains("webhook-id"));
}

#[test]
fn run_shows_what_is_decided_and_what_a_key_is_made_from() {
    let directory = tempfile::tempdir().expect("a directory");
    let requests = [
        r#"{"url":"/o/17","path_params":{"id":"17"},"headers":[["X-Tenant","a"]],"body":"{\"n\":1.0}"}"#,
        r#"{"url":"/o/17","path_params":{"id":"17"},"headers":[["X-Tenant","a"]],"body":"{ \"n\": 1 }"}"#,
        r#"{"url":"/o/17","path_params":{"id":"17"},"headers":[["X-Tenant","b"]],"body":"{\"n\":1}"}"#,
        r#"{"url":"/o"}"#,
    ];
    let requests = file(&directory, "requests.jsonl", requests.join("\n"));
    let config = r#"{"key":["path-param:id"],"scope":["header:X-Tenant"],
        "fingerprint":["body-json"],"retention_ms":60000}"#;
    let config = format!("@{}", file(&directory, "config.json", config));
    let lines = printed(&["run", "--json", "builtin:composite", "--config", &config, &requests]);
    let shown: Vec<Value> =
        lines.lines().map(|line| serde_json::from_str(line).expect("JSON")).collect();
    let [first, same, other, none] = &shown[..] else { panic!("{lines}") };
    assert_eq!(first, same, "written differently, and the same");
    assert_eq!(first["decision"], "track");
    assert_eq!(first["key_from"], serde_json::json!(["path-param:id"]));
    assert_eq!(first["scope_from"], serde_json::json!(["header:x-tenant"]));
    assert_eq!(first["retention"], "1m");
    assert_eq!(first["key"], other["key"]);
    assert_ne!(first["scope"], other["scope"], "another tenant");
    assert_eq!(*none, serde_json::json!({ "decision": "pass" }));

    let table = printed(&["run", "builtin:composite", "--config", &config, &requests]);
    assert!(table.starts_with("POST /o/17\n") && table.contains("path-param:id"), "{table}");

    let broken = file(&directory, "broken.jsonl", "{\"url\":\"/\"}\n{\"ulr\":\"/\"}\n");
    let errors = refused(&["run", "builtin:composite", "--config", &config, &broken]);
    assert!(errors.contains("broken.jsonl: line 2: unknown field `ulr`"), "{errors}");
}

#[test]
fn run_shows_what_a_protocol_plugin_makes_of_responses_and_refusals() {
    use serde_json::json;
    let directory = tempfile::tempdir().expect("a directory");
    let component = file(&directory, "rpc.wasm", guests::hostile_protocol());
    let (first, retry) = (r#"{"id":1}"#, json!({ "body": r#"{"id":2}"# }));
    let (progress, result) = (r#"{"method":"progress"}"#, r#"{"id":1,"result":0}"#);
    let requests = [
        json!({ "url": "/", "body": first, "answer": { "status": 200, "body": result }, "retry": retry }),
        json!({ "url": "/", "body": first, "answer": { "status": 200, "messages": [progress, result] } }),
        json!({ "url": "/", "answer": { "status": 200, "messages": [progress] } }),
        json!({ "url": "/", "body": first, "refusal": { "status": 409, "code": "in-progress" } }),
        json!({ "url": "/", "headers": [["Content-Type", "application/grpc"]], "body": "no frame" }),
    ];
    let requests = file(&directory, "requests.jsonl", requests.map(|it| it.to_string()).join("\n"));
    let lines = printed(&["run", "--json", "--wall-time", "3000", &component, &requests]);
    let shown: Vec<Value> =
        lines.lines().map(|line| serde_json::from_str(line).expect("JSON")).collect();
    let [plain, stream, unanswered, refusal, rejected] = &shown[..] else { panic!("{lines}") };
    let expected = json!({
        "decision": "pass", "remember": "1", "interpret": "store (last)",
        "adapt": { "body": r#"{"id":2,"result":0}"# },
    });
    assert_eq!(*plain, expected);
    assert_eq!(stream["interpret"], json!({ "messages": ["nothing", "store (last)"] }));
    assert_eq!(stream["adapt"], json!({ "messages": [result] }));
    assert_eq!(unanswered["interpret"]["end"], "nothing");
    assert_eq!(refusal["refuse"]["body"], r#"{"id":1,"error":"in-progress","pause":0}"#);
    assert_eq!(rejected["refuse"]["body"], r#"{"id":null,"error":"no-message","pause":0}"#);
}

#[test]
fn check_lists_protocol_exports_and_warns_of_an_invalid_edit() {
    let directory = tempfile::tempdir().expect("a directory");
    let component = file(&directory, "rpc.wasm", guests::hostile_protocol());
    let line = r#"{"url":"/","headers":[["X-Hostile","framing"]],"answer":{"status":200}}"#;
    let (printed, warnings) = check(&component, "{}", &[&file(&directory, "requests.jsonl", line)]);
    assert!(printed.contains("derive, interpret, refuse, remember, adapt\n"), "{printed}");
    assert!(warnings.contains("adapt failed") && warnings.contains("content-length"), "{warnings}");
}

/// For a mutation with a hash, today's `graphql` returns a new fingerprint, `or`, and that of 0.1.0.
#[test]
fn compare_finds_a_record_by_the_fingerprint_after_or() {
    let directory = tempfile::tempdir().expect("a directory");
    let body = serde_json::json!({
        "query": "mutation Pay($order: ID) { pay(order: $order) }",
        "variables": { "order": 1 },
        "extensions": { "persistedQuery": { "version": 1, "sha256Hash": "a".repeat(64) } },
    });
    let request = serde_json::json!({ "url": "/graphql", "body": body.to_string() });
    let requests = file(&directory, "r.jsonl", request.to_string());
    let [old, new] =
        ["plugins/built-in/frozen/0.1.0/graphql.wasm", "plugins/built-in/graphql.wasm"]
            .map(|path| repository().join(path).display().to_string());
    let shown = printed(&["compare", &old, &new, &requests]);
    assert!(shown.contains("the record is found\n  fingerprint "), "{shown}");
    assert_eq!(plugin(&["compare", &new, &old, &requests]).status.code(), Some(1));
}

#[test]
fn run_reads_a_raw_http_request() {
    let directory = tempfile::tempdir().expect("a directory");
    let message = "POST /o?x=1 HTTP/1.1\r\nHost: a\r\nIdempotency-Key: \"k1\"\r\n\r\n{}";
    let captured = file(&directory, "captured.http", message);
    let shown = printed(&["run", "builtin:header-key", &captured]);
    assert!(shown.starts_with("POST /o?x=1\n") && shown.contains("k1"), "{shown}");
    let broken = file(&directory, "broken.http", "POST /o");
    assert!(refused(&["run", "builtin:header-key", &broken]).contains("broken.http"));
}

#[test]
fn bench_measures_every_kind_of_call() {
    let errors = printed(&["bench", "builtin:header-key", "--calls", "20"]);
    assert!(errors.contains("calls         20 (0 failed)"), "{errors}");
    let measured = printed(&["bench", "builtin:header-key", "--calls", "20", "--json"]);
    let measured: Value = serde_json::from_str(&measured).expect("JSON");
    for name in ["size_bytes", "instantiate_us", "fresh_us", "reused_us", "memory_bytes"] {
        assert!(measured[name].as_f64().is_some_and(|measured| measured > 0.0), "{measured}");
    }
}

/// Runs `plugin new`, and compares its files with the templates and bindings in `plugins`.
fn assert_template_written(arguments: &[&str], templates: [&str; 2], bindings: &str) {
    let directory = tempfile::tempdir().expect("a directory");
    // The plugin has the templates' own name, so that the files are equal.
    let place = directory.path().join("it's new/order-key");
    let text = place.display().to_string();
    let new = [&["new"], arguments, &[&text]].concat();
    let next = printed(&new);
    assert!(next.starts_with("cd '") && next.contains("it'\\''s new/order-key'\n"), "{next}");
    assert!(next.ends_with("oncegate serve --config policy.toml\n"), "{next}");
    let plugins = repository().join("plugins");
    let folders = templates.map(|name| (plugins.join("templates").join(name), place.clone()));
    let bindings = plugins.join("bindings").join(bindings);
    let bindings = bindings.exists().then(|| (bindings, place.join("gateway")));
    let sdk = (templates[1] == "rust").then(|| (plugins.join("sdk/src"), place.join("sdk/src")));
    for (folder, place) in folders.into_iter().chain(bindings).chain(sdk) {
        for file in files_below(&folder) {
            let name = file.strip_prefix(&folder).expect("below it");
            let written = std::fs::read(place.join(name));
            let written =
                written.unwrap_or_else(|error| panic!("{arguments:?}: {name:?}: {error}"));
            assert!(written == std::fs::read(&file).expect("text"), "{arguments:?}: {name:?}");
        }
    }
    assert!(place.join("wit/plugin.wit").exists());
    let errors = refused(&new);
    assert!(errors.contains("is not empty"), "{errors}");
}

#[test]
fn new_writes_the_whole_template_of_every_language() {
    for language in LANGUAGES {
        // C++ and Zig use the C bindings.
        let bindings = if matches!(language, "cpp" | "zig") { "c" } else { language };
        assert_template_written(&["--lang", language], ["common", language], bindings);
    }
}

#[test]
fn new_writes_the_responses_templates() {
    for (language, folder) in [("go", "go-answers"), ("c", "c-answers")] {
        assert_template_written(&["--lang", language, "--answers"], ["answers", folder], folder);
    }
    let errors = refused(&["new", "--lang", "zig", "--answers", "does-not-exist"]);
    assert!(errors.contains("the world `answers` of wit/plugin.wit"), "{errors}");
}

/// There is no generator for AssemblyScript or Kotlin, and the TypeScript engine comes with none.
#[test]
fn bindings_written_by_hand_have_every_function() {
    let text = |path: &str| std::fs::read_to_string(repository().join(path)).expect(path);
    let interface = text("plugins/wit/plugin.wit");
    let (interfaces, _) = interface.split_once("\ninterface types").expect("the types");
    let of_responses = interfaces.split("\ninterface ").filter(|one| one.starts_with("answer"));
    let interfaces = of_responses.fold(interfaces.to_owned(), |rest, one| rest.replace(one, ""));
    let names =
        interfaces.lines().filter_map(|line| line.split_once(": func(")).map(|it| it.0.trim());
    let camel = |name: &str| {
        let mut words = name.split('-');
        let first = words.next().unwrap_or_default().to_owned();
        words.fold(first, |name, word| name + &word[..1].to_uppercase() + &word[1..])
    };
    let names: Vec<String> = names.map(camel).collect();
    assert!(names.len() > 25, "{names:?}");
    for bindings in ["typescript/types/oncegate.d.ts", "assemblyscript/assembly/gateway.ts"] {
        let bindings = text(&format!("plugins/templates/{bindings}"));
        for name in &names {
            assert!(bindings.contains(&format!("export function {name}(")), "{name}");
        }
    }
    // Kotlin's own library has these two.
    let kotlin = text("plugins/templates/kotlin/src/gateway/Imports.kt");
    for name in names.iter().filter(|name| !["hex", "regexCaptures"].contains(&name.as_str())) {
        assert!(kotlin.contains(&format!("    fun {name}(")), "{name}");
    }
}

#[test]
fn componentize_says_what_a_module_lacks() {
    let directory = tempfile::tempdir().expect("a directory");
    let output = directory.path().join("out.wasm").display().to_string();
    let module = file(&directory, "empty.wasm", b"\0asm\x01\0\0\0");
    let errors = refused(&["componentize", &module, "-o", &output]);
    assert!(errors.contains("empty.wasm: ") && errors.contains("configure"), "{errors}");
    let nothing = file(&directory, "text.wasm", "hello");
    assert!(refused(&["componentize", &nothing, "-o", &output]).contains("text.wasm: "));
    let errors = refused(&["componentize", &module, "-o", &output, "--world", "worlds"]);
    assert!(errors.contains("worlds"), "{errors}");
}
