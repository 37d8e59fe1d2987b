//! Sends marked secrets (canaries) through every input of a gateway, and checks that none leaks.
//!
//! It searches the log, access log, metrics, traces, audit log, admin API, Redis key names and
//! recorded requests. The store may contain only the canary of the response body.

use std::fmt;
use std::path::Path;

use oncegate_test_support::gateway::Launch;
use oncegate_test_support::operator::{command, keys};
use oncegate_test_support::policy::{OPERATION, PAYMENTS};
use oncegate_test_support::recorder::Recorder;
use oncegate_test_support::upstream::End;
use oncegate_test_support::{Gateway, Policy, Reply, Request, Route, Store, Upstream};
use tempfile::TempDir;

/// The secrets that must not leak.
const CANARIES: &[&str] = &[
    "canary-key-5b1d",
    "canary-credential-77aa",
    "canary-cookie-90cf",
    "canary-request-body-3e21",
    RESPONSE,
    "canary-query-1f6e",
    "canary-secret-0a9b0a9b0a9b0a9b0a9b",
    "canary-probe-secret-61f2",
];

/// The only canary that a record may contain.
const RESPONSE: &str = "canary-answer-body-c4d8";

/// A leaked secret.
#[derive(Debug)]
pub struct Leak {
    canary: &'static str,
    place: String,
    line: String,
}

impl fmt::Display for Leak {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} in {}: {}", self.canary, self.place, self.line)
    }
}

/// What was searched, and what was found there.
#[derive(Default)]
pub struct Search {
    /// Every place, in order.
    pub places: Vec<String>,
    /// Every leaked secret.
    pub found: Vec<Leak>,
}

impl Search {
    /// Searches for all canaries. An empty text is an error of the search itself.
    #[track_caller]
    fn look(&mut self, place: &str, text: &str) {
        self.look_for(CANARIES, place, text);
    }

    #[track_caller]
    fn look_for(&mut self, canaries: &[&'static str], place: &str, text: &str) {
        assert!(!text.trim().is_empty(), "nothing to search in {place}");
        self.places.push(place.to_owned());
        for canary in canaries {
            if let Some(line) = text.lines().find(|line| line.contains(canary)) {
                let line = line.chars().take(400).collect();
                self.found.push(Leak { canary, place: place.to_owned(), line });
            }
        }
    }

    /// Searches every page of the admin API.
    async fn pages(&mut self, gateway: &Gateway) {
        for page in ["/status", "/decisions?limit=1000", "/ledger", "/shadow", "/keys?state=all"] {
            self.look(page, &gateway.ask(page).await.text());
        }
        self.look("/metrics", &gateway.metrics().await.text);
        for (name, said) in [
            ("oncegate keys tail", keys(gateway, "tail", &["--once", "-n", "1000"])),
            ("oncegate status", command(gateway, &["status"], &[])),
            ("oncegate shadow report", command(gateway, &["shadow", "report"], &[])),
        ] {
            self.look(name, &format!("{}{}", said.out, said.err));
        }
    }
}

fn policy(upstream: &Upstream) -> Policy {
    let route = Route::guarded(OPERATION, PAYMENTS)
        .set("key", "[\"client-key\", \"body\"]")
        .scope_header("Authorization")
        .set("probe", "{ path = \"/by-key/{key}\", headers = { Authorization = \"Bearer {secret.probe}\", Idempotency-Key = \"{quoted_key}\" }, pause = \"10ms\", tries = 3, completed = { status = [200], pointer = \"/iban\", equals = \"nobody\" } }");
    let watched = Route::guarded("watched", "/watched")
        .scope_header("Authorization")
        .set("mode", "\"shadow\"");
    Policy::with(upstream)
        .fingerprint("body", &["method", "path", "query", "body"])
        .section("[secrets]\nfingerprint = \"canary-secret-0a9b0a9b0a9b0a9b0a9b\"\nprobe = \"canary-probe-secret-61f2\"\n")
        .section("[recording]\nallow = \"bodies\"\nconfidential = [\"/card\", \"iban\"]\n")
        .route(route)
        .route(watched)
}

fn secret_request(path: &str, key: Option<&str>) -> Request {
    let request = Request::post(&format!("{path}?token=canary-query-1f6e"))
        .header("Authorization", "Bearer canary-credential-77aa")
        .header("Cookie", "session=canary-cookie-90cf")
        .json("{\"card\":\"canary-request-body-3e21\"}");
    match key {
        Some(key) => request.key(key),
        None => request,
    }
}

fn pay(key: &str) -> Request {
    secret_request(PAYMENTS, Some(key))
}

/// Exercises every path through the gateway, especially failures, because those log.
async fn exercise(gateway: &Gateway, upstream: &Upstream) {
    // Reply by request and not by order, because probes arrive in between.
    upstream.always(|run| {
        let key = run.key().filter(|_| run.method == "POST").unwrap_or_default();
        if key.contains("-lost") {
            Reply::nothing(End::Reset)
        } else if key.contains("-garbled") {
            Reply::raw(format!("HTTP/1.1 {RESPONSE}\r\n\r\n"))
        } else if key.contains("-failed") {
            Reply::status(500).body(RESPONSE)
        } else {
            let body = format!("{{\"iban\":\"{RESPONSE}\"}}");
            Reply::status(201).header("Set-Cookie", "session=canary-cookie-90cf").json(&body)
        }
    });
    let key = "\"canary-key-5b1d\"";
    gateway.send(pay(key)).await.is_fresh(201);
    let replay = gateway.send(pay(key)).await;
    assert_eq!(replay.outcome(), Some("replayed"), "{replay:?}");
    gateway.send(pay(key).body("canary-request-body-3e21")).await.is_mismatch();
    gateway.send(secret_request(PAYMENTS, None)).await.is_fresh(201);
    for broken in ["\"canary-key-5b1d", "canary-key-5b1d canary-key-5b1d", "\"canary-key-5b1d-é\""]
    {
        gateway.send(pay(broken)).await.is_invalid_key();
    }
    let lost = "\"canary-key-5b1d-lost\"";
    gateway.send(pay(lost)).await.is_ambiguous_failure();
    gateway.send(pay(lost)).await.is_unknown();
    gateway.send(pay("\"canary-key-5b1d-garbled\"")).await.is_ambiguous_failure();
    gateway.send(pay("\"canary-key-5b1d-failed\"")).await;
    for _ in 0..2 {
        assert_eq!(gateway.send(secret_request("/watched", Some(key))).await.status, 201);
    }
    gateway.send(secret_request("/watched", Some("\"canary-key-5b1d"))).await;
    gateway
        .send(secret_request("/canary-query-1f6e", None))
        .await
        .is_problem(404, "no-route", "never");
}

/// Calls the admin API's pages and operations for keys.
async fn operate(gateway: &Gateway, upstream: &Upstream, search: &mut Search) {
    let asked =
        |run: &oncegate_test_support::upstream::Execution| run.target.starts_with("/by-key/");
    upstream.until("a probe with the key", move |seen| seen.executions.iter().any(asked)).await;
    let find = "{\"operation\":\"create-payment\",\"scope\":\"Bearer canary-credential-77aa\",\"key\":\"canary-key-5b1d-failed\"}";
    let found = gateway.admin(&Request::post("/keys/find").json(find)).await.text();
    assert!(found.contains("ambiguous-status"), "{found}");
    search.look("a search", &found);
    let identity = found.split('"').find(|text| text.len() == 64).expect("an identity");
    search.look("a record", &gateway.ask(&format!("/keys/{identity}")).await.text());
    let response = format!(
        "{{\"outcome\":\"completed\",\"by\":\"ana\",\"answer\":{{\"status\":201,\"headers\":[[\"x-a\",\"{RESPONSE}\"]],\"body\":\"{RESPONSE}\"}}}}"
    );
    let resolved = gateway.resolve(identity, &response).await;
    assert_eq!(resolved.status, 200, "{resolved:?}");
    search.look("a resolution", &resolved.text());
    let forgotten = keys(gateway, "forget", &[identity, "--by", "ana"]);
    assert_eq!(forgotten.code, Some(0), "{forgotten:?}");
    search.look("a record that is forgotten", &forgotten.out);
    for wrong in [
        "{\"operation\":\"create-payment\",\"key\":\"canary-key-5b1d\"}",
        "{\"operation\":\"create-payment\",\"scope\":\"Bearer canary-credential-77aa\",\"key\":\"canary-key-5b1d-none\"}",
    ] {
        let refused = gateway.admin(&Request::post("/keys/find").json(wrong)).await;
        search.look("a search in vain", &refused.text());
    }
}

/// The contents of a Redis. DUMP is avoided: its compression could hide a canary.
fn contents(store: &Store, names: &str) -> String {
    names.lines().map(|name| store.cli(&["GET", name.trim()]) + "\n").collect()
}

async fn start(store: &Store, upstream: &Upstream, collector: &Upstream, audit: &Path) -> Gateway {
    // As verbose as an operator would make it for debugging.
    Launch::new(store, policy(upstream))
        .env("RUST_LOG", "debug")
        .env("ONCEGATE_ADMIN__AUDIT_LOG", &audit.display().to_string())
        .env("ONCEGATE_LISTENER__ACCESS_LOG", "json")
        .env("OTEL_EXPORTER_OTLP_ENDPOINT", &collector.url())
        .env("OTEL_EXPORTER_OTLP_PROTOCOL", "http/json")
        .start()
        .await
}

/// Sends the secrets through a gateway and searches everything that comes out.
pub async fn search() -> Search {
    let mut search = Search::default();
    let (mut upstream, collector) = (Upstream::start().await, Upstream::start().await);
    collector.always(|_| Reply::status(200).json("{}"));
    let mut store = Store::redis();
    let directory = TempDir::new().expect("a directory");
    let audit = directory.path().join("audit.jsonl");
    let mut gateway = start(&store, &upstream, &collector, &audit).await;
    let recording = directory.path().join("requests.jsonl");
    let limits = ["--bodies", "--requests", "100000", "--time", "1h"];
    let recorder = Recorder::start(&gateway, &recording, &limits).await;
    exercise(&gateway, &upstream).await;
    gateway.send(Request::post(&format!("{PAYMENTS}?the=last")).json("{}")).await;
    let recorded = recorder.stop_after("?the=last").await;
    assert!(
        recorded.contains("\"answer\":{\"status\":201"),
        "the answers belong to it: {recorded}"
    );
    search.look("recorded requests", &recorded);
    operate(&gateway, &upstream, &mut search).await;
    upstream.refuse().await;
    let refused = gateway.send(pay("\"canary-key-5b1d-refused\"")).await;
    refused.is_problem(502, "upstream-unreachable", "same-key");
    search.pages(&gateway).await;

    let names = store.cli(&["KEYS", "*"]);
    // A derived key and a client's key, both finished, one that is watched, and two failures.
    assert!(names.lines().count() >= 5, "{names}");
    search.look("the names of Redis keys", &names);
    let kept = contents(&store, &names);
    assert!(kept.contains(RESPONSE), "the search must be able to find: {kept}");
    // Only a digest of the request is stored. The response is stored in full.
    let sent: Vec<&'static str> = CANARIES.iter().copied().filter(|c| *c != RESPONSE).collect();
    search.look_for(&sent, "the records", &kept);

    store.server().kill();
    let refused = gateway.send(pay("\"canary-key-5b1d-late\"")).await;
    refused.is_problem(503, "store-unavailable", "same-key");
    search.pages(&gateway).await;
    // If the last reservation may have reached Redis, the gateway delays its exit to release it.
    store.server().restart();
    gateway.ask_to_stop();
    assert!(gateway.exited().await.success());
    search.look("the log", &gateway.log());
    search.look("the access log", &gateway.printed());
    search.look("the audit log", &std::fs::read_to_string(&audit).expect("it can be read"));
    let spans: Vec<String> = collector
        .executions()
        .iter()
        .map(|batch| String::from_utf8_lossy(&batch.body).into_owned())
        .collect();
    search.look("the spans", &spans.join("\n"));
    search
}
