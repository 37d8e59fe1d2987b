//! What a process manager sees: health checks during the start and an outage, and the resources.

use std::fs::File;
use std::net::{SocketAddr, TcpListener};
use std::process::Command;

use oncegate_test_support::gateway::Launch;
use oncegate_test_support::wait::until;
use oncegate_test_support::world::{KEY, payment};
use oncegate_test_support::{
    Connection, Gate, Gateway, Policy, Reply, Request, Response, Store, StoreKind, Upstream,
    operator,
};
use tempfile::TempDir;

/// Holds a start up: its audit log is a named pipe, which opens only when it has a reader.
struct Hold(TempDir);

impl Hold {
    async fn start(launch: Launch, admin: SocketAddr) -> (Gateway, Self) {
        let hold = Self(tempfile::tempdir().expect("a directory"));
        let pipe = hold.0.path().join("audit");
        assert!(Command::new("mkfifo").arg(&pipe).status().expect("mkfifo").success());
        let gateway = launch
            .env("ONCEGATE_ADMIN__AUDIT_LOG", &pipe.to_string_lossy())
            .env("ONCEGATE_ADMIN__ADDRESS", &admin.to_string())
            .spawn();
        gateway.until_logged("records are kept here").await;
        (gateway, hold)
    }

    fn release(&self) -> File {
        File::open(self.0.path().join("audit")).expect("the pipe opens")
    }
}

fn free_address() -> SocketAddr {
    TcpListener::bind("127.0.0.1:0").and_then(|socket| socket.local_addr()).expect("a port")
}

async fn ask(admin: SocketAddr, path: &str) -> Response {
    Connection::to(admin).await.exchange(&Request::get(path)).await
}

#[tokio::test]
async fn a_starting_gateway_is_alive_and_not_ready() {
    let (upstream, store) = (Upstream::start().await, Store::start(StoreKind::Embedded));
    let admin = free_address();
    let (_gateway, hold) =
        Hold::start(Launch::new(&store, Policy::payments(&upstream)), admin).await;
    assert_eq!(ask(admin, "/healthz").await.status, 200);
    for path in ["/readyz", "/readyz/local", "/status"] {
        let response = ask(admin, path).await;
        assert!(response.status == 503 && response.text().contains("starting"), "{response:?}");
    }
    let mut kept = Connection::to(admin).await;
    let _reader = hold.release();
    let ready = Request::get("/readyz/local");
    until("readiness", async || (kept.exchange(&ready).await.status == 200).then_some(())).await;
    assert_eq!(ask(admin, "/status").await.status, 200);
}

#[tokio::test]
async fn a_starting_successor_takes_no_admin_connection_and_a_signal_ends_it() {
    let (upstream, store) = (Upstream::start().await, Store::redis());
    let policy = |address: &str| {
        let listener = format!("[listener]\naddress = {address:?}\nreuse_port = true\n");
        Policy::payments(&upstream).section(&listener)
    };
    let old = Gateway::start(&store, policy("127.0.0.1:0")).await;
    let successor = Launch::new(&store, policy(&old.address().to_string()))
        .argument("--replace")
        .argument(&old.process().to_string());
    let (mut new, _hold) = Hold::start(successor, old.admin_address()).await;
    for _ in 0..20 {
        assert_eq!(old.status().await["process"]["id"], old.process());
    }
    new.ask_to_stop();
    assert!(new.exited().await.success(), "{}", new.log());
    assert!(old.is_ready().await);
    old.send(payment(KEY)).await.is_fresh(201);
}

#[tokio::test]
async fn local_readiness_follows_the_drain_and_not_redis() {
    let (upstream, store) = (Upstream::start().await, Store::redis());
    let policy = Policy::payments(&upstream).section("[drain]\ndelay = \"1m\"\n");
    let gateway = Gateway::start(&store, policy).await;
    assert_eq!(store.cli(&["CONFIG", "SET", "maxmemory", "1"]), "OK");
    gateway.send(payment(KEY)).await.is_problem(503, "store-unavailable", "same-key");
    until("/readyz to fail", async || (!gateway.is_ready().await).then_some(())).await;
    assert_eq!(gateway.ask("/readyz/local").await.status, 200);
    gateway.ask_to_stop();
    let draining = async || Some(gateway.ask("/readyz/local").await).filter(|a| a.status == 503);
    assert_eq!(until("the drain", draining).await.text(), "not ready: draining\n");
}

#[tokio::test]
async fn a_drain_by_command_outlasts_a_signal_and_ends_after_the_last_request() {
    let (upstream, store) = (Upstream::start().await, Store::start(StoreKind::Embedded));
    let mut gateway = Gateway::start(&store, Policy::payments(&upstream)).await;
    let gate = Gate::new();
    upstream.next(Reply::counted(1).held_by(&gate));
    let running = gateway.spawn_send(payment(KEY));
    upstream.until_runs(1).await;
    let drained = tokio::spawn(ask(gateway.admin_address(), "/drained"));
    let asked = operator::command(&gateway, &["drain"], &["--by", "ana"]);
    assert_eq!(asked.out, "draining\n", "{}", asked.err);
    gateway.until_logged("draining").await;
    gateway.ask_to_stop();
    gateway.until_logged("already draining").await;
    assert_eq!(gateway.ask("/readyz/local").await.status, 503);
    assert!(!drained.is_finished());
    gate.open();
    running.await.expect("the client lives").is_fresh(201);
    assert_eq!(drained.await.expect("the hook lives").status, 200);
    assert!(gateway.exited().await.success(), "{}", gateway.log());
}

#[tokio::test]
async fn written_resources_are_used_and_logged() {
    let (upstream, store) = (Upstream::start().await, Store::start(StoreKind::Embedded));
    let gateway = Launch::new(&store, Policy::payments(&upstream))
        .env("ONCEGATE_LISTENER__THREADS", "3")
        .env("ONCEGATE_OVERLOAD__MEMORY_LIMIT", "1GiB")
        .start()
        .await;
    gateway.until_logged("resources").await;
    for expected in ["threads=3", "memory_limit=1GiB", "memory=512MiB"] {
        assert!(gateway.log().contains(expected), "{}", gateway.log());
    }
    gateway.send(payment(KEY)).await.is_fresh(201);
}
