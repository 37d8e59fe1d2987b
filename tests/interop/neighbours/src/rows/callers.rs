//! Clients whose retry differs from the first attempt, and servers with unusual responses.

use std::collections::HashMap;
use std::fs;
use std::process::Stdio;

use oncegate_test_support::score::Score;
use oncegate_test_support::upstream::Execution;
use oncegate_test_support::{Policy, Reply, Route, Upstream};
use parking_lot::Mutex;
use tokio::process::Command;

use crate::curl::{Curl, succeeded};
use crate::guard::{Guard, PAYMENTS, base, base_with};
use crate::programs::{APOLLO, CURL, GZIP, NGINX_PROXY, UVICORN};
use crate::row::{Case, Row};

pub(super) const ROWS: [Row; 9] = [
    Row {
        id: "E08",
        situation: "credentials that are signed anew for each attempt are the scope",
        cases: &[Case::quick(&[&CURL], |_| Box::pin(signed_anew()))],
    },
    Row {
        id: "E09",
        situation: "a mutation sent by its hash is executed and fails, and the client sends its text",
        cases: &[Case::full(&[&APOLLO], |_| Box::pin(hash_then_text()))],
    },
    Row {
        id: "E11",
        situation: "a write has another spelling of a guarded path",
        cases: &[Case::quick(&[&CURL], |_| Box::pin(another_spelling()))],
    },
    Row {
        id: "E25",
        situation: "the service sends the client to another address for the same request",
        cases: &[
            Case::full(&[&UVICORN, &CURL], |_| Box::pin(final_slash())),
            Case::quick(&[&NGINX_PROXY, &CURL], |_| Box::pin(to_https())),
        ],
    },
    Row {
        id: "E26",
        situation: "a client signs in for its connection, as with NTLM, and a stranger comes next",
        cases: &[Case::quick(&[&CURL], |_| Box::pin(signed_in_connection()))],
    },
    Row {
        id: "E27",
        situation: "a GraphQL client reads by the hash of a persisted query",
        cases: &[Case::quick(&[&CURL], |_| Box::pin(persisted_read()))],
    },
    Row {
        id: "E28",
        situation: "a retry differs in a member that the derived key ignores",
        cases: &[Case::quick(&[&CURL], |_| Box::pin(ignored_member()))],
    },
    Row {
        id: "E30",
        situation: "the service answers with unusual header lines",
        cases: &[Case::quick(&[&CURL], |_| Box::pin(unusual_headers()))],
    },
    Row {
        id: "E31",
        situation: "the body is compressed anew for each attempt",
        cases: &[Case::quick(&[&GZIP, &CURL], |_| Box::pin(compressed_anew()))],
    },
];

async fn signed_anew() -> Score {
    // A request with a new signature gets the response only if its key is random.
    const AWS_KEY: &str = "8e03978e-40d5-43e8-bc93-6894a57f9324";
    const OAUTH_KEY: &str = "3b1f6c52-9a7d-4e08-b5c4-d20e71a9f863";
    let service = Upstream::start().await;
    let scope = [("scope", "{ header = \"Authorization\" }")];
    let guard = Guard::start(base_with(&service.url(), "", &scope)).await;
    let url = format!("{}{PAYMENTS}", guard.gateway.url());
    let aws = |time: &str| {
        Curl::to(
            &url,
            &["--aws-sigv4", "aws:amz:eu-west-1:execute-api", "--user", "AKIDEXAMPLE:secret"],
        )
        .header(&format!("X-Amz-Date: {time}"))
        .header(&format!("Idempotency-Key: {AWS_KEY}"))
        .json("{}")
    };
    let oauth = |nonce: u32| {
        let credentials = format!(
            "Authorization: OAuth oauth_consumer_key=\"shop\", oauth_token=\"t\", \
             oauth_signature_method=\"HMAC-SHA256\", oauth_timestamp=\"{nonce}\", \
             oauth_nonce=\"{nonce}\", oauth_signature=\"{nonce}\""
        );
        Curl::to(&url, &[])
            .header(&credentials)
            .header(&format!("Idempotency-Key: {OAUTH_KEY}"))
            .json("{}")
    };
    let attempts = [
        aws("20260101T000000Z").send().await,
        aws("20260101T000007Z").send().await,
        oauth(1).send().await,
        oauth(2).send().await,
    ];
    let told: Vec<_> =
        attempts.iter().map(|response| (response.status, response.outcome())).collect();
    Score::of("the payment signed for AWS", 1, service.runs_of(AWS_KEY))
        .and("the payment signed by OAuth 1", 1, service.runs_of(OAUTH_KEY))
        .sees(attempts.iter().all(succeeded), format!("the clients saw {told:?}"))
}

/// The unguarded catch-all route has the same upstream, so the guarded route takes the request.
async fn another_spelling() -> Score {
    let service = Upstream::start().await;
    let guard = Guard::start(base(&service.url())).await;
    let other = guard.post("/v1/payments/", "spelled").header("X-Api-Key: customer");
    other.send().await;
    let retry = other.send().await;
    Score::of("the payment", 1, service.runs_of("spelled"))
        .sees(retry.outcome() == Some("replayed"), format!("the retry got {retry:?}"))
}

/// As `serve --upstream` does: everything is guarded for those who send a key.
fn everything(endpoint: &str) -> Policy {
    let rest = Route::guarded("everything", "/{*rest}").set("missing_key", "\"forward\"");
    Policy::new()
        .upstream("payments", &[endpoint])
        .plugin("client-key", "builtin:header-key", "{ header = \"Idempotency-Key\" }")
        .route(rest)
}

/// FastAPI sends clients from `/orders` to `/orders/`; curl follows with the same key.
async fn final_slash() -> Score {
    let server = UVICORN.start().await.expect("uvicorn starts");
    let guard = Guard::start(everything(&server.url())).await;
    let order = guard.post("/orders", "order").with(&["--location"]);
    let responses = [order.insist(1).await, order.insist(1).await];
    let ran = String::from_utf8_lossy(&server.file("runs")).lines().count();
    Score::of("the order", 1, ran)
        .sees(responses[0].succeeded(), &responses[0])
        .sees(responses[1].succeeded(), &responses[1])
}

/// nginx sends everybody to https, as ASP.NET does. What follows comes through a proxy with TLS.
async fn to_https() -> Score {
    let service = Upstream::start().await;
    let port = service.address().port().to_string();
    let rules = "if ($http_x_forwarded_proto != https) { return 307 https://$host$request_uri; }";
    let texts = [("service", port.as_str()), ("host", "~."), ("rules", rules)];
    let proxy = NGINX_PROXY.start_with(&texts).await.expect("nginx starts");
    let trusting = "[listener]\naddress = \"127.0.0.1:0\"\ntrusted_proxies = [\"127.0.0.0/8\"]\n";
    let guard = Guard::start(base(&proxy.url()).section(trusting)).await;
    let clear = guard.payment("https");
    let redirected = clear.send().await;
    let secure = clear.clone().header("X-Forwarded-Proto: https").insist(1).await;
    let again = clear.send().await;
    Score::of("the payment", 1, service.runs())
        .sees(redirected.status == 307, format!("the first answer is {}", redirected.status))
        .sees(secure.succeeded(), &secure)
        .sees(matches!(again.status, 201 | 307), format!("a late retry got {}", again.status))
}

/// A service that takes all requests of a connection for those of the user who signed in on it.
fn by_connection() -> impl Fn(&Execution) -> Reply {
    let users = Mutex::new(HashMap::new());
    move |run| {
        let mut users = users.lock();
        if let Some(user) = run.headers.one("Authorization") {
            users.insert(run.connection, user.to_owned());
        }
        match users.get(&run.connection) {
            Some(user) => Reply::status(200).body(user),
            None => Reply::status(401).header("WWW-Authenticate", "NTLM"),
        }
    }
}

async fn signed_in_connection() -> Score {
    let service = Upstream::start().await;
    service.always(by_connection());
    let guard = Guard::start(base(&service.url())).await;
    let mut served = 0;
    for path in ["/balance", PAYMENTS] {
        let url = format!("{}{path}", guard.gateway.url());
        let user = Curl::to(&url, &[]).header("Authorization: NTLM alice");
        let user = match path {
            PAYMENTS => user.header("X-Api-Key: alice").header("Idempotency-Key: 1").json("{}"),
            _ => user,
        };
        user.send().await;
        let stranger = Curl::to(&format!("{}/balance", guard.gateway.url()), &[]).send().await;
        served += usize::from(stranger.status != 401);
    }
    Score::of("the question of a stranger", 0, served)
}

const GRAPHQL: &str = "/graphql";

fn graphql(endpoint: &str) -> Policy {
    let route = Route::guarded("graphql", GRAPHQL).set("key", "[\"mutation\"]");
    Policy::new()
        .upstream("payments", &[endpoint])
        .plugin("mutation", "builtin:graphql", "{}")
        .route(route.set("missing_key", "\"forward\"").scope_header("X-Api-Key"))
}

/// Apollo Client takes a 500 for a server that does not know persisted queries.
async fn hash_then_text() -> Score {
    let service = Upstream::start().await;
    service.next(Reply::status(500).json("{\"errors\":[{\"message\":\"late\"}]}"));
    service.always(|_| {
        Reply::status(200).json("{\"data\":{\"pay\":{\"id\":\"2\",\"__typename\":\"Payment\"}}}")
    });
    let guard = Guard::start(graphql(&service.url())).await;
    let page = APOLLO.run(&[("url", &format!("{}{GRAPHQL}", guard.gateway.url()))]);
    let told = page.expect("the page pays");
    Score::of("the mutation", 1, service.runs()).sees(!told.is_empty(), "the page was told nothing")
}

async fn persisted_read() -> Score {
    let service = Upstream::start().await;
    let guard = Guard::start(graphql(&service.url())).await;
    let hash = "ecf4edb46db40b5132295c0291d62fb65d6759a9eedfa4d5d612dd5ec54a6b38";
    let by_hash = format!(
        "{{\"operationName\":\"Balance\",\"variables\":{{}},\
         \"extensions\":{{\"persistedQuery\":{{\"version\":1,\"sha256Hash\":\"{hash}\"}}}}}}"
    );
    let by_id = "{\"documentId\":\"balance-1\",\"variables\":{}}";
    let mut score = Score::default();
    for (name, body) in [("the read by its hash", by_hash.as_str()), ("the read by its id", by_id)]
    {
        let before = service.runs();
        let url = format!("{}{GRAPHQL}", guard.gateway.url());
        let read = Curl::to(&url, &[]).header("X-Api-Key: customer").json(body);
        let responses = [read.send().await, read.send().await];
        score = score
            .and(name, 2, service.runs() - before)
            .sees(responses[0].text() != responses[1].text(), format!("{name} got an old answer"));
    }
    score
}

async fn ignored_member() -> Score {
    let service = Upstream::start().await;
    let config = "{ parts = [\"path\", \"body-json\"], ignore = [\"/createdAt\"] }";
    let route = Route::guarded("create-order", "/orders").set("key", "[\"order\"]");
    let policy = Policy::new()
        .upstream("payments", &[&service.url()])
        .plugin("order", "builtin:fingerprint", config)
        .route(route);
    let guard = Guard::start(policy).await;
    let order = |time: &str| {
        let body = format!("{{\"cart\":7,\"createdAt\":{time:?}}}");
        Curl::to(&format!("{}/orders", guard.gateway.url()), &[]).json(&body)
    };
    let responses = [order("12:00:00").insist(1).await, order("12:00:05").insist(1).await];
    Score::of("the order", 1, service.runs()).sees(responses[1].succeeded(), &responses[1])
}

async fn unusual_headers() -> Score {
    let service = Upstream::start().await;
    let guard = Guard::start(base(&service.url())).await;
    let many: String = (0..100).map(|number| format!("X-Line-{number}: v\r\n")).collect();
    let kinds =
        [("hundred", many.as_str()), ("blank", "X-A : b\r\n"), ("folded", "X-A: b\r\n c\r\n")];
    let mut score = Score::default();
    for (key, lines) in kinds {
        let response = format!("HTTP/1.1 201 Created\r\n{lines}Content-Length: 2\r\n\r\n{{}}");
        service.next(Reply::raw(response));
        let responses = guard.payment(key).insist(2).await;
        score = score
            .and(key, 1, service.runs_of(key))
            .sees(responses.succeeded(), format!("{key}: {responses}"));
    }
    score
}

/// gzip stores the file's modification time in its header.
async fn compressed_anew() -> Score {
    let service = Upstream::start().await;
    let json = [("fingerprint", "{ mode = \"json\" }")];
    let guard = Guard::start(base_with(&service.url(), "", &json)).await;
    let directory = tempfile::tempdir().expect("a temporary directory can be made");
    let file = directory.path().join("payment.json");
    let mut responses = Vec::new();
    let mut bodies = Vec::new();
    for time in ["2026-01-01", "2026-01-02"] {
        fs::write(&file, "{\"amount\":1250}").expect("it can be written");
        let script = "touch --date \"$1\" \"$2\" && exec gzip --force --keep \"$2\"";
        let mut gzip = Command::new("sh");
        gzip.args(["-c", script, "gzip", time]).arg(&file).stdin(Stdio::null());
        assert!(gzip.status().await.is_ok_and(|status| status.success()), "gzip compresses");
        let compressed = file.with_extension("json.gz");
        bodies.push(fs::read(&compressed).expect("a compressed file"));
        let payment = Curl::to(&format!("{}{PAYMENTS}", guard.gateway.url()), &[])
            .with(&["--data-binary", &format!("@{}", compressed.display())])
            .header("Content-Type: application/json")
            .header("Content-Encoding: gzip")
            .header("X-Api-Key: customer")
            .header("Idempotency-Key: compressed");
        responses.push(payment.insist(1).await);
    }
    assert!(bodies[0] != bodies[1], "gzip wrote the same twice");
    Score::of("the payment", 1, service.runs())
        .sees(responses.iter().all(|responses| responses.succeeded()), &responses[1])
}
