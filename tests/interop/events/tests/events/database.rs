//! Connections as providers give them: TLS modes, certificates, passwords, poolers and failovers.

use std::fs;

use oncegate_events_tests::process::CommandOutput;
use oncegate_events_tests::shop::{configuration, database, status, write};
use oncegate_events_tests::{EventsProcess, Pooler, Postgres};
use oncegate_test_support::Port;
use oncegate_test_support::wait::until;
use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair, date_time_ymd,
};

use crate::outbox::{World, assert_told};

const FITS: &str = "its table fits";

fn parameters(common_name: &str, names: &[&str], is_ca: bool) -> CertificateParams {
    let names: Vec<String> = names.iter().map(|name| (*name).to_owned()).collect();
    let mut parameters = CertificateParams::new(names).expect("parameters");
    parameters.distinguished_name.push(DnType::CommonName, common_name);
    if is_ca {
        parameters.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    }
    parameters
}

/// `check` with this connection string, and more lines for `[database]`.
fn check(url: &str, more: &str) -> CommandOutput {
    let configuration = configuration(url, "http://127.0.0.1:1", "");
    EventsProcess::run(
        &configuration.replace("[gateway]", &format!("{more}\n[gateway]")),
        &["check"],
    )
}

#[tokio::test]
#[ignore = "needs PostgreSQL: make events-test"]
async fn each_tls_mode_checks_what_it_promises() {
    let server = Postgres::start().await;
    database(&server, "shop")
        .await
        .batch_execute("CREATE ROLE signed LOGIN SUPERUSER")
        .await
        .expect("a role");
    let authority = |name| {
        let key = KeyPair::generate().expect("a key");
        CertifiedIssuer::self_signed(parameters(name, &[], true), key).expect("a CA")
    };
    let (ca, key) = (authority("ours"), KeyPair::generate().expect("a key"));
    let signed =
        |name, names| parameters(name, names, false).signed_by(&key, &ca).expect("signed").pem();
    let (ours, other) =
        (server.file("ca.pem", &ca.pem()), server.file("other.pem", &authority("other").pem()));
    let (client, key_file) = (
        server.file("client.pem", &signed("signed", &[])),
        server.file("key.pem", &key.serialize_pem()),
    );
    let url = server.url("shop");
    assert_told(&check(&format!("{url}?sslmode=require"), ""), 1, "does not support TLS");

    let rules = "host postgres all 127.0.0.1/32 trust\nhostssl all signed 127.0.0.1/32 cert\n\
                 hostssl all all 127.0.0.1/32 trust\n";
    let shown = server.file("server.pem", &signed("db", &["db.example"]));
    let files = [
        ("ssl_cert_file", &*shown),
        ("ssl_key_file", &key_file),
        ("ssl_ca_file", &ours),
        ("ssl", "on"),
    ];
    server.configure(&files, rules).await;
    let (ca_file, unchecked) = (format!("ca_file = {ours:?}"), "check_certificate = false");
    let named =
        format!("sslmode=verify-full&sslrootcert={ours}&host=db.example&hostaddr=127.0.0.1");
    for (query, more, code, part) in [
        ("", "", 0, FITS),
        ("", &ca_file, 1, "not valid for name"),
        (&format!("sslrootcert={ours}"), "", 0, FITS),
        (&format!("sslrootcert={other}"), "", 1, "UnknownIssuer"),
        ("sslmode=allow", "", 0, FITS),
        ("sslmode=disable", "", 1, "no encryption"),
        ("sslmode=require", "", 1, "invalid peer certificate"),
        ("sslmode=require", &ca_file, 1, "not valid for name"),
        ("sslmode=require", unchecked, 0, FITS),
        (&format!("sslmode=require&sslrootcert={ours}"), "", 0, FITS),
        (&format!("sslmode=require&sslrootcert={other}"), "", 1, "UnknownIssuer"),
        ("sslmode=verify-ca", &ca_file, 0, FITS),
        ("sslmode=verify-ca", "", 2, "needs `sslrootcert`"),
        ("sslmode=verify-full", &ca_file, 1, "not valid for name"),
        ("sslmode=verify-full", unchecked, 2, "must have `sslmode=require`"),
        (&named, "", 0, FITS),
        (&format!("{named}&user=signed"), "", 1, "client certificate"),
        (&format!("{named}&user=signed&sslcert={client}&sslkey={key_file}"), "", 0, FITS),
    ] {
        assert_told(&check(&format!("{url}?{query}"), more), code, part);
    }

    // What `openssl req -x509` makes: self-signed, and marked as a CA.
    let mut expired = parameters("127.0.0.1", &[], true);
    expired.not_after = date_time_ymd(2001, 1, 1);
    for (own, code, part) in [
        (parameters("db", &["127.0.0.1"], true), 0, FITS),
        (parameters("127.0.0.1", &[], true), 0, FITS),
        (parameters("127.0.0.1", &["db.example"], true), 1, "not valid for name"),
        (expired, 1, "Expired"),
    ] {
        server.file("server.pem", &own.self_signed(&key).expect("signed").pem());
        server.configure(&[], rules).await;
        assert_told(
            &check(&format!("{url}?sslmode=require"), &format!("ca_file = {shown:?}")),
            code,
            part,
        );
        assert_told(
            &check(&format!("{url}?sslmode=verify-ca"), &ca_file),
            1,
            "invalid peer certificate",
        );
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL: make events-test"]
async fn a_password_in_a_file_can_change_while_the_relay_runs() {
    let world = World::start().await;
    world.sql("CREATE ROLE relay LOGIN SUPERUSER PASSWORD 'first'").await;
    let rules = "host all relay 127.0.0.1/32 scram-sha-256\nhost all all 127.0.0.1/32 trust\n";
    world.server.configure(&[], rules).await;
    let pairs = format!("host=127.0.0.1 port={} dbname=shop user=relay", world.server.port());
    let passfile = world.server.file("pgpass", "127.0.0.1:*:shop:relay:first\n");
    assert_told(&check(&format!("{pairs} passfile={passfile}"), ""), 0, FITS);
    assert_told(&check(&pairs, "password = \"hunter2\""), 1, "password authentication failed");
    let file = world.server.file("password", "\u{feff}first\r\n");
    let configuration = configuration(&pairs, &world.gateway.url(), "");
    let configuration =
        configuration.replace("[gateway]", &format!("password_file = {file:?}\n[gateway]"));
    let _relay = EventsProcess::start(&configuration).await;
    world.until_status(&write(&world.outbox, "a", "1").await, "PUBLISHED").await;
    fs::write(&file, "second").expect("a file can be written");
    world.sql("ALTER ROLE relay PASSWORD 'second'").await;
    world
        .sql("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = 'relay'")
        .await;
    world.until_status(&write(&world.outbox, "a", "2").await, "PUBLISHED").await;
}

#[tokio::test]
#[ignore = "needs PostgreSQL and PgBouncer: make events-test"]
async fn relays_behind_a_pooler_send_each_row_once_in_order_and_leave_no_settings() {
    let world = World::start().await;
    world.sql("ALTER DATABASE shop SET default_transaction_isolation = 'repeatable read'").await;
    let pooler = Pooler::start(&world.server).await;
    assert_told(&check(&pooler.url("shop"), ""), 0, FITS);
    world.sql("INSERT INTO outbox_event (aggregate_id, payload) SELECT n % 5, to_jsonb(n) FROM generate_series(1, 100) n").await;
    let configuration = configuration(&pooler.url("shop"), &world.gateway.url(), "in_flight = 7");
    let _relays =
        [EventsProcess::start(&configuration).await, EventsProcess::start(&configuration).await];
    world.until_count("outbox_event WHERE status = 'PUBLISHED'", 100).await;
    assert_eq!(world.gateway.metrics().await.requests() as usize, 100);
    let mut numbers: Vec<u32> =
        world.bodies().iter().map(|body| body.parse().expect("a number")).collect();
    numbers.sort_by_key(|n| n % 5);
    assert!(numbers.is_sorted_by_key(|n| (n % 5, *n)), "{numbers:?}");
    let (client, connection) =
        tokio_postgres::connect(&pooler.url("shop"), tokio_postgres::NoTls).await.expect("a login");
    tokio::spawn(connection);
    for _ in 0..8 {
        let changed = "SELECT name FROM pg_settings WHERE source = 'session' AND name ~ 'timeout|jit|enable_'";
        assert!(client.query_typed(changed, &[]).await.expect("settings").is_empty());
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL: make events-test"]
async fn a_relay_follows_the_server_that_accepts_writes() {
    let (world, second, closed) = (World::start().await, Postgres::start().await, Port::reserve());
    let promoted = database(&second, "shop").await;
    let late = write(&promoted, "a", "2").await;
    let rules = "host all all 127.0.0.1/32 trust\n";
    second.configure(&[("default_transaction_read_only", "on")], rules).await;
    assert_told(&check(&second.url("shop"), ""), 1, "read-only");
    let hosts = [closed.number(), second.port(), world.server.port()]
        .map(|port| format!("127.0.0.1:{port}"));
    let url = format!("postgres://events@{}/shop", hosts.join(","));
    let _relay = EventsProcess::start(&configuration(&url, &world.gateway.url(), "")).await;
    world.until_status(&write(&world.outbox, "a", "1").await, "PUBLISHED").await;
    // The old primary keeps its connections.
    world.server.configure(&[("default_transaction_read_only", "on")], rules).await;
    second.configure(&[("default_transaction_read_only", "off")], rules).await;
    until("the row of the new primary", async || {
        (status(&promoted, &late).await == "PUBLISHED").then_some(())
    })
    .await;
    assert_eq!(world.bodies(), ["1", "2"]);
}
