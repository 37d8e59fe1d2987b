//! Which error responses of real proxies and frameworks release a key. The responses are byte for
//! byte as these programs sent them.

use oncegate_test_support::gateway::Launch;
use oncegate_test_support::nginx::Nginx;
use oncegate_test_support::policy::{OPERATION, PAYMENTS};
use oncegate_test_support::upstream::End;
use oncegate_test_support::world::{KEY, payment};
use oncegate_test_support::{Gateway, Policy, Reply, Route, Store, StoreKind, Upstream, World};

/// Envoy 1.40: the service had read the request and closed the connection.
const ENVOY_RESET: &str = "HTTP/1.1 503 Service Unavailable\r\ncontent-length: 95\r\ncontent-type: text/plain\r\ndate: Fri, 18 Dec 2026 23:00:23 GMT\r\nserver: envoy\r\n\r\nupstream connect error or disconnect/reset before headers. reset reason: connection termination";

/// Envoy 1.40: the service's port was closed.
const ENVOY_REFUSED: &str = "HTTP/1.1 503 Service Unavailable\r\ncontent-length: 98\r\ncontent-type: text/plain\r\ndate: Fri, 18 Dec 2026 23:00:23 GMT\r\nserver: envoy\r\n\r\nupstream connect error or disconnect/reset before headers. reset reason: remote connection failure";

/// Envoy 1.40: the cluster's connection limit was reached.
const ENVOY_OVERFLOW: &str = "HTTP/1.1 503 Service Unavailable\r\nx-envoy-overloaded: true\r\ncontent-length: 81\r\ncontent-type: text/plain\r\ndate: Fri, 18 Dec 2026 23:00:23 GMT\r\nserver: envoy\r\nconnection: close\r\n\r\nupstream connect error or disconnect/reset before headers. reset reason: overflow";

/// Envoy 1.40: the cluster has no endpoint.
const ENVOY_NO_ENDPOINT: &str = "HTTP/1.1 503 Service Unavailable\r\ncontent-length: 19\r\ncontent-type: text/plain\r\ndate: Fri, 18 Dec 2026 23:00:23 GMT\r\nserver: envoy\r\nconnection: close\r\n\r\nno healthy upstream";

/// Envoy 1.40: the service itself is busy.
const ENVOY_BUSY: &str = "HTTP/1.1 503 Service Unavailable\r\ncontent-type: application/json\r\ncontent-length: 15\r\nx-envoy-upstream-service-time: 14\r\ndate: Fri, 18 Dec 2026 23:00:23 GMT\r\nserver: envoy\r\n\r\n{\"busy\": true}\n";

/// Envoy 1.40 after a retry of its own.
const ENVOY_RETRIED: &str = "HTTP/1.1 503 Service Unavailable\r\ncontent-length: 118\r\ncontent-type: text/plain\r\ndate: Fri, 18 Dec 2026 23:00:24 GMT\r\nserver: envoy\r\n\r\nupstream connect error or disconnect/reset before headers. retried and the latest reset reason: connection termination";

/// Varnish 7.1: the service had read the request and closed the connection.
const VARNISH: &str = "HTTP/1.1 503 Backend fetch failed\r\nDate: Fri, 18 Dec 2026 23:01:46 GMT\r\nServer: Varnish\r\nContent-Type: text/html; charset=utf-8\r\nRetry-After: 5\r\nX-Varnish: 2\r\nAge: 0\r\nVia: 1.1 varnish (Varnish/7.1)\r\nContent-Length: 278\r\nConnection: keep-alive\r\n\r\n<!DOCTYPE html>\n<html>\n  <head>\n    <title>503 Backend fetch failed</title>\n  </head>\n  <body>\n    <h1>Error 503 Backend fetch failed</h1>\n    <p>Backend fetch failed</p>\n    <h3>Guru Meditation:</h3>\n    <p>XID: 3</p>\n    <hr>\n    <p>Varnish cache server</p>\n  </body>\n</html>\n";

/// Apache 2.4: the FastCGI application had read the request and died.
const APACHE: &str = "HTTP/1.1 503 Service Unavailable\r\nDate: Fri, 18 Dec 2026 23:00:58 GMT\r\nServer: Apache/2.4.72 (Debian)\r\nContent-Length: 339\r\nConnection: close\r\nContent-Type: text/html; charset=iso-8859-1\r\n\r\n<!DOCTYPE HTML PUBLIC \"-//W3C//DTD HTML 4.01//EN\" \"http://www.w3.org/TR/html4/strict.dtd\">\n<html><head>\n<title>503 Service Unavailable</title>\n</head><body>\n<h1>Service Unavailable</h1>\n<p>The server is temporarily unable to service your\nrequest due to maintenance downtime or capacity\nproblems. Please try again later.</p>\n</body></html>\n";

/// HAProxy 2.6: the service's port was closed.
const HAPROXY_REFUSED: &str = "HTTP/1.1 503 Service Unavailable\r\ncontent-length: 107\r\ncache-control: no-cache\r\ncontent-type: text/html\r\n\r\n<html><body><h1>503 Service Unavailable</h1>\nNo server is available to handle this request.\n</body></html>\n";

/// nginx 1.22. The response does not show whether nginx reached the service.
const NGINX: &str = "HTTP/1.1 502 Bad Gateway\r\nServer: nginx/1.22.1\r\nDate: Fri, 18 Dec 2026 23:01:04 GMT\r\nContent-Type: text/html\r\nContent-Length: 157\r\nConnection: keep-alive\r\n\r\n<html>\r\n<head><title>502 Bad Gateway</title></head>\r\n<body>\r\n<center><h1>502 Bad Gateway</h1></center>\r\n<hr><center>nginx/1.22.1</center>\r\n</body>\r\n</html>\r\n";

/// Sends a payment that gets this response, and retries it with a healthy upstream. Returns both
/// outcomes.
async fn outcomes(world: &World, key: &str, response: &str) -> (String, String) {
    world.upstream.next(Reply::raw(response));
    let first = world.pay(key).await;
    assert_eq!(first.status.to_string(), response[9..12], "the client sees what came: {first:?}");
    let again = world.pay(key).await;
    let outcome = |response: &oncegate_test_support::Response| {
        response.outcome().unwrap_or("none").to_owned()
    };
    (outcome(&first), outcome(&again))
}

/// Also on a route that lists 503 under `release`.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_503_releases_the_key_unless_the_proxy_had_sent_the_request() {
    for settle in
        ["{ require_evidence = false }", "{ release = [404, 429, 503], unknown = [\"5xx\"] }"]
    {
        let policy = |upstream: &Upstream| Policy::payments_with(upstream, "settle", settle);
        let world = World::start(StoreKind::Embedded, policy).await;
        for (name, response) in [
            ("broke-off", ENVOY_RESET),
            ("retried", ENVOY_RETRIED),
            ("varnish", VARNISH),
            ("apache", APACHE),
        ] {
            let found = outcomes(&world, name, response).await;
            assert_eq!(found, ("unknown".into(), "unknown".into()), "{name} with {settle}");
        }
        for (name, response) in [
            ("refused", ENVOY_REFUSED),
            ("overflow", ENVOY_OVERFLOW),
            ("nobody", ENVOY_NO_ENDPOINT),
            ("busy", ENVOY_BUSY),
            ("haproxy", HAPROXY_REFUSED),
        ] {
            let found = outcomes(&world, name, response).await;
            assert_eq!(found, ("released".into(), "fresh".into()), "{name} with {settle}");
        }
        assert_eq!(world.upstream.runs(), 4 + 2 * 5);
    }
}

/// The status does not matter. nginx can prove it with `Idempotency-Status`; without that header
/// its 502 leaves the key unknown.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_proxy_that_proves_that_nothing_was_sent_releases_the_key() {
    let world = World::payments(StoreKind::Embedded).await;
    let marked = NGINX.replace("\r\nServer", "\r\nIdempotency-Status: released\r\nServer");
    let status =
        NGINX.replace("\r\nServer", "\r\nProxy-Status: a; error=connection_refused\r\nServer");
    let cloudflare =
        "HTTP/1.1 521 <none>\r\nServer: cloudflare\r\nContent-Length: 15\r\n\r\nerror code: 521";
    for (name, response) in [("nginx", marked.as_str()), ("status", &status), ("521", cloudflare)] {
        let found = outcomes(&world, name, response).await;
        assert_eq!(found, ("released".into(), "fresh".into()), "{name}");
    }
    let found = outcomes(&world, "silent", NGINX).await;
    assert_eq!(found, ("unknown".into(), "unknown".into()));
}

fn response(status: u16, lines: &str, body: &str) -> String {
    format!("HTTP/1.1 {status} -\r\n{lines}Content-Length: {}\r\n\r\n{body}", body.len())
}

const GO_TIMEOUT: &str =
    "<html><head><title>Timeout</title></head><body><h1>Timeout</h1></body></html>";

const SPRING_BOOT: &str = r#"{"timestamp":"2026-01-05T10:00:00.000+00:00","status":503,"error":"Service Unavailable","path":"/v1/payments"}"#;

const RETRY_AFTER: &str = "Retry-After: 1\r\n";

/// Asserts for each response whether it releases the key or leaves it unknown, on a route with this
/// `settle`.
async fn assert_released(settle: &str, responses: &[(&str, bool)]) {
    let policy = |upstream: &Upstream| Policy::payments_with(upstream, "settle", settle);
    let world = World::start(StoreKind::Embedded, policy).await;
    for (number, (response, is_freed)) in responses.iter().enumerate() {
        let before = world.upstream.runs();
        let (first, again) = outcomes(&world, &format!("key-{number}"), response).await;
        let expected = if *is_freed { ("released", "fresh", 2) } else { ("unknown", "unknown", 1) };
        let found = (first.as_str(), again.as_str(), world.upstream.runs() - before);
        assert_eq!(found, expected, "{response} with {settle}");
    }
}

/// The application goes on working after it has sent these pages. This holds also where the route
/// releases 503.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_known_timeout_page_leaves_the_key_unknown() {
    let google = "Server: Google Frontend\r\nContent-Type: text/plain\r\n";
    let akka = "The server was not able to produce a timely response to your request.";
    let spring = r#"{"exception":"org.springframework.web.context.request.async.AsyncRequestTimeoutException"}"#;
    for (settle, is_written) in
        [("{}", false), ("{ require_evidence = false }", false), ("{ release = [503] }", true)]
    {
        let responses: [(&str, bool); 11] = [
            (&response(503, "", GO_TIMEOUT), false),
            // Apache marks each 503, but only its own page is believed.
            (&response(503, "Idempotency-Status: released\r\n", GO_TIMEOUT), false),
            (&APACHE.replace("\r\nServer", "\r\nIdempotency-Status: released\r\nServer"), true),
            (&response(503, RETRY_AFTER, GO_TIMEOUT), false),
            (&response(503, "", akka), false),
            (&response(503, "", spring), false),
            (&response(503, "", "<pre>ServiceUnavailableError: Response timeout<br>"), false),
            (&response(503, google, "Service Unavailable"), false),
            (&response(503, &format!("{google}{RETRY_AFTER}"), "Service Unavailable"), true),
            // An application that refuses a request sends the same page.
            (&response(503, "", SPRING_BOOT), is_written),
            (&response(503, RETRY_AFTER, SPRING_BOOT), true),
        ];
        assert_released(settle, &responses).await;
    }
}

/// Then a timeout page that the gateway does not recognise also leaves the key unknown.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_route_can_require_evidence_before_a_503_or_408_frees_the_key() {
    let (busy, empty) = (response(503, "", "busy"), response(408, "", ""));
    assert_released("{ require_evidence = false }", &[(&busy, true), (&empty, true)]).await;
    assert_released(
        "{ require_evidence = true, release = [503] }",
        &[(&busy, true), (&empty, false)],
    )
    .await;
    let responses: [(&str, bool); 12] = [
        (&busy, false),
        (&empty, false),
        (ENVOY_BUSY, false),
        (VARNISH, false),
        (&response(503, "Retry-After:\r\n", "busy"), false),
        (&response(503, "", r#"{"charged":true,"mail":"no healthy upstream"}"#), false),
        (&response(503, RETRY_AFTER, "busy"), true),
        (&response(408, "Idempotency-Status: released\r\n", ""), true),
        (&response(429, "", "slow down"), true),
        (ENVOY_REFUSED, true),
        (ENVOY_NO_ENDPOINT, true),
        (HAPROXY_REFUSED, true),
    ];
    assert_released("{ require_evidence = true }", &responses).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_503_or_408_needs_evidence_unless_the_route_says_no() {
    let (busy, later) = (response(503, "", "busy"), response(503, RETRY_AFTER, "busy"));
    for (settle, bare) in [
        (None, "unknown"),
        (Some("{ release = [404] }"), "unknown"),
        (Some("{ require_evidence = false }"), "released"),
    ] {
        let policy = |upstream: &Upstream| match settle {
            Some(settle) => Policy::payments_with(upstream, "settle", settle),
            None => Policy::payments(upstream),
        };
        let world = World::start(StoreKind::Embedded, policy).await;
        assert_eq!(outcomes(&world, "busy", &busy).await.0, bare, "{settle:?}");
        assert_eq!(outcomes(&world, "empty", &response(408, "", "")).await.0, bare, "{settle:?}");
        assert_eq!(outcomes(&world, "later", &later).await.0, "released", "{settle:?}");
    }
}

/// A response to the last attempt proves nothing about an earlier attempt.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_response_after_a_retry_of_the_proxy_releases_no_key() {
    for (tries, is_freed) in [(1, true), (2, false)] {
        let count = format!("x-envoy-attempt-count: {tries}\r\n");
        let responses: [(&str, bool); 5] = [
            (&response(503, &count, "no healthy upstream"), is_freed),
            (&response(429, &count, "slow down"), is_freed),
            (&response(307, &count, ""), is_freed),
            (&response(502, &format!("{count}Idempotency-Status: released\r\n"), ""), is_freed),
            // Another gateway has the key, and guards all attempts.
            (&response(409, &format!("{count}Idempotency-Status: in-progress\r\n"), ""), true),
        ];
        assert_released("{}", &responses).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_debug_log_names_the_proof_that_freed_a_key() {
    let (upstream, store) = (Upstream::start().await, Store::start(StoreKind::Embedded));
    let launch = Launch::new(
        &store,
        Policy::payments_with(&upstream, "settle", "{ require_evidence = false }"),
    );
    let gateway = launch.env("RUST_LOG", "oncegate=debug").start().await;
    for (response, proof) in [
        (ENVOY_REFUSED, "proxy-answer"),
        (&response(429, "", ""), "default-status"),
        (&response(503, "", ""), "bare-status"),
    ] {
        upstream.next(Reply::raw(response));
        assert_eq!(gateway.send(payment(KEY)).await.outcome(), Some("released"));
        gateway.until_logged(proof).await;
    }
}

/// The nginx configuration from the manual, arranged for the harness.
fn nginx_config_from_manual(upstream: &Upstream, directory: &std::path::Path) -> String {
    const MANUAL: &str = include_str!("../../../docs/guide/coming-from.md");
    let (_, lines) = MANUAL.split_once("# in `http`\n").expect("lines for nginx");
    let (lines, _) = lines.split_once("```").expect("their end");
    let (map, header) = lines.split_once("# in the `server`").expect("two places");
    let (_, header) = header.split_once('\n').expect("a line");
    // The second `server` block is unused. The harness appends the closing brace.
    format!(
        "location / {{ proxy_pass {}; proxy_http_version 1.1; {header} }}\n}}\n{map}\nserver {{ listen unix:{}/socket;",
        upstream.url(),
        directory.display()
    )
}

/// A service that is down releases the key. A service that closes the connection does not.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nginx_with_the_manuals_configuration_reports_whether_it_sent_the_request() {
    let directory = tempfile::tempdir().expect("a directory");
    let mut service = Upstream::shut();
    let nginx = Nginx::start("", &nginx_config_from_manual(&service, directory.path())).await;
    let policy = Policy::new()
        .upstream("payments", &[&format!("http://{}", nginx.address())])
        .plugin("client-key", "builtin:header-key", "{}")
        .route(Route::guarded(OPERATION, PAYMENTS));
    let store = Store::start(StoreKind::Embedded);
    let gateway = Gateway::start(&store, policy).await;
    let down = gateway.send(payment(KEY)).await;
    assert_eq!((down.status, down.outcome()), (502, Some("released")), "{down:?}");
    service.open();
    gateway.send(payment(KEY)).await.is_fresh(201);
    service.next(Reply::nothing(End::Close));
    gateway.send(payment("\"cut\"")).await.is_ambiguous_failure();
    service.next(Reply::status(502));
    gateway.send(payment("\"own\"")).await.is_ambiguous_failure();
    assert_eq!(service.runs(), 3);
}
