//! `oncegate init`: its options, its questions, and what its policies do in front of an application.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

use oncegate_test_support::gateway::{Launch, binary};
use oncegate_test_support::http1::Request;
use oncegate_test_support::live::{LiveWorld, Version};
use oncegate_test_support::operator::{CommandOutput, run};
use oncegate_test_support::upstream::End;
use oncegate_test_support::wait::until;
use oncegate_test_support::{Gateway, Reply, StoreKind, Upstream};
use tempfile::TempDir;

use crate::common::{files_below, repository, text};
use crate::grpc::Protocol;

const UPSTREAM: &str = "--upstream http://127.0.0.1:9";

/// Runs a command line, whose words have no spaces, in this directory.
pub(crate) fn oncegate_in(directory: &Path, line: &str) -> CommandOutput {
    run(Command::new(binary()).args(line.split(' ')).current_dir(directory))
}

/// A gateway with exactly the file that `init` writes for these options.
pub(super) async fn serve(upstream: &str, options: &str) -> (Gateway, TempDir) {
    let directory = tempfile::tempdir().expect("a directory");
    let written = oncegate_in(directory.path(), &format!("init --upstream {upstream} {options}"));
    assert_eq!(written.code, Some(0), "{written:?}");
    let checked = oncegate_in(directory.path(), "check");
    assert!(checked.code == Some(0) && !checked.out.contains("warning"), "{checked:?}");
    (start(directory.path()).await, directory)
}

/// Starts the policy of this directory, from there.
pub(super) async fn start(directory: &Path) -> Gateway {
    let launch = Launch::on_url("", "")
        .config_directory(directory)
        .working_directory(directory)
        .env("ONCEGATE_LISTENER__ADDRESS", "127.0.0.1:0")
        .env("ONCEGATE_ADMIN__ADDRESS", "127.0.0.1:0");
    launch.start().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn records_survive_a_replaced_policy() {
    let upstream = Upstream::start().await;
    let options = "--api forms,json --caller authorization,cookie:id";
    let (gateway, directory) = serve(&upstream.url(), options).await;
    let pay = || Request::post("/api/pay").header("Authorization", "Bearer t").key("a");
    let first = gateway.send(pay()).await;
    gateway.until_logged("a new store was created").await;
    let place = format!("NEW STORE at embedded:{}", directory.path().join("data").display());
    until("the notice", async || gateway.printed().contains(&place).then_some(())).await;
    gateway.terminate().await;

    let line = format!("init --force --upstream {} {options}", upstream.url());
    let replaced = oncegate_in(directory.path(), &line);
    assert!(replaced.out.contains("[sealing], [sealing_keys]"), "{replaced:?}");
    let gateway = start(directory.path()).await;
    gateway.send(pay()).await.is_replay_of(&first);
    assert_eq!(upstream.runs(), 1);
    assert!(!gateway.printed().contains("NEW STORE") && !gateway.log().contains("new store"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replaced_policy_that_made_keys_in_another_way_is_overlapped_also_at_the_next_time() {
    const MODE: &str = "fingerprint.mode = \"media-type\"";
    let call = r#"{"jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": {"name": "pay"}}"#;
    for (api, today, before) in [
        ("json", MODE, "fingerprint.mode = \"multipart\""),
        ("json", MODE, ""),
        ("mcp", "argument = \"/idempotency_key\", ", ""),
    ] {
        let (upstream, directory) =
            (Upstream::start().await, tempfile::tempdir().expect("a directory"));
        let (directory, file) = (directory.path(), directory.path().join("oncegate.toml"));
        let line =
            format!("init --force --upstream {} --api {api} --caller anyone", upstream.url());
        upstream
            .always(|_| Reply::status(200).json(r#"{"jsonrpc": "2.0", "id": 1, "result": {}}"#));
        oncegate_in(directory, &line);
        let policy = || fs::read_to_string(&file).expect("a file");
        fs::write(&file, policy().replace(today, before)).expect("written");
        let gateway = start(directory).await;
        let first = gateway.send(Request::post("/mcp").key("a").json(call)).await;
        gateway.terminate().await;

        let replaced = oncegate_in(directory, &line);
        assert!(replaced.out.contains("`overlap`") && replaced.err.is_empty(), "{replaced:?}");
        let gateway = start(directory).await;
        gateway.send(Request::post("/mcp").key("a").json(call)).await.is_replay_of(&first);
        assert!(!gateway.log().contains("can run again"), "the overlap is too short");

        let overlapped = policy();
        oncegate_in(directory, &line);
        assert_eq!(policy(), overlapped);
        let (head, rest) = overlapped.split_once("until = \"").expect("an overlap");
        fs::write(&file, format!("{head}until = \"2020{}", &rest[4..])).expect("written");
        oncegate_in(directory, &line);
        assert!(!policy().contains("overlap"), "{}", policy());
    }
}

#[test]
fn init_says_at_once_which_route_gets_no_overlap() {
    for (before, after, warning) in [
        (
            "json --caller anyone",
            "json --caller authorization",
            "--against .replaced-oncegate.toml",
        ),
        ("json --caller header:X-App", "json --caller header:X-User", "no gateway has served"),
        ("webhooks", "webhooks --sender stripe", "no gateway has served"),
        ("webhooks", "graphql --caller anyone", "`receive-webhook` is not in the new file"),
    ] {
        let directory = tempfile::tempdir().expect("a directory");
        let [first, second] = [before, after].map(|api| {
            oncegate_in(directory.path(), &format!("init --force {UPSTREAM} --api {api}"))
        });
        assert_eq!((first.err.as_str(), second.code), ("", Some(0)), "{second:?}");
        assert!(second.err.contains(warning), "{second:?}");
        let policy = fs::read_to_string(directory.path().join("oncegate.toml")).expect("a file");
        assert!(!policy.contains("overlap"), "{policy}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_printed_curl_command_is_fresh_and_then_replayed() {
    for options in [
        "--api json --caller authorization",
        "--api json:/v1 --caller header:X-It's",
        "--api forms --caller cookie:id",
        "--api graphql --caller anyone",
    ] {
        let (upstream, directory) =
            (Upstream::start().await, tempfile::tempdir().expect("a directory"));
        upstream.always(|_| Reply::status(404));
        let line = format!("init --upstream {} {options}", upstream.address());
        let written = oncegate_in(directory.path(), &line);
        let curl = written.out.lines().find(|line| line.starts_with("  curl ")).expect("a command");
        let gateway = start(directory.path()).await;
        let curl = curl.replace("http://127.0.0.1:8080", &gateway.url());
        for outcome in ["fresh", "replayed"] {
            let response = run(Command::new("sh").args(["-c", &curl])).out;
            assert!(
                response.contains(&format!("idempotency-status: {outcome}")),
                "{curl}\n{response}"
            );
        }
        assert_eq!(upstream.runs(), 1);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_operator_can_tell_which_request_has_an_unknown_outcome() {
    let upstream = Upstream::start().await;
    let (gateway, directory) = serve(&upstream.url(), "--api json --caller anyone").await;
    upstream.next(Reply::nothing(End::Reset));
    gateway.send(Request::post("/refunds").key("key-4711")).await.is_ambiguous_failure();
    let listed =
        oncegate_in(directory.path(), &format!("keys list --admin {}", gateway.admin_address()));
    assert!(listed.out.contains("key-4711") && listed.out.contains("/refunds"), "{listed:?}");
}

/// Only `check` tests the settings of plugins.
#[test]
fn init_lists_every_recipe_and_check_accepts_each_as_a_file_and_as_init_writes_it() {
    let directory = tempfile::tempdir().expect("a directory");
    let lists = [
        oncegate_in(directory.path(), "init").err,
        oncegate_in(directory.path(), "init --help").out,
    ];
    let mut recipes = files_below(&repository().join("policies/recipes"));
    recipes.retain(|file| file.extension().is_some_and(|ending| ending == "toml"));
    assert!(recipes.len() > 5, "{recipes:?}");
    for file in recipes {
        let name = file.file_stem().expect("a name").to_string_lossy();
        let recipe = fs::read_to_string(&file).expect("a recipe");
        let summary =
            recipe.lines().next().and_then(|line| line.strip_prefix("# ")).expect("a summary");
        for list in &lists {
            let is_its =
                |line: &str| line.starts_with(&format!("  {name} ")) && line.ends_with(summary);
            assert!(list.lines().any(is_its), "{name}: {list}");
        }
        let as_it_is = crate::common::oncegate(&["check", "--config", &file.to_string_lossy()]);
        assert_eq!(as_it_is.status.code(), Some(0), "{name}: {}", text(&as_it_is.stderr));
        let paths = if name == "receipts" { " --receipts /orders" } else { "" };
        let line = format!("init --force {UPSTREAM} --api {name} --caller cookie:id{paths}");
        let directory = tempfile::tempdir().expect("a directory");
        let written = oncegate_in(directory.path(), &line);
        assert_eq!(written.code, Some(0), "{name}: {written:?}");
        let checked = oncegate_in(directory.path(), "check");
        assert!(checked.code == Some(0) && !checked.out.contains("warning"), "{name}: {checked:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_kind_runs_a_repeated_write_once_and_everything_else_passes() {
    let upstream = Upstream::start().await;
    let options = "--api forms,json,webhooks,graphql,mcp --caller authorization,cookie:id";
    let (gateway, _directory) = serve(&upstream.url(), options).await;
    let form = |path: &str| {
        Request::post(path).header("Content-Type", "application/x-www-form-urlencoded").body("a=1")
    };
    let token = |request: Request| request.header("Authorization", "Bearer t");
    let mutation = r#"{"query": "mutation Pay { pay }"}"#;
    let call = r#"{"jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": {"name": "pay"}}"#;
    for (request, runs) in [
        (form("/").header("Cookie", "id=1"), 1),
        (form("/a%2Fb").header("Cookie", "id=1").header("Sec-Fetch-Mode", "navigate"), 1),
        (token(Request::post("/api/pay")).key("a"), 1),
        (Request::post("/api/sign-up").key("c"), 1),
        (Request::post("/star").header("Cookie", "id=1").key("d").json("{}"), 1),
        (Request::post("/webhooks").header("webhook-id", "m").json("{}"), 1),
        (token(Request::post("/graphql")).json(mutation), 1),
        (token(Request::post("/mcp")).key("b").json(call), 1),
        (Request::get("/"), 2),
        (form("/login"), 2),
        (form("/star").header("Cookie", "id=1").header("Sec-Fetch-Mode", "cors"), 2),
        (form("/star").header("Cookie", "id=1").header("HX-Request", "true"), 2),
        (Request::post("/search").header("Cookie", "id=1").json("{}"), 2),
        (token(form("/upload")), 2),
        (token(Request::post("/api/pay")), 2),
        (Request::post("/api/sign-up"), 2),
        (Request::post("/webhooks").json("{}"), 2),
        (Request::post("/graphql").json(mutation), 2),
        (token(Request::post("/graphql")).json(r#"{"query": "{ a }"}"#), 2),
        (token(Request::post("/mcp")).json(call), 2),
        (token(Request::new("DELETE", "/mcp")), 2),
        (Request::new("PUT", "/files/a%2Fb").body(vec![0; 2 << 20]), 2),
    ] {
        let before = upstream.runs();
        let (first, second) =
            (gateway.send(request.clone()).await, gateway.send(request.clone()).await);
        assert_eq!(upstream.runs() - before, runs, "{}: {first:?} {second:?}", request.target());
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn other_spellings_of_a_path_are_guarded_and_a_sign_in_passes() {
    let upstream = Upstream::start().await;
    let (gateway, _directory) =
        serve(&upstream.url(), "--api graphql --caller header:X-Api-Key").await;
    let mutation = |path: &str| Request::post(path).json(r#"{"query": "mutation Pay { pay }"}"#);
    let first = gateway.send(mutation("/GraphQL/").header("X-Api-Key", "k")).await;
    gateway.send(mutation("/GraphQL/").header("X-Api-Key", "k")).await.is_replay_of(&first);
    assert_eq!(upstream.the_run().path(), "/GraphQL/");
    assert_eq!(gateway.send(mutation("/graphql")).await.outcome(), Some("unprotected"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_grpc_call_with_a_key_is_replayed() {
    let mut world = LiveWorld::empty(StoreKind::Embedded).await;
    let (gateway, _directory) = serve(&world.upstream.url(), "--api grpc --caller anyone").await;
    world.gateways.push(gateway);
    let request = Protocol::Grpc.request(&world, "shop.Orders/Pay");
    let (reader, mut call) = world.execute(Version::Http2, &request).await;
    call.head(200, &[("content-type", "application/grpc")]).await;
    call.send(Protocol::Grpc.message(b"paid")).await;
    call.end_with(&[("grpc-status", "0")]).await;
    let first = reader.finish().await;
    world.retry(&request).await.is_replay_of(&first);
}

/// The policy crate tries every combination. The settings of plugins are checked only here.
#[test]
fn check_accepts_the_plugin_for_every_sender() {
    let senders = ["github", "paypal", "shopify", "slack", "square", "stripe"];
    for options in senders.map(|sender| format!("--api webhooks --sender {sender}")) {
        let directory = tempfile::tempdir().expect("a directory");
        let written = oncegate_in(directory.path(), &format!("init --force {UPSTREAM} {options}"));
        assert_eq!(written.code, Some(0), "{written:?}");
        let checked = oncegate_in(directory.path(), "check --config oncegate.toml");
        assert!(checked.code == Some(0) && !checked.out.contains("warning"), "{checked:?}");
    }
}

#[test]
fn without_a_terminal_every_missing_option_is_named_and_nothing_is_written() {
    let directory = tempfile::tempdir().expect("a directory");
    let refused = oncegate_in(directory.path(), "init --api json");
    let options: Vec<_> = refused.err.lines().filter_map(|line| line.split(':').next()).collect();
    assert_eq!((refused.code, options), (Some(2), vec!["--upstream", "--caller"]), "{refused:?}");
    assert_eq!(fs::read_dir(directory.path()).expect("a directory").count(), 0);
}

#[test]
fn a_file_is_replaced_only_on_request_and_one_with_a_key_is_private() {
    let directory = tempfile::tempdir().expect("a directory");
    let file = directory.path().join("it's.toml");
    fs::write(&file, "mine").expect("written");
    let line = format!("init {UPSTREAM} --api forms --caller cookie:id -o it's.toml");
    assert_eq!(oncegate_in(directory.path(), &line).code, Some(2));
    assert_eq!(fs::read_to_string(&file).expect("a file"), "mine");
    let replaced = oncegate_in(directory.path(), &format!("{line} --force"));
    assert!(replaced.out.contains(r#"oncegate serve --config "it's.toml""#), "{replaced:?}");
    let policy = fs::read_to_string(&file).expect("a file");
    assert_eq!(policy.matches("# HTML forms that browsers send").count(), 1, "{policy}");
    assert!(replaced.out.contains("-d 'test=1'"), "the test request is a form: {replaced:?}");
    assert_eq!(fs::metadata(&file).expect("a file").permissions().mode() & 0o777, 0o600);
}

#[test]
fn on_a_terminal_init_asks_until_each_response_is_valid() {
    let directory = tempfile::tempdir().expect("a directory");
    let file = directory.path().join("oncegate.toml");
    fs::write(&file, "mine").expect("written");
    // `script` gives the command a terminal, and types its own standard input.
    let type_in = |responses: &str| {
        let shell = r#"printf %s "$ANSWERS" | script -qec '"$ONCEGATE" init' /dev/null"#;
        let mut command = Command::new("sh");
        command.args(["-c", shell]).env("ANSWERS", responses).env("ONCEGATE", binary());
        run(command.env("SHELL", "/bin/sh").current_dir(directory.path()))
    };
    assert_eq!(type_in("\n").code, Some(2));
    assert_eq!(fs::read_to_string(&file).expect("a file"), "mine");
    let asked = type_in("y\nlocalhost\nhttp://localhost:81\n\n\nheader:X-Api-Key\n");
    assert_eq!(asked.code, Some(0), "{asked:?}");
    assert!(asked.out.contains("--upstream: must be") && asked.out.contains("--caller: must be"));
    assert!(asked.out.contains("\n  forms "), "the question lists the recipes: {asked:?}");
    let options = "init --upstream localhost:81 --api json --caller header:X-Api-Key -o -";
    let printed = oncegate_in(directory.path(), options).out;
    assert_eq!(fs::read_to_string(&file).expect("a file"), printed);
}

/// Containers and services often have no `USER`.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reload_names_the_account_where_user_is_not_set() {
    let upstream = Upstream::start().await;
    let (gateway, _directory) = serve(&upstream.url(), "--api json --caller anyone").await;
    let mut reload = Command::new(binary());
    reload.args(["reload", "--admin", &gateway.admin_address().to_string()]).env_remove("USER");
    let reloaded = run(&mut reload);
    assert_eq!(reloaded.code, Some(0), "{reloaded:?}");
    let account = run(Command::new("sh").args(["-c", "id -un 2>/dev/null || true"])).out;
    let is_named = |line: &str| line.contains("reload") && line.contains(account.trim());
    until("the audit entry", async || gateway.log().lines().any(is_named).then_some(())).await;
}
