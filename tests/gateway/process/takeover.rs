//! A new process takes over from an old one, and no client notices.

use std::net::TcpListener;

use oncegate_test_support::gateway::Launch;
use oncegate_test_support::load::Load;
use oncegate_test_support::wait::until;
use oncegate_test_support::world::{KEY, payment};
use oncegate_test_support::{
    Connection, Gate, Gateway, Policy, Reply, Request, Store, StoreKind, Upstream,
};

/// A policy with `listener.reuse_port`.
fn sharing_port(upstream: &Upstream, address: &str) -> Policy {
    let listener = format!("[listener]\naddress = {address:?}\nreuse_port = true\n");
    Policy::payments(upstream).section(&listener)
}

/// Another gateway at the addresses of `old`, as an upgrade starts it.
fn successor_of(old: &Gateway, store: &Store, upstream: &Upstream) -> Launch {
    Launch::new(store, sharing_port(upstream, &old.address().to_string()))
        .env("ONCEGATE_ADMIN__ADDRESS", &old.admin_address().to_string())
}

/// The id of the process that accepts a new connection to the admin address.
async fn process_at(gateway: &Gateway) -> u64 {
    gateway.status().await["process"]["id"].as_u64().expect("a process")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_latest_gateway_answers_clients_and_operators() {
    let (upstream, store) = (Upstream::start().await, Store::redis());
    let mut old = Gateway::start(&store, sharing_port(&upstream, "127.0.0.1:0")).await;
    assert_eq!(process_at(&old).await, u64::from(old.process()));
    let mut prometheus = Connection::to(old.admin_address()).await;
    let metrics = Request::get("/metrics");
    let is_last =
        |response: &oncegate_test_support::Response| response.header("Connection") == Some("close");
    assert!(!is_last(&prometheus.exchange(&metrics).await));
    let gate = Gate::new();
    upstream.next(Reply::counted(1).held_by(&gate));
    let running = old.spawn_send(payment("\"running\""));
    upstream.until_runs(1).await;

    let new = successor_of(&old, &store, &upstream).start().await;
    assert_eq!((new.address(), new.admin_address()), (old.address(), old.admin_address()));
    for n in 0..20 {
        assert_eq!(process_at(&old).await, u64::from(new.process()));
        old.send(payment(format!("\"{n}\""))).await.is_fresh(201);
    }
    assert_eq!(new.metrics().await.outcome("fresh"), 20, "the new one had them all");

    // The old gateway closes its kept-alive admin connections when it drains.
    old.ask_to_stop();
    until("the last response on the admin connection", async || {
        let response = prometheus.exchange(&metrics).await;
        assert_eq!(response.status, 200, "{response:?}");
        is_last(&response).then_some(())
    })
    .await;
    assert_eq!(process_at(&old).await, u64::from(new.process()));
    gate.open();
    running.await.expect("the client lives").is_fresh(201);
    assert!(old.exited().await.success(), "{}", old.log());
    assert_eq!(process_at(&new).await, u64::from(new.process()));
}

/// The command from the manual, three times in a row.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn replace_takes_over_under_load_without_a_failed_request() {
    let (upstream, store) = (Upstream::start().await, Store::redis());
    let mut gateway = Gateway::start(&store, sharing_port(&upstream, "127.0.0.1:0")).await;
    let load = Load::on(gateway.address());
    for _ in 0..3 {
        load.goes_on().await;
        let process = gateway.process().to_string();
        let launch = successor_of(&gateway, &store, &upstream);
        let new = launch.argument("--replace").argument(&process).start().await;
        assert!(gateway.exited().await.success(), "{}", gateway.log());
        gateway = new;
    }
    load.goes_on().await;
    assert_eq!(load.ends().await, upstream.runs(), "each payment ran once");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_gateway_that_cannot_serve_takes_nothing_over() {
    let (upstream, store) = (Upstream::start().await, Store::redis());
    let old = Gateway::start(&store, sharing_port(&upstream, "127.0.0.1:0")).await;
    let nowhere = Upstream::shut();
    let url = format!("redis://{}", nowhere.address());
    let policy = sharing_port(&upstream, &old.address().to_string());
    let process = old.process().to_string();
    let new = Launch::on_url(&url, policy).argument("--replace").argument(&process);
    let refusal = new.refused().await;
    assert!(
        refusal.log.contains("keeps running, because this one cannot use its store"),
        "{refusal:?}"
    );
    assert!(old.is_ready().await);
    old.send(payment(KEY)).await.is_fresh(201);
}

/// The gateways share one socket, as under a service manager.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn three_gateways_are_replaced_under_load_without_a_duplicate_or_a_reset() {
    let (upstream, store) = (Upstream::start().await, Store::start(StoreKind::Redis));
    let socket = TcpListener::bind("127.0.0.1:0").expect("a socket");
    let policy = Policy::payments(&upstream).section("[drain]\ndelay = \"200ms\"\n");
    let start = async || Launch::new(&store, &policy).socket(&socket).start().await;
    let mut gateways = vec![start().await, start().await, start().await];
    let load = Load::on(socket.local_addr().expect("an address"));
    for _ in 0..3 {
        load.goes_on().await;
        gateways.push(start().await);
        let status = gateways.remove(0).terminate().await;
        assert!(status.success(), "{status}");
    }
    load.goes_on().await;
    let paid = load.ends().await;
    assert_eq!(upstream.runs(), paid, "each payment ran once");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_port_is_shared_only_if_both_gateways_have_reuse_port() {
    let (upstream, store) = (Upstream::start().await, Store::start(StoreKind::Redis));
    let listener = |address: &str, shared| {
        let section = format!("[listener]\naddress = {address:?}\nreuse_port = {shared}\n");
        Policy::payments(&upstream).section(&section)
    };
    let old = Gateway::start(&store, listener("127.0.0.1:0", true)).await;
    let address = old.address().to_string();
    let refusal = Launch::new(&store, listener(&address, false)).refused().await;
    assert!(refusal.log.contains("listener.address"), "{}", refusal.log);
    let new = Gateway::start(&store, listener(&address, true)).await;
    let status = old.terminate().await;
    assert!(status.success(), "{status}");
    for n in 0..10 {
        new.send(payment(format!("\"{n}\""))).await.is_fresh(201);
    }
}

/// Also when the first gateway has asked the kernel to prefer the latest socket.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn gateways_that_do_not_take_over_divide_the_connections() {
    let (upstream, store) = (Upstream::start().await, Store::start(StoreKind::Redis));
    let listener = |address: &str, more: &str| {
        let section = format!("[listener]\naddress = {address:?}\nreuse_port = true\n{more}\n");
        Policy::payments(&upstream).section(&section)
    };
    let first = Gateway::start(&store, listener("127.0.0.1:0", "")).await;
    let address = first.address().to_string();
    let second = Gateway::start(&store, listener(&address, "take_over = false")).await;
    for n in 0..40 {
        first.send(payment(format!("\"{n}\""))).await.is_fresh(201);
    }
    let served = [first.metrics().await.outcome("fresh"), second.metrics().await.outcome("fresh")];
    assert!(!served.contains(&0), "{served:?}");
}
