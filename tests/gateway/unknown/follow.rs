//! An operator follows one request: from a log line to its record, and to whoever has resolved it.

use oncegate_test_support::operator::keys;
use oncegate_test_support::policy::OPERATION;
use oncegate_test_support::upstream::End;
use oncegate_test_support::world::{KEY, payment};
use oncegate_test_support::{Gateway, Policy, Reply, Request, Route, Store, Upstream, World, case};
use serde_json::Value;

use super::make_unknown;

async fn latest_decision(gateway: &Gateway) -> Value {
    let response = gateway.ask("/decisions?limit=1").await;
    serde_json::from_slice::<Value>(&response.body).expect("JSON")["decisions"][0].take()
}

fn text(value: &Value) -> &str {
    value.as_str().expect("a text")
}

case!(on all,
async fn the_short_identity_finds_a_record_that_the_gateway_has_not_seen(kind) {
    let (upstream, store) = (Upstream::start().await, Store::start(kind));
    let gateway = Gateway::start(&store, Policy::payments(&upstream)).await;
    gateway.send(payment(KEY)).await.is_fresh(201);
    let decision = latest_decision(&gateway).await;
    assert!(gateway.terminate().await.success());

    let gateway = Gateway::start(&store, Policy::payments(&upstream)).await;
    let short = text(&decision["identity"]);
    let found = keys(&gateway, "get", &[&short.to_uppercase(), "--json"]).json();
    assert_eq!((&found["identity"], text(&found["state"])), (&decision["record"], "completed"));
    assert_eq!(keys(&gateway, "get", &["0123456789ab"]).code, Some(3));
    assert_eq!(keys(&gateway, "get", &[&short[..11]]).code, Some(2));
    // A change needs all digits.
    assert_eq!(keys(&gateway, "forget", &[short, "--by", "ana"]).code, Some(2));
});

case!(on redis because "it uses commands of Redis",
    async fn an_ambiguous_short_identity_is_refused(kind) {
        let (upstream, store) = (Upstream::start().await, Store::start(kind));
        let gateway = Gateway::start(&store, Policy::payments(&upstream)).await;
        gateway.send(payment(KEY)).await.is_fresh(201);
        let decision = latest_decision(&gateway).await;
        let (short, whole) = (text(&decision["identity"]), text(&decision["record"]));
        let twin = format!("{short:0<64}");
        let name = store.records().pop().expect("a record");
        assert_eq!(store.cli(&["COPY", &name, &name.replace(whole, &twin)]).trim(), "1");

        let refused = keys(&gateway, "get", &[short]);
        assert_eq!(refused.code, Some(2), "{refused:?}");
        assert!(["ambiguous", whole, &twin].iter().all(|it| refused.err.contains(it)), "{refused:?}");
        assert_eq!(keys(&gateway, "get", &[&whole[..63], "--json"]).json()["identity"], whole);
    }
);

case!(on all,
async fn a_resolved_key_says_who_resolved_it_also_after_a_restart(kind) {
    let (upstream, store) = (Upstream::start().await, Store::start(kind));
    let gateway = Gateway::start(&store, Policy::payments(&upstream)).await;
    let mut identities = Vec::new();
    for (key, outcome, by) in [("done", "completed", "ana"), ("free", "never-happened", "bo")] {
        make_unknown(&gateway, &upstream, key).await;
        let identity = gateway.the_unknown_key().await;
        assert_eq!(keys(&gateway, "get", &[&identity, "--json"]).json()["resolved"], Value::Null);
        assert_eq!(keys(&gateway, "resolve", &[&identity, outcome, "--by", by]).code, Some(0));
        identities.push(identity);
    }
    // A resolution that fails changes no name.
    assert_eq!(keys(&gateway, "resolve", &[&identities[0], "completed", "--by", "cy"]).code, Some(3));
    assert!(gateway.terminate().await.success());

    let gateway = Gateway::start(&store, Policy::payments(&upstream)).await;
    let done = keys(&gateway, "get", &[&identities[0]]);
    assert!(done.out.contains("\nresolved     as completed by ana, at 20"), "{done:?}");
    let whole = identities[1].as_str();
    for arguments in [&[whole][..], &[&whole[..12]], &["--operation", OPERATION, "--key", "free"]] {
        let free = keys(&gateway, "get", arguments);
        assert_eq!(free.code, Some(3), "{free:?}");
        assert!(free.err.contains("resolved as never-happened by bo"), "{free:?}");
    }
    gateway.send(payment("free")).await.is_fresh(201);
    let again = keys(&gateway, "get", &[&identities[1]]);
    assert!(again.out.contains("an earlier attempt, as never-happened by bo"), "{again:?}");
});

case!(on all,
    async fn keep_key_names_the_request_of_a_derived_key_until_its_outcome_is_known(store) {
        let policy = |upstream: &Upstream| {
            let route = |name: &str| {
                Route::guarded(name, &format!("/{name}/{{*rest}}")).set("key", "[\"form\"]")
            };
            let policy = Policy::with(upstream).fingerprint("form", &["path", "body"]);
            policy.route(route("kept").set("keep_key", "true")).route(route("plain"))
        };
        let world = World::start(store, policy).await;
        let gateway = &world.gateway;
        for target in ["/kept/ticket-7?token=hush", "/plain/ticket-8"] {
            world.upstream.next(Reply::nothing(End::Reset));
            gateway.send(Request::post(target).body("amount=hush")).await.is_ambiguous_failure();
        }
        let list = keys(gateway, "list", &[]).out;
        assert!(list.contains("  kept  request \"POST /kept/ticket-7\"  key \"derived:"), "{list}");
        assert!(!list.contains("hush") && !list.contains("ticket-8"), "{list}");
        let identity = &list[..64];
        let record = keys(gateway, "get", &[identity]).out;
        assert!(record.contains("\nrequest      POST /kept/ticket-7\n"), "{record}");
        assert!(!gateway.log().contains("ticket-7"), "{}", gateway.log());

        assert_eq!(keys(gateway, "resolve", &[identity, "completed", "--by", "ana"]).code, Some(0));
        assert_eq!(keys(gateway, "get", &[identity, "--json"]).json()["request"], Value::Null);
    }
);
