//! The admin listener: what it shows, and to whom.

use std::process::Command;

use oncegate_test_support::gateway::{Launch, binary};
use oncegate_test_support::operator::{keys, run};
use oncegate_test_support::{Connection, Policy, Request, Store, StoreKind, Upstream};

use crate::common::ADMIN_TOKEN;

#[tokio::test]
async fn health_metrics_and_status_are_read_only_and_open_on_loopback() {
    let upstream = Upstream::start().await;
    let store = Store::start(StoreKind::Embedded);
    let gateway = Launch::new(&store, Policy::payments(&upstream)).start().await;
    for path in ["/healthz", "/readyz", "/metrics", "/status"] {
        assert_eq!(gateway.admin_as_stranger(&Request::get(path)).await.status, 200, "{path}");
        let mut connection = Connection::to(gateway.admin_address()).await;
        let posted = connection.exchange(&Request::post(path).json("{}")).await;
        assert_eq!(posted.status, 405, "{path}: {posted:?}");
    }
    assert_eq!(gateway.ask("/nothing").await.status, 404);
    let status = gateway.status().await;
    assert_eq!(status["generation"], 1);
    assert_eq!(status["routes"][0]["operation"], "create-payment");
}

#[tokio::test]
async fn without_a_configured_token_only_the_gateways_user_reaches_records_and_controls() {
    let upstream = Upstream::start().await;
    let store = Store::start(StoreKind::Embedded);
    let gateway = Launch::new(&store, Policy::payments(&upstream)).start().await;
    let file = gateway.token_file().await.expect("a file").to_owned();
    let token = gateway.generated_token().await.expect("a token");

    let refused = gateway.admin_as_stranger(&Request::get("/keys")).await;
    assert_eq!(refused.status, 401);
    assert!(refused.text().contains(&file.display().to_string()), "{refused:?}");

    let document = gateway.ask("/openapi.json").await;
    let document: serde_json::Value = serde_json::from_slice(&document.body).expect("JSON");
    let mut open = Vec::new();
    for (path, calls) in document["paths"].as_object().expect("paths") {
        // It waits for a drain.
        if path == "/drained" {
            continue;
        }
        let method = if calls["get"].is_null() { "POST" } else { "GET" };
        let request = Request::new(method, &path.replace("{identity}", &"0".repeat(64)));
        if ![401, 429].contains(&gateway.admin_as_stranger(&request).await.status) {
            open.push(path.as_str());
        }
    }
    open.sort_unstable();
    let expected = "/fleet /healthz /key-history /metrics /openapi.json /readyz /readyz/local /routes \
                    /status /token-file";
    assert_eq!(open.join(" "), expected);

    // A command finds the token with any home directory, and although its environment has another one.
    let mut list = Command::new(binary());
    list.args(["keys", "list", "--admin", &gateway.admin_address().to_string()]);
    let listed = run(list.env_clear().env("ONCEGATE_ADMIN__TOKEN", ADMIN_TOKEN));
    assert_eq!(listed.code, Some(0), "{listed:?}");

    assert!(!(gateway.log() + &gateway.printed()).contains(&token));
    assert!(gateway.terminate().await.success());
    assert!(!file.exists());
}

#[tokio::test]
async fn without_a_writable_home_the_token_is_in_shared_memory() {
    let upstream = Upstream::start().await;
    let store = Store::start(StoreKind::Embedded);
    let launch = Launch::new(&store, Policy::payments(&upstream));
    let gateway = launch.env("XDG_STATE_HOME", "/dev/null").start().await;
    assert!(gateway.token_file().await.expect("a file").starts_with("/dev/shm"));
    assert_eq!(keys(&gateway, "list", &[]).code, Some(0));
    assert!(gateway.terminate().await.success());
}

#[tokio::test]
async fn a_configured_token_is_required_for_all_but_health_checks() {
    let upstream = Upstream::start().await;
    let store = Store::start(StoreKind::Embedded);
    let gateway = Launch::new(&store, Policy::payments(&upstream))
        .env("ONCEGATE_ADMIN__TOKEN", ADMIN_TOKEN)
        .start()
        .await;
    let mut connection = Connection::to(gateway.admin_address()).await;
    for shown in [None, Some("Bearer wrong"), Some("Basic b3BlcmF0b3I6"), Some(ADMIN_TOKEN)] {
        for path in ["/status", "/metrics"] {
            let request = match shown {
                Some(value) => Request::get(path).header("Authorization", value),
                None => Request::get(path),
            };
            let response = connection.exchange(&request).await;
            assert_eq!(response.status, 401, "{path} {shown:?}");
            assert_eq!(response.header("www-authenticate"), Some("Bearer"));
        }
    }
    // Health checks need no token.
    for path in ["/healthz", "/readyz"] {
        assert_eq!(connection.exchange(&Request::get(path)).await.status, 200, "{path}");
    }
    let operator = Request::get("/status").header("Authorization", format!("Bearer {ADMIN_TOKEN}"));
    assert_eq!(connection.exchange(&operator).await.status, 200);
    assert!(!gateway.log().contains(ADMIN_TOKEN));

    // Guessing tokens leads to 429. The right token still works.
    let mut wrong = 8;
    while connection.exchange(&Request::get("/keys")).await.status == 401 {
        wrong += 1;
        assert!(wrong < 1000, "never too many");
    }
    let refused = connection.exchange(&Request::get("/keys")).await;
    refused.has_code(429, "too-many-wrong-tokens");
    assert_eq!(refused.retry_after_s(), 1);
    let metrics = connection
        .exchange(
            &Request::get("/metrics").header("Authorization", format!("Bearer {ADMIN_TOKEN}")),
        )
        .await;
    let counted = format!("oncegate_admin_unauthorized_total {}\n", wrong + 2);
    assert!(metrics.text().contains(&counted), "{counted}{}", metrics.text());
}

/// Also with a host name that an attacker has pointed at the gateway (DNS rebinding).
#[tokio::test]
async fn requests_from_web_pages_of_other_origins_are_refused() {
    let upstream = Upstream::start().await;
    let store = Store::start(StoreKind::Embedded);
    let gateway = Launch::new(&store, Policy::payments(&upstream)).start().await;
    let find =
        || Request::post("/keys/find").json("{\"operation\":\"create-payment\",\"key\":\"k\"}");
    let own = format!("http://{}", gateway.admin_address());
    gateway.admin(&find().header("Origin", &own)).await.has_code(404, "no-record");
    for origin in ["https://evil.example", "null", "http://127.0.0.1:1"] {
        gateway.admin(&find().header("Origin", origin)).await.has_code(403, "from-browser");
    }
    let renamed = Request::get("/status").header("Host", "evil.example:9900");
    gateway.admin(&renamed).await.has_code(403, "from-browser");
}

#[tokio::test]
async fn a_public_admin_address_needs_a_token() {
    let upstream = Upstream::start().await;
    let store = Store::start(StoreKind::Embedded);
    let refusal = Launch::new(&store, Policy::payments(&upstream))
        .env("ONCEGATE_ADMIN__ADDRESS", "0.0.0.0:0")
        .refused()
        .await;
    assert_eq!(refusal.code, Some(2));
    assert!(refusal.log.contains("loopback address unless a token is set"), "{}", refusal.log);
}

#[tokio::test]
async fn all_files_of_the_console_are_served_without_a_token() {
    let upstream = Upstream::start().await;
    let store = Store::start(StoreKind::Embedded);
    let launch = Launch::new(&store, Policy::payments(&upstream));
    let gateway = launch.env("ONCEGATE_ADMIN__TOKEN", ADMIN_TOKEN).start().await;
    let mut wanted = vec![String::new()];
    let mut seen = Vec::new();
    while let Some(file) = wanted.pop() {
        let response = gateway.ask(&format!("/{file}")).await;
        assert_eq!(response.status, 200, "{file}");
        let policy = response.header("content-security-policy").expect("a policy");
        assert!(policy.starts_with("default-src 'none'; script-src 'self'"), "{file}: {policy}");
        let text = response.text();
        for start in ["href=\"", "src=\"", "from \"./"] {
            let names = text.split(start).skip(1).filter_map(|rest| rest.split('"').next());
            let files =
                names.filter(|name| name.contains('.') && !seen.contains(&(*name).to_owned()));
            wanted.extend(files.map(str::to_owned));
        }
        seen.push(file);
    }
    assert!(seen.len() > 8, "{seen:?}");
    assert_eq!(gateway.ask("/status").await.status, 401);
}
