//! Redis with TLS, and a user with only the documented rights.

use std::time::{Duration, Instant};

use oncegate_core::Release;
use oncegate_store::{
    REDIS_CLUSTER_RIGHTS, REDIS_RIGHTS, REDIS_SENTINEL_RIGHTS, RedisConfig, RedisStore, ScanFilter,
    Store, list_all,
};
use oncegate_test_support::certificates::Certificates;
use oncegate_test_support::redis::{RedisCluster, RedisSentinel, RedisServer};

use crate::support::calls::{finish, id, proceed, replayed, reserve};
use crate::support::{
    NAMESPACE, TIMEOUT, grant, problem, redis_config, redis_store, topology_config, user,
};

async fn every_call_works(store: &RedisStore) {
    let claim = proceed(store, &id(1), 1).await;
    store.finish(&id(1), finish(claim, b"done")).await.expect("stored");
    assert_eq!(replayed(store, &id(1)).await, b"done");
    let claim = proceed(store, &id(2), 1).await;
    let release = Release { owner: claim.owner, fence: Some(claim.fence) };
    store.release(&id(2), release).await.expect("released");
    assert!(store.peek(&id(1)).await.expect("a look").is_some());
    assert_eq!(list_all(store, 10, ScanFilter::All).await.expect("a listing").len(), 1);
}

#[tokio::test]
async fn tls_works_with_a_custom_ca() {
    let certificates = Certificates::new();
    let server = RedisServer::builder().tls(certificates.files()).start();
    let port = server.tls_port().expect("a TLS port");
    for host in ["127.0.0.1", "localhost"] {
        let given = redis_config(&server);
        grant(&server, host, "");
        let config = RedisConfig {
            url: format!("rediss://{host}:{port}/0"),
            namespace: host.to_owned(),
            ca_pem: Some(certificates.ca_pem.clone().into_bytes()),
            ..given
        };
        every_call_works(&redis_store(config).await).await;
    }
}

#[tokio::test]
async fn a_certificate_from_an_untrusted_ca_is_refused() {
    let (ours, theirs) = (Certificates::new(), Certificates::new());
    let server = RedisServer::builder().tls(theirs.files()).start();
    let port = server.tls_port().expect("a TLS port");
    let message = problem(RedisConfig {
        url: format!("rediss://127.0.0.1:{port}/0"),
        ca_pem: Some(ours.ca_pem.into_bytes()),
        ..redis_config(&server)
    })
    .await;
    assert!(message.contains("TLS failed"), "{message}");
}

#[tokio::test]
async fn a_certificate_for_another_host_is_refused() {
    let certificates = Certificates::of(&["other.example"]);
    let server = RedisServer::builder().tls(certificates.files()).start();
    let port = server.tls_port().expect("a TLS port");
    let message = problem(RedisConfig {
        url: format!("rediss://127.0.0.1:{port}/0"),
        ca_pem: Some(certificates.ca_pem.into_bytes()),
        ..redis_config(&server)
    })
    .await;
    assert!(message.contains("TLS failed"), "{message}");
}

#[tokio::test]
async fn the_documented_rights_suffice_for_another_database() {
    let server = RedisServer::start();
    let url = format!("redis://127.0.0.1:{}/2", server.port());
    every_call_works(&redis_store(RedisConfig { url, ..redis_config(&server) }).await).await;
}

#[tokio::test]
async fn a_missing_right_is_reported() {
    let server = RedisServer::start();
    let config = redis_config(&server);
    grant(&server, NAMESPACE, "-info");
    let message = problem(config).await;
    assert!(message.contains("lacks a right") && message.contains("info"), "{message}");
}

const OPTIONAL_RIGHTS: [&str; 4] = ["+wait", "+publish", "+subscribe", "+unsubscribe"];

#[tokio::test]
async fn every_required_right_is_needed() {
    let server = RedisServer::start();
    // Database 2, so that `select` is needed.
    let url = format!("redis://127.0.0.1:{}/2", server.port());
    let config = RedisConfig { url, ..redis_config(&server) };
    every_call_works(&redis_store(config.clone()).await).await;
    for right in REDIS_RIGHTS.split(' ').filter(|right| !OPTIONAL_RIGHTS.contains(right)) {
        grant(&server, NAMESPACE, &right.replace('+', "-"));
        let store = RedisStore::new(config.clone()).expect("good settings");
        let within = Duration::from_millis(300);
        let works = store.ready(within).await.ready && all_calls(&store).await.is_ok();
        assert!(!works, "everything works without {right}");
        grant(&server, NAMESPACE, right);
    }
}

/// Reserves, releases and lists.
async fn all_calls(store: &RedisStore) -> Result<(), oncegate_store::Error> {
    let n = u64::from(std::process::id());
    store.reserve(&id(n), reserve(1), None).await?;
    let release = Release { owner: reserve(1).owner, fence: None };
    store.release(&id(n), release).await?;
    list_all(store, 10, ScanFilter::All).await.map(drop)
}

#[tokio::test]
async fn a_wrong_password_is_reported_but_not_shown() {
    let server = RedisServer::start();
    let config = RedisConfig { password: Some("gu3ss".to_owned()), ..redis_config(&server) };
    assert!(!format!("{config:?}").contains("gu3ss"));
    let message = problem(config).await;
    assert!(message.contains("did not accept"), "{message}");
    assert!(!message.contains("gu3ss"), "{message}");
}

#[tokio::test]
async fn sentinels_and_servers_behind_tls() {
    let certificates = Certificates::new();
    let setup = RedisSentinel::builder()
        .tls(certificates.files())
        .acl(&user(REDIS_RIGHTS), &user(REDIS_SENTINEL_RIGHTS))
        .start();
    let config = RedisConfig {
        url: setup.url(),
        sentinel_username: topology_config().username,
        sentinel_password: topology_config().password,
        ca_pem: Some(certificates.ca_pem.clone().into_bytes()),
        ..topology_config()
    };
    assert!(config.url.starts_with("rediss+sentinel://"));
    every_call_works(&redis_store(config).await).await;
}

#[tokio::test]
async fn a_cluster_behind_tls() {
    let certificates = Certificates::new();
    let cluster = RedisCluster::builder()
        .tls(certificates.files())
        .acl(&user(&format!("{REDIS_RIGHTS} {REDIS_CLUSTER_RIGHTS}")))
        .start();
    let config = RedisConfig {
        url: cluster.url(),
        ca_pem: Some(certificates.ca_pem.clone().into_bytes()),
        ..topology_config()
    };
    assert!(config.url.starts_with("rediss+cluster://"));
    every_call_works(&redis_store(config).await).await;
}

#[tokio::test]
async fn a_node_with_an_ip_address_may_have_a_certificate_for_the_name_in_the_url() {
    let certificates = Certificates::of(&["localhost"]);
    let cluster = RedisCluster::builder()
        .tls(certificates.files())
        .acl(&user(&format!("{REDIS_RIGHTS} {REDIS_CLUSTER_RIGHTS}")))
        .start();
    let ca_pem = Some(certificates.ca_pem.clone().into_bytes());
    let config = |url| RedisConfig { url, ca_pem: ca_pem.clone(), ..topology_config() };
    let named = cluster.url().replace("127.0.0.1", "localhost");
    every_call_works(&redis_store(config(named.clone())).await).await;

    let message = problem(config(cluster.url())).await;
    assert!(message.contains("TLS failed"), "the URL has no name: {message}");

    // The first node is still the one in the URL, and names one that another CA has signed.
    let stranger = Certificates::of(&["localhost"]);
    let files = stranger.files();
    let [cert, key] = [files.cert, files.key].map(|file| file.display().to_string());
    let command = ["CONFIG", "SET", "tls-cert-file", &cert, "tls-key-file", &key];
    assert_eq!(cluster.node(2).cli(&command), "OK");
    let store = RedisStore::new(config(named)).expect("good settings");
    let refused = async {
        while !store.health().warnings.iter().any(|warning| warning.text.contains("TLS failed")) {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(TIMEOUT, refused).await.expect("that node is refused");
}

#[tokio::test]
async fn another_namespace_is_out_of_the_users_reach() {
    let server = RedisServer::start();
    let config = redis_config(&server);
    let config = RedisConfig { namespace: "elsewhere".to_owned(), ..config };
    let store = RedisStore::new(config).expect("good settings");
    until_refusing(&store, "lacks a right").await;
    let denied = store.reserve(&id(1), reserve(1), None).await.expect_err("not its keys");
    assert_eq!(denied.code(), "store-denied", "{denied:?}");
}

/// Waits until the store reports that Redis refuses requests.
async fn until_refusing(store: &RedisStore, why: &str) {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        let health = store.ready(Duration::from_millis(20)).await;
        let problem = health.problem.unwrap_or_default();
        if problem.contains("refuses what requests need") {
            assert!(!health.ready && problem.contains(why), "{problem}");
            return;
        }
        assert!(Instant::now() < deadline, "{problem:?}");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

async fn until_ready(store: &RedisStore) {
    let again = async {
        while !store.health().ready {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(TIMEOUT, again).await.expect("ready without a new connection");
}

/// A connection alone does not make the store ready: Redis must accept writes.
#[tokio::test]
async fn a_user_without_the_rights_that_requests_need_is_not_ready() {
    let server = RedisServer::start();
    let config = redis_config(&server);
    for (without, with) in [
        (format!("resetkeys %R~{NAMESPACE}:*"), format!("resetkeys ~{NAMESPACE}:*")),
        ("-set".to_owned(), "+set".to_owned()),
        ("-evalsha".to_owned(), "+evalsha".to_owned()),
    ] {
        grant(&server, NAMESPACE, &without);
        let store = RedisStore::new(config.clone()).expect("good settings");
        until_refusing(&store, "lacks a right").await;
        grant(&server, NAMESPACE, &with);
        until_ready(&store).await;
        every_call_works(&store).await;
        server.cli(&["FLUSHALL"]);
    }
}

/// Each of these settings makes Redis refuse every reservation.
#[tokio::test]
async fn a_redis_that_takes_no_writes_is_not_ready_until_it_does() {
    let server = RedisServer::start();
    let store = redis_store(redis_config(&server)).await;
    for (setting, refusing, taking, why) in [
        ("maxmemory", "1", "0", "Redis is full"),
        ("min-replicas-to-write", "1", "0", "fewer replicas"),
    ] {
        assert_eq!(server.cli(&["CONFIG", "SET", setting, refusing]), "OK");
        // A refused call triggers a check before the periodic one.
        store.reserve(&id(1), reserve(1), None).await.expect_err("refused");
        until_refusing(&store, why).await;
        assert_eq!(server.cli(&["CONFIG", "SET", setting, taking]), "OK");
        until_ready(&store).await;
    }
    assert_eq!(store.reconnects(), 0);
    assert_eq!(server.cli(&["DBSIZE"]), "0", "nothing is left behind");
}

/// In a cluster, the write check uses a key that belongs to each node.
#[tokio::test]
async fn nodes_of_a_cluster_that_take_no_writes_are_not_ready() {
    let cluster = RedisCluster::builder()
        .acl(&user(&format!("{REDIS_RIGHTS} {REDIS_CLUSTER_RIGHTS}")))
        .start();
    let config = RedisConfig { url: cluster.url(), ..topology_config() };
    let store = redis_store(config).await;
    let all = |bytes: &str| {
        (0..3).for_each(|node| {
            assert_eq!(cluster.node(node).cli(&["CONFIG", "SET", "maxmemory", bytes]), "OK");
        });
    };
    all("1");
    for n in 0..20 {
        store.reserve(&id(n), reserve(1), None).await.expect_err("refused");
    }
    until_refusing(&store, "Redis is full").await;
    all("0");
    until_ready(&store).await;
}
