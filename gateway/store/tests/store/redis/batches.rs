//! Calls that arrive together share a script, and get what each would get alone.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use futures::future::join_all;
use oncegate_core::{
    Claim, Ending, Finish, FinishVerdict, Phases, Reserve, ReserveVerdict, State, UnknownReason,
};
use oncegate_store::metadata_names::DELIVERIES_PREFIX;
use oncegate_store::{ErrorKind, RedisConfig, Store};
use oncegate_test_support::redis::RedisServer;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};

use super::command_counts::counts;
use crate::support::calls::{RETENTION, finish, id, label, labelled, proceed, replayed, reserve};
use crate::support::{redis_config, redis_name, redis_store};

async fn execute_together(store: &dyn Store, count: u64, body: impl Fn(u64) -> Vec<u8>) {
    let execute = async |n| {
        let claim = labelled(store, &id(n), reserve(n as u8)).await;
        assert_eq!(store.label(&id(n), claim.owner).await.expect("read"), Some(label()));
        claim
    };
    let claims = join_all((0..count).map(execute)).await;
    let finish = async |(n, claim)| store.finish(&id(n), finish(claim, &body(n))).await;
    for verdict in join_all((0..).zip(claims).map(finish)).await {
        assert_eq!(verdict.expect("a verdict"), FinishVerdict::Stored);
    }
}

async fn replay_together(store: &dyn Store, count: u64) -> Vec<Vec<u8>> {
    join_all((0..count).map(async |n| replayed(store, &id(n)).await)).await
}

#[tokio::test]
async fn calls_that_arrive_together_share_a_command_and_keep_their_own_responses() {
    let server = RedisServer::start();
    let store = redis_store(redis_config(&server)).await;
    let body = |n| format!("answer {n}").into_bytes();
    execute_together(&store, 100, body).await;
    server.cli(&["CONFIG", "RESETSTAT"]);
    assert_eq!(replay_together(&store, 100).await, (0..100).map(body).collect::<Vec<_>>());
    let counted = counts(&server);
    assert!(counted["get"] == 100 && counted["evalsha"] <= 10, "{counted:?}");
}

#[tokio::test]
async fn calls_that_arrive_one_by_one_collect_while_redis_is_busy() {
    let server = RedisServer::start();
    let store = redis_store(redis_config(&server)).await;
    server.cli(&["CONFIG", "RESETSTAT"]);
    server.pause();
    let (ids, mut calls): (Vec<_>, Vec<_>) = ((0..20).map(id).collect(), Vec::new());
    for id in &ids {
        let mut call = store.reserve(id, reserve(1), None);
        assert!(futures::poll!(&mut call).is_pending());
        tokio::task::yield_now().await;
        calls.push(call);
    }
    server.resume();
    let verdicts = join_all(calls).await;
    assert!(verdicts.iter().all(|verdict| matches!(verdict, Ok(ReserveVerdict::Proceed { .. }))));
    assert_eq!(counts(&server)["evalsha"], 3, "two at once, and then all others");
}

#[tokio::test]
async fn of_many_reservations_of_one_key_in_a_batch_one_proceeds() {
    let server = RedisServer::start();
    let store = redis_store(redis_config(&server)).await;
    let key = id(1);
    let verdicts = join_all((0..20).map(|owner| store.reserve(&key, reserve(owner), None))).await;
    assert!(matches!(verdicts[0], Ok(ReserveVerdict::Proceed { .. })));
    assert!(verdicts[1..].iter().all(|other| matches!(other, Ok(ReserveVerdict::Busy { .. }))));
}

/// The terms change with each call, or after two.
#[tokio::test]
async fn each_call_of_a_batch_is_stored_on_its_own_terms() {
    let server = RedisServer::start();
    let store = redis_store(redis_config(&server)).await;
    let minutes = |n: u64| Duration::from_secs(60 * [1, 1, 2, 3, 3][n as usize % 5]);
    let refuse_for = |n: u64| if n % 7 == 3 { RETENTION } else { Duration::ZERO };
    let phases = |n: u64| if n % 4 == 1 { Phases::Two } else { Phases::One };
    let read = async |n| store.peek(&id(n)).await.expect("read").expect("a record");
    let terms = |n| {
        let (lease, phases, refuse_for) = (minutes(n), phases(n), refuse_for(n));
        Reserve { lease, phases, refuse_for, ..reserve(n as u8) }
    };
    let claims = join_all((0..30).map(async |n| labelled(&store, &id(n), terms(n)).await)).await;
    for (n, claim) in (0..).zip(&claims) {
        let record = read(n).await;
        let lease_until = record.reserved_at.after(minutes(n));
        let state = match phases(n) {
            Phases::One => State::Dispatched { lease_until },
            Phases::Two => State::Claimed { lease_until },
        };
        assert_eq!((record.claim, record.state), (*claim, state), "call {n}");
        assert_eq!(record.expires_at, lease_until.after(RETENTION), "call {n}");
        assert_eq!(record.refuse_for, refuse_for(n), "call {n}");
    }

    let is_unknown = |n: u64| n % 11 == 5;
    let end = async |(n, claim): (u64, &Claim)| {
        let (retention, refuse_for) = (minutes(n), refuse_for(n));
        let mut event = Finish { retention, refuse_for, ..finish(*claim, b"done") };
        if is_unknown(n) {
            event.ending = Ending::Unknown { reason: UnknownReason::Drain, response: None };
        }
        assert_eq!(store.finish(&id(n), event).await.expect("a verdict"), FinishVerdict::Stored);
    };
    join_all((0..).zip(&claims).map(end)).await;
    for n in 0..30 {
        let record = read(n).await;
        let at = match (record.state, is_unknown(n)) {
            (State::Unknown { at, .. }, true) | (State::Completed { at, .. }, false) => at,
            (other, _) => panic!("call {n}: {other:?}"),
        };
        assert_eq!((record.expires_at, record.refuse_for), (at.after(minutes(n)), refuse_for(n)));
        let has_label = server.cli(&["EXISTS", &format!("{}l", redis_name(&id(n)))]) == "1";
        assert_eq!(has_label, is_unknown(n), "call {n}");
    }
}

#[tokio::test]
async fn a_batch_that_ends_early_still_deletes_the_labels_of_its_responses() {
    let server = RedisServer::start();
    let store = redis_store(redis_config(&server)).await;
    let claims = join_all((0..5).map(async |n| labelled(&store, &id(n), reserve(1)).await)).await;
    let damaged = redis_name(&id(3));
    server.cli(&["DEL", &damaged, &format!("{damaged}l")]);
    server.cli(&["LPUSH", &damaged, "of another program"]);
    let end = async |(n, claim)| store.finish(&id(n), finish(claim, b"done")).await.is_ok();
    assert_eq!(join_all((0..).zip(claims).map(end)).await, [true, true, true, false, true]);
    assert_eq!(server.cli(&["KEYS", "*}l"]), "");
}

#[tokio::test]
async fn a_call_that_fails_in_a_batch_fails_no_other() {
    let server = RedisServer::start();
    let store = redis_store(redis_config(&server)).await;
    server.cli(&["LPUSH", &redis_name(&id(5)), "of another program"]);
    let verdicts =
        join_all((0..10).map(async |n| store.reserve(&id(n), reserve(1), None).await)).await;
    for (n, verdict) in verdicts.into_iter().enumerate() {
        let verdict = verdict.expect("a verdict");
        let unreadable =
            ReserveVerdict::Unknown { reason: UnknownReason::Unreadable, response: None };
        match n {
            5 => assert_eq!(verdict, unreadable),
            _ => assert!(matches!(verdict, ReserveVerdict::Proceed { .. }), "{verdict:?}"),
        }
    }
}

#[tokio::test]
async fn large_replays_end_their_batch_and_all_arrive() {
    let server = RedisServer::start();
    let store = redis_store(redis_config(&server)).await;
    let body = |n| vec![n as u8; 200_000];
    execute_together(&store, 10, body).await;
    server.cli(&["CONFIG", "RESETSTAT"]);
    assert!(replay_together(&store, 10).await == (0..10).map(body).collect::<Vec<_>>());
    assert_eq!(counts(&server)["evalsha"], 1 + 8, "two in the batch, the others alone");
}

#[tokio::test]
async fn a_batch_survives_forgotten_scripts_and_a_full_redis_still_replays() {
    let server = RedisServer::start();
    let store = redis_store(redis_config(&server)).await;
    server.cli(&["SCRIPT", "FLUSH"]);
    execute_together(&store, 10, |_| b"done".to_vec()).await;
    server.cli(&["CONFIG", "SET", "maxmemory", "1"]);
    let (old, new) = (id(1), id(99));
    let (replay, refusal) =
        tokio::join!(replayed(&store, &old), store.reserve(&new, reserve(1), None));
    assert_eq!(replay, b"done");
    assert_eq!(refusal.expect_err("full").kind(), ErrorKind::Refused);
}

#[tokio::test]
async fn a_call_whose_caller_has_left_is_not_sent_with_the_others() {
    let server = RedisServer::start();
    let store = redis_store(redis_config(&server)).await;
    let left = id(1);
    assert!(futures::poll!(store.reserve(&left, reserve(1), None)).is_pending());
    let verdict = store.reserve(&left, reserve(2), None).await;
    assert!(matches!(verdict, Ok(ReserveVerdict::Proceed { .. })), "{verdict:?}");
}

#[tokio::test]
async fn reads_and_swaps_of_the_callers_lists_share_commands_and_keep_their_own_values() {
    let server = RedisServer::start();
    let store = redis_store(redis_config(&server)).await;
    let name = |n: u8| format!("{DELIVERIES_PREFIX}{n:032x}");
    // The values differ in length, and the first is empty.
    let value = |n: u8| vec![n; usize::from(n)];
    let swap = async |n, expected, new| {
        store.swap_metadata(&name(n), expected, new, RETENTION).await.expect("a reply")
    };
    server.cli(&["CONFIG", "RESETSTAT"]);

    let created = join_all((0..30).map(|n| swap(n, None, Some(value(n))))).await;
    assert_eq!(created, [true; 30]);
    let replaced = join_all((0..30).map(|n| match n % 3 {
        0 => swap(n, None, Some(b"wrong".to_vec())),
        1 => swap(n, Some(value(n)), Some(value(n + 100))),
        _ => swap(n, Some(value(n)), None),
    }));
    assert_eq!(replaced.await, [false, true, true].repeat(10));

    let read = async |n| store.metadata(&name(n)).await.expect("read");
    for (n, found) in (0..).zip(join_all((0..30).map(read)).await) {
        let expected = [Some(value(n)), Some(value(n + 100)), None];
        assert_eq!(found, expected[usize::from(n % 3)], "value {n}");
    }
    assert_eq!(counts(&server)["evalsha"], 3);
    assert_eq!((read(0).await, read(2).await), (Some(Vec::new()), None), "each read alone");
}

#[tokio::test]
async fn erasures_share_a_command_and_keep_their_own_labels() {
    let server = RedisServer::start();
    let store = redis_store(redis_config(&server)).await;
    execute_together(&store, 20, |_| b"private".to_vec()).await;
    let claim = async |n| store.peek(&id(n)).await.expect("read").expect("a record").claim;
    let claims = join_all((0..20).map(claim)).await;
    server.cli(&["CONFIG", "RESETSTAT"]);

    let erase = async |(n, claim): (u64, &Claim)| {
        assert!(store.erase(&id(n), claim.fence, 201, vec![n as u8]).await.expect("a reply"));
        store.label(&id(n), claim.owner).await.expect("read").expect("a label").digests
    };
    let digests = join_all((0..).zip(&claims).map(erase)).await;
    assert_eq!(digests.concat(), Vec::from_iter(0..20));
    assert_eq!(counts(&server)["evalsha"], 2);
}

/// Like a proxy that leads each script to another server.
#[tokio::test]
async fn behind_several_servers_each_call_is_sent_alone() {
    let server = RedisServer::start();
    let config = redis_config(&server);
    let (proxy, own_id) =
        (TcpListener::bind("127.0.0.1:0").await.expect("a port"), server.info("run_id"));
    let (url, address) =
        (format!("redis://{}", proxy.local_addr().expect("bound")), server.address());
    tokio::spawn(async move {
        while let Ok((client, _)) = proxy.accept().await {
            tokio::spawn(vary_run_id(client, address, own_id.clone()));
        }
    });
    let store = redis_store(RedisConfig { url, ..config }).await;
    server.cli(&["CONFIG", "RESETSTAT"]);
    join_all((0..10).map(async |n| proceed(&store, &id(n), 1).await)).await;
    assert_eq!(counts(&server)["evalsha"], 10);
}

/// Forwards a connection, and gives every other `run_id` in the replies another value.
async fn vary_run_id(client: TcpStream, server: SocketAddr, own_id: String) -> io::Result<()> {
    let (mut from_client, mut to_client) = client.into_split();
    let (from_server, mut to_server) = TcpStream::connect(server).await?.into_split();
    tokio::spawn(async move { tokio::io::copy(&mut from_client, &mut to_server).await });
    let (mut replies, mut line, mut is_other) = (BufReader::new(from_server), Vec::new(), false);
    while replies.read_until(b'\n', &mut line).await? > 0 {
        if line == format!("run_id:{own_id}\r\n").as_bytes() {
            is_other = !is_other;
            if is_other {
                line["run_id:".len()] = b'z';
            }
        }
        to_client.write_all(&std::mem::take(&mut line)).await?;
    }
    Ok(())
}
