//! The admin API against `openapi.json`: every call is made, and every response has exactly the
//! documented members.

use std::collections::BTreeSet;

use oncegate_test_support::operator::audit_lines;
use oncegate_test_support::policy::OPERATION;
use oncegate_test_support::upstream::End;
use oncegate_test_support::world::{KEY, payment};
use oncegate_test_support::{
    Gateway, Policy, Reply, Request, Response, Route, Store, StoreKind, Upstream, case,
};
use serde_json::{Value, json};

use crate::common::read_file;

/// `openapi.json`, and which of its responses the test has seen.
struct Document {
    whole: Value,
    tried: BTreeSet<(String, String, String)>,
}

impl Document {
    async fn of(gateway: &Gateway) -> Self {
        let response = gateway.ask("/openapi.json").await;
        let whole = serde_json::from_slice(&response.body).expect("JSON");
        Self { whole, tried: BTreeSet::new() }
    }

    /// Every documented path, method and status.
    fn all(&self) -> BTreeSet<(String, String, String)> {
        let object = |value: &Value| value.as_object().cloned().unwrap_or_default();
        let mut all = BTreeSet::new();
        for (path, methods) in object(&self.whole["paths"]) {
            for (method, operation) in object(&methods) {
                for status in object(&operation["responses"]).keys() {
                    all.insert((path.clone(), method.clone(), status.clone()));
                }
            }
        }
        all
    }

    /// Validates a value against a schema, and refuses undocumented members. Covers only the part
    /// of JSON Schema that the document uses: a validator crate would change the features of
    /// `serde_json` for the whole workspace.
    fn is_valid(&self, schema: &Value, value: &Value) -> Result<(), String> {
        if let Some(name) = schema["$ref"].as_str() {
            let pointer = name.trim_start_matches('#');
            let named = self.whole.pointer(pointer).ok_or_else(|| format!("no schema {name}"))?;
            return self.is_valid(named, value).map_err(|why| format!("{name}: {why}"));
        }
        let choices = [schema.get("const").cloned().map(|only| vec![only]), array(&schema["enum"])];
        if let Some(choices) = choices.into_iter().flatten().find(|c| !c.contains(value)) {
            return Err(format!("{value} is none of {choices:?}"));
        }
        if let Some(schemas) = array(&schema["oneOf"]) {
            let fits = schemas.iter().filter(|one| self.is_valid(one, value).is_ok()).count();
            return if fits == 1 { Ok(()) } else { Err(format!("{value} fits {fits} schemas")) };
        }
        if let Some(schemas) = array(&schema["anyOf"]) {
            let errors: Vec<String> =
                schemas.iter().filter_map(|one| self.is_valid(one, value).err()).collect();
            return if errors.len() < schemas.len() { Ok(()) } else { Err(errors.join("; ")) };
        }
        let types = array(&schema["type"]).unwrap_or_else(|| vec![schema["type"].clone()]);
        if !types.iter().any(|one| one.is_null() || is_of(value, one)) {
            return Err(format!("{value} is not of the type {types:?}"));
        }
        for item in array(value).into_iter().flatten() {
            self.is_valid(&schema["items"], &item)?;
        }
        let Some(members) = value.as_object() else { return Ok(()) };
        let required = array(&schema["required"]).unwrap_or_default();
        if let Some(name) =
            required.iter().filter_map(Value::as_str).find(|name| !members.contains_key(*name))
        {
            return Err(format!("`{name}` is missing"));
        }
        for (name, member) in members {
            let described =
                schema["properties"].get(name).unwrap_or(&schema["additionalProperties"]);
            // Clients must accept further members, but the document must describe all that are
            // sent.
            if !described.is_object() && schema.get("properties").is_some() {
                return Err(format!("`{name}` is not described"));
            }
            self.is_valid(described, member).map_err(|why| format!("{name}: {why}"))?;
        }
        Ok(())
    }

    /// Whether a schema, or one that it contains or refers to, forbids further members.
    fn is_closed(&self, schema: &Value) -> bool {
        let named = schema["$ref"].as_str().and_then(|name| self.whole.pointer(&name[1..]));
        let members = schema.as_object().into_iter().flat_map(|members| members.values());
        let mut inner = members.chain(schema.as_array().into_iter().flatten()).chain(named);
        schema["additionalProperties"] == false || inner.any(|inner| self.is_closed(inner))
    }

    /// Validates a response, and notes that it was seen.
    #[track_caller]
    fn fits(&mut self, path: &str, method: &str, response: &Response) -> Value {
        let status = response.status.to_string();
        let content = &self.whole["paths"][path][method]["responses"][&status]["content"];
        let (media, described) = content
            .as_object()
            .and_then(|content| content.iter().next())
            .unwrap_or_else(|| panic!("{method} {path} is not said to answer {response:?}"));
        let sent = response.header("Content-Type").unwrap_or_default();
        assert!(sent.starts_with(media.as_str()), "{method} {path}: {sent}");
        let value =
            serde_json::from_slice(&response.body).unwrap_or_else(|_| json!(response.text()));
        if let Err(why) = self.is_valid(&described["schema"], &value) {
            panic!("{method} {path} {status}: {why}\n{value:#}");
        }
        self.tried.insert((path.to_owned(), method.to_owned(), status));
        value
    }
}

fn array(value: &Value) -> Option<Vec<Value>> {
    value.as_array().cloned()
}

fn is_of(value: &Value, kind: &Value) -> bool {
    match kind.as_str() {
        Some("null") => value.is_null(),
        Some("boolean") => value.is_boolean(),
        Some("integer") => value.is_u64(),
        Some("number") => value.is_number(),
        Some("string") => value.is_string(),
        Some("array") => value.is_array(),
        Some("object") => value.is_object(),
        _ => false,
    }
}

fn policy(upstream: &Upstream) -> Policy {
    Policy::payments(upstream)
        .section("[recording]\nallow = \"heads\"\n")
        .route(Route::guarded("watched", "/watched").set("mode", "\"shadow\""))
        .route(Route::open("open", &["GET"], "/open"))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_response_has_the_shape_that_the_document_gives() {
    let upstream = Upstream::start().await;
    let store = Store::start(StoreKind::Embedded);
    let gateway = Gateway::start(&store, policy(&upstream)).await;
    let mut document = Document::of(&gateway).await;
    gateway.send(payment(KEY)).await.is_fresh(201);
    gateway.send(payment(KEY)).await;
    for path in ["/watched", "/open", "/nowhere"] {
        gateway.send(Request::post(path).key(KEY)).await;
    }
    upstream.next(Reply::nothing(End::Reset));
    gateway.send(payment("\"lost\"")).await.is_ambiguous_failure();
    upstream.next(Reply::status(500).body("half"));
    gateway.send(payment("\"half\"")).await;
    gateway.reload(policy(&upstream).route(Route::guarded("more", "/more"))).await;

    for path in [
        "/healthz",
        "/readyz",
        "/readyz/local",
        "/metrics",
        "/openapi.json",
        "/status",
        "/unknown",
        "/fleet",
        "/token-file",
        "/keys",
        "/decisions",
        "/ledger",
        "/shadow",
    ] {
        document.fits(path, "get", &gateway.ask(path).await);
    }
    document.fits("/unknown", "get", &gateway.ask("/unknown?by=colour").await);
    for query in ["state=all", "order=oldest", "by=execution"] {
        document.fits("/keys", "get", &gateway.ask(&format!("/keys?{query}")).await);
    }
    for path in ["/keys", "/decisions", "/ledger", "/shadow"] {
        document.fits(path, "get", &gateway.ask(&format!("{path}?colour=blue")).await);
    }
    document.fits("/key-history", "get", &gateway.ask("/key-history").await);
    for path in ["/activity", "/routes"] {
        document.fits(path, "get", &gateway.ask(path).await);
        document.fits(path, "get", &gateway.ask(&format!("{path}?minutes=61")).await);
    }
    let post = async |path: &str, body: &Value| {
        gateway.admin(&Request::post(path).json(&body.to_string())).await
    };
    let find = |key: &str| json!({ "operation": OPERATION, "key": key });
    let found = document.fits("/keys/find", "post", &post("/keys/find", &find(KEY)).await);
    document.fits("/keys/find", "post", &post("/keys/find", &find("none")).await);
    document.fits("/keys/find", "post", &post("/keys/find", &find("")).await);
    let lost = post("/keys/find", &find("lost")).await;
    let lost = document.fits("/keys/find", "post", &lost)["identity"].clone();

    let by = json!({ "by": "ana", "note": "INC-12" });
    let never = json!({ "by": "ana", "outcome": "never-happened" });
    let none = json!("ab".repeat(32));
    for (identity, what, body) in [
        (&lost, "resolve", &never),
        (&none, "resolve", &never),
        (&found["identity"], "resolve", &never),
        (&found["identity"], "forget", &by),
        (&found["identity"], "forget", &by),
    ] {
        let identity = identity.as_str().expect("an identity");
        document.fits("/keys/{identity}", "get", &gateway.ask(&format!("/keys/{identity}")).await);
        let response = post(&format!("/keys/{identity}/{what}"), body).await;
        document.fits(&format!("/keys/{{identity}}/{what}"), "post", &response);
    }
    let wrong_fence = json!({ "by": "ana", "fence": 1 });
    let half = post("/keys/find", &find("half")).await;
    let half = document.fits("/keys/find", "post", &half)["identity"].clone();
    let path = format!("/keys/{}/forget", half.as_str().expect("an identity"));
    document.fits("/keys/{identity}/forget", "post", &post(&path, &wrong_fence).await);

    let stale = json!([{ "identity": half, "fence": 1 }]);
    for (path, request) in [
        ("/keys/labels", json!({ "state": "all", "operation": OPERATION })),
        ("/keys/labels", json!({ "state": "all", "key_digests": ["xy"] })),
        ("/keys/resolve", json!({ "by": "ana", "outcome": "completed", "keys": stale })),
        ("/keys/resolve", never.clone()),
        ("/keys/erase", json!({ "whose": { "record": half } })),
        ("/keys/erase", json!({ "whose": { "like": none } })),
        ("/keys/erase", json!({ "whose": "unlabelled", "apply": true })),
    ] {
        document.fits(path, "post", &post(path, &request).await);
    }

    document.fits("/reload", "post", &post("/reload", &by).await);
    gateway.write("broken");
    document.fits("/reload", "post", &post("/reload", &by).await);
    document.fits("/status", "get", &gateway.ask("/status").await);
    for name in ["monday", "monday", ".."] {
        let response = post(&format!("/store/backup?name={name}"), &json!({})).await;
        document.fits("/store/backup", "post", &response);
    }

    // No request arrives during this second.
    let recording = |bodies: bool, requests: u64| json!({ "by": "ana", "bodies": bodies, "requests": requests, "bytes": 1000, "seconds": 1 });
    for request in [recording(false, 1), recording(true, 1), recording(false, 0)] {
        document.fits("/recording", "post", &post("/recording", &request).await);
    }

    // The running request keeps the gateway alive until both calls have arrived.
    let (gate, runs) = (oncegate_test_support::Gate::new(), upstream.runs());
    upstream.next(Reply::counted(1).held_by(&gate));
    let _running = gateway.spawn_send(payment("\"last\""));
    upstream.until_runs(runs + 1).await;
    let mut waiting = oncegate_test_support::Connection::to(gateway.admin_address()).await;
    waiting.send(&Request::get("/drained")).await.expect("sent");
    document.fits("/drain", "post", &post("/drain", &by).await);
    gate.open();
    document.fits("/drained", "get", &waiting.response("GET").await.expect("an answer"));

    // A healthy gateway with policy files does not give these responses.
    let unhealthy = |status: &str| matches!(status, "503" | "507");
    let missing: Vec<_> = document
        .all()
        .difference(&document.tried)
        .filter(|(path, _, status)| !unhealthy(status) && (path != "/reload" || status != "409"))
        .cloned()
        .collect();
    assert!(missing.is_empty(), "never tried: {missing:#?}");
}

case!(on all,
    /// A running key cannot be forgotten.
    async fn a_forgotten_key_runs_again(kind) {
        let directory = tempfile::tempdir().expect("a directory");
        let audit = directory.path().join("audit.jsonl");
        let (upstream, store) = (Upstream::start().await, Store::start(kind));
        let gateway = oncegate_test_support::gateway::Launch::new(&store, Policy::payments(&upstream))
            .env("ONCEGATE_ADMIN__AUDIT_LOG", &audit.display().to_string())
            .start()
            .await;
        let forget = async |fence: Option<u64>| {
            let found = Request::post("/keys/find")
                .json(&json!({ "operation": OPERATION, "key": KEY }).to_string());
            let found: Value = serde_json::from_slice(&gateway.admin(&found).await.body).expect("JSON");
            let path = format!("/keys/{}/forget", found["identity"].as_str().expect("an identity"));
            let request = json!({ "by": "ana", "note": "a test payment", "fence": fence });
            gateway.admin(&Request::post(&path).json(&request.to_string())).await
        };
        let gate = oncegate_test_support::Gate::new();
        upstream.next(Reply::counted(1).held_by(&gate));
        let running = gateway.spawn_send(payment(KEY));
        upstream.until_runs(1).await;
        assert_eq!(forget(None).await.has_code(409, "not-unsettled")["state"], "dispatched");
        gate.open();
        running.await.expect("the client lives").is_fresh(201);
        forget(Some(7)).await.has_code(409, "fence-moved");
        assert_eq!(forget(None).await.status, 200);
        gateway.send(payment(KEY)).await.is_fresh(201);
        assert_eq!(upstream.runs(), 2);
        let lines = audit_lines(&audit);
        let outcomes: Vec<&Value> = lines.iter().map(|line| &line["outcome"]).collect();
        assert_eq!(outcomes, [&json!("forgotten"), &Value::Null, &json!("forgotten")], "{lines:?}");
    }
);

/// A client that validates responses by this document must work with a release that has more
/// members.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn response_schemas_are_open_but_undocumented_members_fail_these_tests() {
    let (upstream, store) = (Upstream::start().await, Store::start(StoreKind::Embedded));
    let gateway = Gateway::start(&store, policy(&upstream)).await;
    let document = Document::of(&gateway).await;
    for (path, method, status) in document.all() {
        let response = &document.whole["paths"][&path][&method]["responses"][&status];
        assert!(!document.is_closed(response), "{method} {path} {status}");
    }
    let schema = json!({ "$ref": "#/components/schemas/Status" });
    let mut status = gateway.status().await;
    assert_eq!(document.is_valid(&schema, &status), Ok(()));
    status["store"]["colour"] = json!("blue");
    let refused = document.is_valid(&schema, &status).expect_err("an undocumented member");
    assert!(refused.ends_with("`colour` is not described"), "{refused}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_error_for_a_body_that_is_no_object_names_no_type() {
    let (upstream, store) = (Upstream::start().await, Store::start(StoreKind::Embedded));
    let gateway = Gateway::start(&store, policy(&upstream)).await;
    let document = Document::of(&gateway).await;
    let paths = document.whole["paths"].as_object().expect("paths");
    let with_body = paths.iter().filter(|(_, calls)| calls["post"]["requestBody"].is_object());
    let mut requests: Vec<(&str, &str)> =
        with_body.flat_map(|(path, _)| [(path.as_str(), "7"), (path.as_str(), "[]")]).collect();
    assert!(requests.len() >= 18, "{requests:?}");
    requests.extend([
        ("/keys/{identity}/resolve", r#"{"answer":7}"#),
        ("/keys/resolve", r#"{"keys":[7]}"#),
        ("/keys/resolve", r#"{"export":7}"#),
    ]);
    for (path, body) in requests {
        let request = Request::post(&path.replace("{identity}", &"ab".repeat(32))).json(body);
        let problem = gateway.admin(&request).await.has_code(400, "invalid");
        assert!(problem["detail"].to_string().contains("expected an object"), "{path}: {problem}");
    }
}

/// The fields of a schema and of all objects in it, such as `probe.after`.
fn field_paths(schema: &Value) -> BTreeSet<String> {
    let choices = ["oneOf", "anyOf"].iter().filter_map(|name| schema[name].as_array()).flatten();
    let mut paths: BTreeSet<String> = choices.flat_map(field_paths).collect();
    for (name, inner) in schema["properties"].as_object().into_iter().flatten() {
        let inner = field_paths(inner);
        paths.extend(inner.is_empty().then(|| name.clone()));
        paths.extend(inner.iter().map(|path| format!("{name}.{path}")));
    }
    paths
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn routes_has_every_route_setting_that_is_not_left_out_on_purpose() {
    /// The settings that have no field of their own name. A table stands for all that it has.
    const WITHOUT_FIELD: &[&[&str]] = &[
        // Parts of the texts `match`, `scope` and `fingerprint`.
        &["match.host", "match.methods", "match.path"],
        &["scope.auth", "scope.cookie", "scope.header"],
        &["fingerprint.accounts", "fingerprint.headers", "fingerprint.ignore", "fingerprint.mode"],
        &["overlap.match", "overlap.scope", "overlap.fingerprint"],
        // In `statuses`.
        &["settle.release", "settle.store", "settle.unknown"],
        // The request of a probe may hold credentials. Its conditions mean nothing without it.
        &["probe.headers", "probe.method", "probe.path", "probe.completed", "probe.never_happened"],
        // The texts and headers of errors.
        &["contract.refusals", "problem_form.template"],
        // Only read when the policy is loaded.
        &["contract.preset", "stable_scope"],
    ];
    let (upstream, store) = (Upstream::start().await, Store::start(StoreKind::Embedded));
    let gateway = Gateway::start(&store, policy(&upstream)).await;
    let schemas = &Document::of(&gateway).await.whole["components"]["schemas"];
    let shown = field_paths(&schemas["Routes"]["properties"]["routes"]["items"]);
    let policy: Value = serde_json::from_str(&read_file("policies/schema.json")).expect("JSON");
    let mut missing = field_paths(&policy["properties"]["route"]["items"]);
    missing.retain(|path| !shown.contains(path) && !shown.contains(&format!("settings.{path}")));
    for name in WITHOUT_FIELD.concat() {
        let before = missing.len();
        missing.retain(|path| path != name && !path.starts_with(&format!("{name}.")));
        assert!(missing.len() < before, "`{name}` has a field, or is no setting");
    }
    assert!(missing.is_empty(), "add to gateway/server/src/admin/routes.rs: {missing:?}");
}
