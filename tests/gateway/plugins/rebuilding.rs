//! Edit, build, reload: a gateway serves the file that `oncegate plugin build` writes.

use std::fs;

use oncegate_test_support::advice::follow;
use oncegate_test_support::gateway::Launch;
use oncegate_test_support::policy::{OPERATION, PAYMENTS};
use oncegate_test_support::world::{KEY, payment};
use oncegate_test_support::{Gateway, Policy, Route, Store, StoreKind, Upstream, guests};
use serde_json::json;

use super::Workspace;

/// The build commands of a new project, and of one from 0.7.0. Both note what a gateway would have seen.
const NEW: &str =
    "cp source \"${PLUGIN_OUTPUT:-own.wasm}\"\ncp own.wasm seen || true\ntest ! -e broken";
const OLDER: &str = "cp source own.wasm\ntest ! -e broken";

struct Project(Workspace);

impl Project {
    fn new(build: &str) -> Self {
        let workspace = Workspace::new();
        let commands = format!("{build}\n\noncegate plugin run own.wasm r.jsonl");
        workspace.file("README.md", &format!("```sh\n{commands}\n```\n").replace('\n', "\r\n"));
        Self(workspace)
    }

    /// Builds a version whose sample expects this decision. Returns the output and the exit code.
    fn build(&self, version: &str, decision: &str) -> (String, i32) {
        guests::write(self.0.path(), "source", &bytes_of(version));
        let headers = json!({ "Idempotency-Key": KEY });
        let line =
            json!({ "url": PAYMENTS, "headers": headers, "expect": { "decision": decision } });
        self.0.file("r.jsonl", &line.to_string());
        self.0.run(&["plugin", "build", "--wall-time", "5000"])
    }

    fn build_well(&self, version: &str) -> String {
        let (shown, code) = self.build(version, "track");
        assert_eq!(code, 0, "{shown}");
        shown
    }

    fn has(&self, file: &str, version: &str) -> bool {
        fs::read(self.0.path().join(file)).is_ok_and(|bytes| bytes == bytes_of(version))
    }

    /// The gateway's policy is in another directory.
    fn policy(&self, upstream: &Upstream) -> Policy {
        let component = self.0.path().join("own.wasm").display().to_string();
        let route = Route::guarded(OPERATION, PAYMENTS).set("key", "[\"own\"]");
        Policy::with(upstream).plugin("own", &component, "{}").route(route)
    }
}

fn bytes_of(version: &str) -> Vec<u8> {
    guests::relabelled(guests::header_key(), version)
}

#[test]
fn a_build_that_fails_leaves_the_last_good_component() {
    for commands in [NEW, OLDER] {
        let project = Project::new(commands);
        let component = project.0.path().join("own.wasm");
        assert_eq!(project.build("first", "pass").1, 2);
        assert!(!component.exists(), "{commands}");
        project.build_well("good");
        let modified =
            || fs::metadata(&component).and_then(|file| file.modified()).expect("a file");
        let built_at = modified();

        let (shown, code) = project.build("wrong", "pass");
        assert!(code == 2 && shown.contains("own.wasm was not written"), "{shown}");
        assert!(
            project.has("own.wasm", "good") && project.has(".builds/untested/own.wasm", "wrong")
        );
        assert_eq!(project.has("seen", "good"), commands == NEW);

        project.0.file("broken", "");
        let (shown, code) = project.build("half", "track");
        assert!(code == 2 && shown.contains("building failed"), "{shown}");
        assert!(project.has("own.wasm", "good") && modified() == built_at, "{commands}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn after_several_builds_the_advice_works_and_the_serving_build_can_be_compared() {
    let project = Project::new(NEW);
    project.build_well("1");
    let upstream = Upstream::start().await;
    let store = Store::start(StoreKind::Embedded);
    let gateway = Gateway::start(&store, project.policy(&upstream)).await;
    let first = gateway.send(payment(KEY)).await;
    first.is_fresh(201);

    let shown = project.build_well("2");
    let serving =
        shown.lines().find_map(|line| line.strip_prefix("the previous build is kept as "));
    let serving = serving.expect("the name of the first build");
    project.build_well("3");
    for number in 0..150 {
        project.0.file(&format!(".builds/own-{number:016}.wasm"), "another build");
    }
    let compare = ["plugin", "compare", serving, "own.wasm", "r.jsonl", "--wall-time", "5000"];
    let (shown, code) = project.0.run(&compare);
    assert!(code == 0 && shown.contains("run: oncegate overlap"), "{shown}");

    let advised = gateway.reload_as_advised(project.policy(&upstream)).await;
    let digits = serving.trim_start_matches(".builds/own-").trim_end_matches(".wasm");
    assert!(advised.out.contains(&format!("changed from {digits} to ")), "{advised:?}");
    gateway.send(payment(KEY)).await.is_replay_of(&first);

    // The overlap names a copy beside the policy.
    fs::remove_dir_all(project.0.path().join(".builds")).expect("removed");
    let reload = oncegate_test_support::Request::post("/reload").json(r#"{"by":"author"}"#);
    assert_eq!(gateway.admin(&reload).await.status, 200);
    assert_eq!(upstream.runs(), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_advice_works_if_the_gateway_was_stopped_during_the_builds() {
    let project = Project::new(OLDER);
    project.build_well("1");
    let upstream = Upstream::start().await;
    let store = Store::start(StoreKind::Embedded);
    let policies = tempfile::tempdir().expect("a directory");
    let launch = || Launch::new(&store, project.policy(&upstream));
    fs::write(policies.path().join("oncegate.toml"), launch().document()).expect("written");
    let launch = || launch().config_directory(policies.path());
    let gateway = launch().start().await;
    let first = gateway.send(payment(KEY)).await;
    assert!(gateway.terminate().await.success());

    project.build_well("2");
    project.build_well("3");
    let output = follow(&launch().refused().await.log);
    assert_eq!(output.code, Some(0), "{output:?}");
    launch().start().await.send(payment(KEY)).await.is_replay_of(&first);
}

#[test]
fn overlap_warns_of_a_pin_that_is_from_an_earlier_build() {
    let project = Project::new(NEW);
    project.build_well("1");
    let digest = "ab".repeat(32);
    let policy = format!(
        "[upstream.api]\nendpoints = ['http://127.0.0.1:9']\n\
         [plugin.own]\ncomponent = 'own.wasm'\nsha256 = '{digest}'\n\
         [[route]]\noperation = 'pay'\nmatch = {{ methods = ['POST'], path = '/pay' }}\n\
         upstream = 'api'\nkey = ['own']\nscope = 'shared'\n"
    );
    project.0.file("policy.toml", &policy);
    let (shown, code) = project.0.run(&["overlap", "--against", "policy.toml"]);
    assert!(code == 0 && shown.contains("a gateway will refuse the plugin `own`"), "{shown}");
    assert!(!shown.contains("has the overlaps that it needs"), "{shown}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_gateway_has_kept_each_build_that_a_deployment_overwrites() {
    let project = Project(Workspace::new());
    guests::write(project.0.path(), "own.wasm", &bytes_of("deployed 1"));
    let (upstream, store) = (Upstream::start().await, Store::start(StoreKind::Embedded));
    let gateway = Gateway::start(&store, project.policy(&upstream)).await;
    let first = gateway.send(payment(KEY)).await;
    // The first build has served since startup, and the second since a reload.
    for version in ["deployed 2", "deployed 3"] {
        guests::write(project.0.path(), "own.wasm", &bytes_of(version));
        let advised = gateway.reload_as_advised(project.policy(&upstream)).await;
        assert!(advised.out.contains("/components/own-"), "{advised:?}");
        gateway.send(payment(KEY)).await.is_replay_of(&first);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_gateway_serves_although_it_cannot_keep_its_components() {
    let project = Project(Workspace::new());
    guests::write(project.0.path(), "own.wasm", &bytes_of("deployed 1"));
    project.0.file("components", "a file in place of the directory");
    let (upstream, store) = (Upstream::start().await, Store::start(StoreKind::Embedded));
    let launch = Launch::new(&store, project.policy(&upstream))
        .env("ONCEGATE_PLUGIN_CACHE__DIRECTORY", &project.0.path().display().to_string())
        .env("ONCEGATE_PLUGIN_CACHE__SECRET", "only-for-this-test");
    launch.start().await.send(payment(KEY)).await.is_fresh(201);
}

#[test]
fn cargo_is_told_to_build_where_the_commands_read() {
    let build = "mkdir \"${CARGO_TARGET_DIR:-elsewhere}\"\ncp source \"${CARGO_TARGET_DIR:-elsewhere}\"\n\
                 cp target/source \"$PLUGIN_OUTPUT\"";
    let project = Project::new(build);
    project.build_well("1");
    assert!(project.has("own.wasm", "1"));
}
