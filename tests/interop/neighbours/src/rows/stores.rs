//! Stores that lose records, and gateways whose new settings would miss them.

use std::fs;

use oncegate_test_support::gateway::{Launch, binary};
use oncegate_test_support::program::Program;
use oncegate_test_support::proxy::{Cut, FaultProxy, How, Since, Toward};
use oncegate_test_support::redis::RedisServer;
use oncegate_test_support::score::Score;
use oncegate_test_support::wait::until;
use oncegate_test_support::{Gateway, Policy, Reply, Route, Upstream};

use crate::curl::{Curl, succeeded};
use crate::guard::{Guard, PAYMENTS, base, base_with};
use crate::programs::{FULL_DISK, REDIS_7, REDIS_8, SLOW_DISK, VALKEY};
use crate::row::{Case, Row};

pub(super) const ROWS: [Row; 6] = [
    Row {
        id: "E03",
        situation: "a policy with another scope takes effect by a restart",
        cases: &[Case::quick(&[&REDIS_7], |programs| Box::pin(another_scope(programs[0])))],
    },
    Row {
        id: "E04",
        situation: "the secret of derived keys is turned on by a restart",
        cases: &[Case::quick(&[&REDIS_7], |programs| Box::pin(another_secret(programs[0])))],
    },
    Row {
        id: "E05",
        situation: "the store is restored from a dump that an append-only file hides",
        cases: &[
            Case::quick(&[&REDIS_7], |programs| Box::pin(emptied(programs[0]))),
            Case::full(&[&REDIS_8], |programs| Box::pin(emptied(programs[0]))),
            Case::full(&[&VALKEY], |programs| Box::pin(emptied(programs[0]))),
        ],
    },
    Row {
        id: "E06",
        situation: "the answer to a reservation is lost, and a replica without it is promoted",
        cases: &[
            Case::quick(&[&REDIS_7], |programs| Box::pin(failed_over(programs[0]))),
            Case::full(&[&REDIS_8], |programs| Box::pin(failed_over(programs[0]))),
            Case::full(&[&VALKEY], |programs| Box::pin(failed_over(programs[0]))),
        ],
    },
    Row {
        id: "E10",
        situation: "Redis is killed while its disk is slow",
        cases: &[Case::full(&[&REDIS_7], |programs| Box::pin(killed(programs[0])))],
    },
    Row {
        id: "E29",
        situation: "the disk of the embedded store is full, and then has room again",
        cases: &[Case::full(&[&FULL_DISK], |programs| Box::pin(full_disk(programs[0])))],
    },
];

fn store(program: &Program) -> RedisServer {
    RedisServer::builder()
        .command(&[program.executable()])
        .config("repl-diskless-sync-delay", "0")
        .start()
}

fn url(address: std::net::SocketAddr) -> String {
    format!("redis://{address}/0")
}

/// Pays, and restarts the gateway with something changed that would make it forget the payment. It
/// refuses to start; with what it asks for it starts and remembers.
async fn restarted(
    service: &Upstream,
    [before, changed, completed]: [Launch; 3],
    payment: impl Fn(&Gateway) -> Curl,
) -> Score {
    let gateway = before.start().await;
    let first = payment(&gateway).insist(1).await;
    assert!(gateway.terminate().await.success(), "the gateway ends well");
    let refusal = changed.refused().await;
    let gateway = completed.start().await;
    let retried = payment(&gateway).insist(1).await;
    Score::of("the payment", 1, service.runs())
        .sees(first.succeeded() && retried.succeeded(), &retried)
        .sees(refusal.log.contains("would run again"), refusal.log)
}

async fn another_scope(program: &Program) -> Score {
    let (service, store) = (Upstream::start().await, store(program));
    let by = |header: &str, overlap: &[(&str, &str)]| {
        let scope = format!("{{ header = {header:?} }}");
        let fields = [&[("scope", scope.as_str())], overlap].concat();
        Launch::on_url(&url(store.address()), base_with(&service.url(), "", &fields))
    };
    let overlap = "{ until = \"2099-01-01T00:00:00Z\", scope = { header = \"X-Api-Key\" } }";
    let starts =
        [by("X-Api-Key", &[]), by("X-Account", &[]), by("X-Account", &[("overlap", overlap)])];
    restarted(&service, starts, |gateway| {
        Curl::to(&format!("{}{PAYMENTS}", gateway.url()), &[])
            .header("X-Api-Key: customer")
            .header("X-Account: 17")
            .header("Idempotency-Key: payment")
            .json("{}")
    })
    .await
}

async fn another_secret(program: &Program) -> Score {
    let (service, store) = (Upstream::start().await, store(program));
    let with = |secrets: &str| {
        let policy = Policy::new()
            .upstream("payments", &[&service.url()])
            .fingerprint("request", &["path", "body"])
            .route(Route::guarded("create-payment", PAYMENTS).set("key", "[\"request\"]"))
            .section(secrets);
        Launch::on_url(&url(store.address()), policy)
    };
    let secret = "[secrets]\nfingerprint = \"a secret of sixteen bytes and more\"\n";
    let starts =
        [with(""), with(secret), with(&format!("{secret}fingerprint_former = \"none\"\n"))];
    restarted(&service, starts, |gateway| {
        Curl::to(&format!("{}{PAYMENTS}", gateway.url()), &[]).json("{}")
    })
    .await
}

/// The gateway cannot protect keys while the records are gone, and must report that. They return
/// with the files that Redis does read.
async fn emptied(program: &Program) -> Score {
    let (service, mut store) = (Upstream::start().await, store(program));
    let guard = Guard::on(&url(store.address()), base(&service.url())).await;
    let payment = guard.payment("payment");
    let first = payment.insist(1).await;
    until("the gateway to leave its sign in the store", async || {
        store.cli(&["KEYS", "*{sign-*"]).contains("sign").then_some(())
    })
    .await;
    let files = store.dir().join("appendonlydir");
    let backup = store.dir().join("backup");
    store.cli(&["SAVE"]);
    store.kill();
    fs::rename(&files, &backup).expect("an append-only file");
    store.restart();
    guard.gateway.until_logged("lost all its records").await;
    let alerts = guard.gateway.metrics().await.sum("oncegate_violations_total", &[]);

    store.kill();
    fs::remove_dir_all(&files).expect("a new append-only file");
    fs::rename(&backup, &files).expect("the backup");
    store.restart();
    until("the gateway to be ready", async || guard.gateway.is_ready().await.then_some(())).await;
    let retried = payment.insist(3).await;
    Score::of("the payment", 1, service.runs())
        .sees(first.succeeded() && retried.succeeded(), &retried)
        .sees(alerts > 0, "no metric tells of it")
}

/// The replica is connected but receives nothing. The gateway resends its reservation on a new
/// connection, and must not assume that it is replicated.
async fn failed_over(program: &Program) -> Score {
    let service = Upstream::start().await;
    let (primary, replica) = (store(program), store(program));
    let link = FaultProxy::start(primary.address());
    let port = link.address().port().to_string();
    replica.cli(&["REPLICAOF", "127.0.0.1", &port]);
    until("the replica to follow", async || {
        primary.cli(&["INFO", "replication"]).contains("state=online").then_some(())
    })
    .await;
    let front = FaultProxy::start(primary.address());
    let policy = || base(&service.url());
    let waits =
        Launch::on_url(&url(front.address()), policy()).env("ONCEGATE_STORE__WAIT_REPLICAS", "1");
    let gateway = waits.start().await;
    let payment = |gateway: &Gateway, key: &str| {
        Curl::to(&format!("{}{PAYMENTS}", gateway.url()), &[])
            .header("X-Api-Key: customer")
            .header(&format!("Idempotency-Key: {key}"))
            .json("{}")
    };
    let warm = payment(&gateway, "warm").insist(5).await;
    let toward = Toward::Client;
    // The first connection asked whether there is a server, the last one replicates.
    link.arm(Cut { toward, after: 0, how: How::Stall, from: Since::next("REPLCONF") });
    link.until_cuts(1).await;
    front.arm(Cut { toward, after: 0, how: How::Close, from: Since::next("EVALSHA") });
    let first = payment(&gateway, "payment").send().await;
    front.until_cuts(1).await;
    drop(primary);
    gateway.kill();
    replica.cli(&["REPLICAOF", "NO", "ONE"]);
    let other = Launch::on_url(&url(replica.address()), policy()).start().await;
    let retried = payment(&other, "payment").insist(3).await;
    Score::of("the payment", 1, service.runs_of("payment"))
        .sees(warm.succeeded(), &warm)
        .sees(retried.succeeded(), format!("{retried}, after a first {}", first.status))
}

/// The profile that docs/operations/redis.md recommends where nothing may be lost.
async fn killed(program: &Program) -> Score {
    const PAYMENTS: usize = 12;
    let (service, scratch) = (Upstream::start().await, tempfile::tempdir().expect("a directory"));
    let library = scratch.path().join("slow.so").display().to_string();
    SLOW_DISK.run(&[("library", library.as_str())]).expect("the library compiles");
    let command = ["env".into(), format!("LD_PRELOAD={library}").into(), program.executable()];
    let mut store =
        RedisServer::builder().command(&command).config("appendfsync", "always").start();
    let guard = Guard::on(&url(store.address()), base(&service.url())).await;
    let payments: Vec<Curl> =
        (0..PAYMENTS).map(|n| guard.payment(&format!("payment-{n}"))).collect();
    for payment in &payments {
        payment.insist(3).await;
    }
    store.kill();
    store.restart();
    until("the gateway to be ready", async || guard.gateway.is_ready().await.then_some(())).await;
    let mut score = Score::default();
    for (number, payment) in payments.iter().enumerate() {
        let retried = payment.insist(3).await;
        score = score
            .and("a payment", 1, service.runs_of(&format!("payment-{number}")))
            .sees(retried.succeeded(), &retried);
    }
    score
}

/// How many large responses are more than the disk has room for.
const LARGE_RESPONSES: usize = 1000;

/// Clients go on sending.
const WHILE_FULL: usize = 50;

async fn full_disk(program: &Program) -> Score {
    let service = Upstream::start().await;
    let large = vec![b'x'; 900_000];
    service.always(move |_| Reply::status(201).body(&large));
    let policy = base(&service.url()).to_string();
    let oncegate = binary().display().to_string();
    let texts = [("oncegate", oncegate.as_str()), ("policy", &policy)];
    let gateway = program.start_with(&texts).await.expect("the gateway starts");
    let payment = |key: &str| {
        Curl::to(&format!("{}{PAYMENTS}", gateway.url()), &[])
            .header("X-Api-Key: customer")
            .header(&format!("Idempotency-Key: {key}"))
            .json("{}")
    };
    let mut stored = 0;
    while stored < LARGE_RESPONSES {
        let response = payment(&format!("large-{stored}")).send().await;
        if !succeeded(&response) || response.outcome() != Some("fresh") {
            break;
        }
        stored += 1;
    }
    for number in 0..WHILE_FULL {
        payment(&format!("refused-{number}")).send().await;
    }
    // Only the gateway's process sees the disk, so the path goes through that process.
    let ballast =
        format!("/proc/{}/root{}/disk/ballast", gateway.id(), gateway.directory().display());
    fs::remove_file(ballast).expect("there is something to remove");
    let last = until("payments to be possible again", async || {
        let response = payment("after").send().await;
        succeeded(&response).then_some(response)
    })
    .await;
    let kept = payment("large-0").insist(3).await;
    Score::of("the first payment", 1, service.runs_of("large-0"))
        .and("the payment after that", 1, service.runs_of("after"))
        .sees(stored < LARGE_RESPONSES, "the disk did not become full")
        .sees(succeeded(&last) && kept.succeeded(), &kept)
}
