//! A server that closes idle connections.

use std::io::Read as _;
use std::net::TcpStream;

use oncegate_store::{RedisConfig, Store};
use oncegate_test_support::redis::RedisServer;
use tokio::runtime::Handle;

use crate::support::calls::{id, proceed};
use crate::support::{TIMEOUT, redis_config, redis_store};

/// The ids of the store's connections.
fn connections(server: &RedisServer) -> Vec<String> {
    let clients = server.cli(&["CLIENT", "LIST"]);
    let ours = clients.lines().filter(|line| line.contains(" user=gateway "));
    ours.filter_map(|line| line.split(' ').next()).map(str::to_owned).collect()
}

#[tokio::test]
async fn no_connection_is_idle_for_long_enough_to_be_closed() {
    let server = RedisServer::builder().config("timeout", "10").start();
    // Calls use the first connection of their runtime, so this one gets none.
    let config = RedisConfig { runtimes: vec![Handle::current()], ..redis_config(&server) };
    let store = redis_store(config).await;
    store.publish("joins", Vec::new()).await.expect("published");
    // Redis exempts a subscriber only while it has a subscription.
    drop(store.watch(&id(1)).await.expect("a watch"));
    let before = connections(&server);
    assert_eq!(before.len(), 4, "two for records, the publisher and the subscriber");

    let mut silent = TcpStream::connect(server.address()).expect("connected");
    silent.set_read_timeout(Some(TIMEOUT)).expect("a timeout");
    let closed = tokio::task::spawn_blocking(move || silent.read(&mut [0])).await;
    assert_eq!(closed.expect("no panic").expect("Redis closes a silent client"), 0);

    // The check for a second primary may have one more just now.
    let after = connections(&server);
    assert!(before.iter().all(|id| after.contains(id)), "{before:?} {after:?}");
    proceed(&store, &id(1), 1).await;
    assert_eq!(store.reconnects(), 0);
}
