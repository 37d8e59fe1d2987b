//! A refusal that asks for the same request again is not the operation's response.

use oncegate_test_support::gateway::Launch;
use oncegate_test_support::world::payment;
use oncegate_test_support::{Policy, Reply, StoreKind, World};

const PRICE: &str = r#"{"x402Version":1,"accepts":[{"scheme":"exact"}]}"#;

type Headers<'a> = &'a [(&'a str, &'a str)];

/// Sends a request that gets `refusal`, and then one with the headers `added` in place of `first`.
/// Returns the two outcomes.
async fn outcomes(
    world: &World,
    first: Headers<'_>,
    refusal: Reply,
    added: Headers<'_>,
) -> [String; 2] {
    let key = format!("key-{}", world.upstream.runs());
    world.upstream.next(refusal);
    let mut outcomes = Vec::new();
    for headers in [first, added] {
        let request = headers
            .iter()
            .fold(payment(&key), |request, (name, value)| request.header(name, value));
        outcomes.push(world.send(request).await.outcome().expect("an outcome").to_owned());
    }
    outcomes.try_into().expect("two")
}

const RUNS: [&str; 2] = ["released", "fresh"];
const FINAL: [&str; 2] = ["fresh", "replayed"];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_request_that_a_refusal_asks_for_runs() {
    // Each refusal must free the key by what it asks for, and not by its status alone.
    let policy = |it: &_| Policy::payments_with(it, "settle", "{ release_refusals = false }");
    let world = World::start(StoreKind::Embedded, policy).await;
    let price = || Reply::status(402).header("PAYMENT-REQUIRED", "e30=");
    let invoice =
        Reply::status(402).header("WWW-Authenticate", "L402 macaroon=\"a\", invoice=\"b\"");
    let nonce = Reply::status(400).header("DPoP-Nonce", "n").json(r#"{"error":"use_dpop_nonce"}"#);
    let throttled = Reply::status(400).json(r#"{"__type":"com.amazonaws#ThrottlingException"}"#);
    let sdk: Headers<'_> = &[("amz-sdk-invocation-id", "a")];
    let cases: [(Headers<'_>, Reply, Headers<'_>); 7] = [
        (&[], price(), &[("PAYMENT-SIGNATURE", "e30=")]),
        (&[], Reply::status(402).json(PRICE), &[("X-PAYMENT", "e30=")]),
        (&[], invoice, &[("Authorization", "L402 a:b")]),
        (&[("If-Match", "\"1\"")], Reply::status(412), &[("If-Match", "\"2\"")]),
        (&[], Reply::status(428), &[("If-Match", "\"2\"")]),
        (&[("DPoP", "a")], nonce, &[("DPoP", "b")]),
        (sdk, throttled, sdk),
    ];
    for (first, refusal, added) in cases {
        assert_eq!(outcomes(&world, first, refusal, added).await, RUNS, "{added:?}");
    }
    assert_eq!(world.upstream.runs(), 14);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_refusal_that_may_follow_the_work_stays_final() {
    let world = World::payments(StoreKind::Embedded).await;
    let cases: [(Headers<'_>, Reply); 5] = [
        (&[], Reply::status(402).json(r#"{"error":{"code":"card_declined"}}"#)),
        (&[("X-PAYMENT", "e30=")], Reply::status(402).json(PRICE)),
        (&[("PAYMENT-SIGNATURE", "e30=")], Reply::status(402).header("PAYMENT-RESPONSE", "e30=")),
        (&[], Reply::status(412)),
        (&[], Reply::status(400).json(r#"{"code":"ThrottlingException"}"#)),
    ];
    for (headers, refusal) in cases {
        assert_eq!(outcomes(&world, headers, refusal, headers).await, FINAL, "{headers:?}");
    }
    // The proxy's first try may have changed the ETag.
    let retried = Reply::status(412).header("x-envoy-attempt-count", "2");
    let found = outcomes(&world, &[("If-Match", "\"1\"")], retried, &[("If-Match", "\"2\"")]).await;
    assert_eq!(found, ["unknown"; 2]);
    assert_eq!(world.upstream.runs(), 6);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_routes_own_settle_wins_over_a_demand() {
    let settle = "{ store = [402, 431], unknown = [412], release_refusals = true }";
    let world = World::start(StoreKind::Embedded, |upstream| {
        Policy::payments_with(upstream, "settle", settle)
    })
    .await;
    assert_eq!(outcomes(&world, &[], Reply::status(402).json(PRICE), &[]).await, FINAL);
    assert_eq!(outcomes(&world, &[], Reply::status(431), &[]).await, FINAL);
    let stale = [("If-Match", "\"1\"")];
    assert_eq!(outcomes(&world, &stale, Reply::status(412), &stale).await, ["unknown"; 2]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_refusal_of_the_headers_frees_the_key_by_its_status_unless_the_route_says_no() {
    let policy = |it: &_| Policy::payments_with(it, "settle", "{ release_refusals = false }");
    let mut world = World::start(StoreKind::Embedded, policy).await;
    assert_eq!(outcomes(&world, &[], Reply::status(431), &[]).await, FINAL);
    assert_eq!(outcomes(&world, &[], Reply::status(511), &[]).await, ["unknown"; 2]);
    world.gateway.terminate().await;
    let policy = Policy::payments(&world.upstream);
    world.gateway = Launch::new(&world.store, policy).start().await;
    for status in [407, 411, 426, 431, 511] {
        assert_eq!(outcomes(&world, &[], Reply::status(status), &[]).await, RUNS, "{status}");
    }
    assert_eq!(outcomes(&world, &[], Reply::status(406), &[]).await, FINAL);
}
