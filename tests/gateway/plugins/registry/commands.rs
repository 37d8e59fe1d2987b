//! `plugin push`, and what `check` makes of addresses, credentials and servers.

use std::os::unix::fs::PermissionsExt;

use oncegate_test_support::operator::{CommandOutput, run};
use oncegate_test_support::{Gate, Reply, Upstream, guests};
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;

use super::mock::{IDENTITY_TOKEN, Login, PASSWORD, REPOSITORY, auth, digest};
use super::{Site, assert_ends, pin};
use crate::common::repository;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn push_publishes_the_cncf_layout_and_prints_the_line_for_the_policy() {
    let site = Site::new(Login::Token).await;
    let component = guests::header_key();
    guests::write(site.directory.path(), "key.wasm", component);
    guests::write(site.directory.path(), "broken.wasm", &component[..100]);
    let ca = site.registry.certificates.files().ca;
    let plugin = |arguments: &[&str]| {
        run(site.command().arg("plugin").args(arguments).env("SSL_CERT_FILE", &ca))
    };
    let target = format!("oci://{}/{REPOSITORY}:1.0", site.registry.address);
    let push = |file| plugin(&["push", file, &target, "--wall-time", "5000"]);
    assert_ends(&push("broken.wasm"), 2, "broken.wasm");
    assert_eq!(site.registry.server.runs(), 0);
    assert_ends(&push("key.wasm"), 1, "No credentials for it");

    site.log_in(&json!({ "auth": auth(PASSWORD) }));
    let pushed = push("key.wasm");
    assert_ends(&pushed, 0, &target);
    let manifest = site.registry.stored("1.0");
    let address = format!("oci://{}/{REPOSITORY}@{}", site.registry.address, digest(&manifest));
    assert_eq!(pushed.out, format!("component = {address:?}\n"));
    assert_eq!(push("key.wasm").out, pushed.out);

    let manifest: Value = serde_json::from_slice(&manifest).expect("JSON");
    assert_eq!(manifest["mediaType"], "application/vnd.oci.image.manifest.v1+json");
    assert_eq!(manifest["config"]["mediaType"], "application/vnd.wasm.config.v0+json");
    assert_eq!(manifest["layers"][0]["mediaType"], "application/wasm");
    let config = site.registry.stored(manifest["config"]["digest"].as_str().expect("a digest"));
    let config: Value = serde_json::from_slice(&config).expect("JSON");
    assert_eq!([&config["architecture"], &config["os"]], ["wasm", "wasip2"]);
    assert_eq!(config["layerDigests"], json!([digest(component)]));
    let inspected = plugin(&["inspect", &address, "--json"]).json();
    assert_eq!(inspected, plugin(&["inspect", "key.wasm", "--json"]).json());
    assert_eq!(config["component"]["exports"], inspected["exports"]);
}

/// Policies name a plugin by this digest, so neither the manifest nor its configuration may change a byte.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn push_gives_a_component_the_digest_that_release_0_4_gave_it() {
    let site = Site::new(Login::Basic).await;
    site.log_in(&json!({ "auth": auth(PASSWORD) }));
    let component = repository().join("tests/plugins/released/1.0/order-key-c.wasm");
    let target = format!("oci://{}/{REPOSITORY}:1.0", site.registry.address);
    let mut command = site.command();
    command.args(["plugin", "push", "--wall-time", "5000"]).arg(component).arg(target);
    command.env("SSL_CERT_FILE", site.registry.certificates.files().ca);
    assert_ends(&run(&mut command), 0, "pushed");
    let manifest = site.registry.stored("1.0");
    let released = "sha256:e6f137c6d36f5f90467e9d4d49111d2e27ff5a24ffaf32832760133ba9f747b1";
    assert_eq!(digest(&manifest), released, "{}", String::from_utf8_lossy(&manifest));
}

fn push_to(site: &Site, server: &str, more: &[&str]) -> CommandOutput {
    guests::write(site.directory.path(), "key.wasm", guests::header_key());
    let target = format!("oci://{server}/{REPOSITORY}:1.0");
    let mut command = site.command();
    command.args(["plugin", "push", "key.wasm", &target, "--wall-time", "5000"]).args(more);
    run(command.env("SSL_CERT_FILE", site.registry.certificates.files().ca))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn push_logs_in_at_a_registry_that_challenges_only_writes() {
    let site = Site::new(Login::BasicForWrites).await;
    site.log_in(&json!({ "auth": auth(PASSWORD) }));
    assert_ends(&push_to(&site, &site.registry.address.to_string(), &[]), 0, "pushed");
    assert_eq!(site.registry.stored(&digest(guests::header_key())), guests::header_key());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_upload_keeps_tls_and_takes_no_credentials_to_another_server() {
    let (site, storage) = (Site::new(Login::Basic).await, Upstream::start().await);
    let (secure, plain) =
        (site.registry.address.to_string(), site.registry.server.address().to_string());
    let entry = json!({ "auth": auth(PASSWORD) });
    site.docker_config(&json!({ "auths": { &secure: entry, &plain: entry } }));
    storage.always(|_| Reply::status(201));
    for status in [307, 202] {
        let elsewhere = format!("{}/upload", storage.url());
        site.registry.script("uploads", Reply::status(status).header("Location", &elsewhere));
        assert_ends(&push_to(&site, &secure, &[]), 1, "without TLS");
    }
    assert_eq!(storage.runs(), 0);
    assert_ends(&push_to(&site, &plain, &["--plain-http"]), 0, "pushed");
    assert_eq!(storage.runs(), 2);
    assert!(storage.executions().iter().all(|request| !request.headers.has("Authorization")));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_address_without_a_digest_is_refused_with_the_line_to_write() {
    let site = Site::new(Login::None).await;
    let pinned = site.registry.publish(guests::header_key());
    let repository = format!("oci://{}/{REPOSITORY}", site.registry.address);
    for (component, line) in [
        (repository.clone(), format!("component = {pinned:?}")),
        (format!("{repository}:latest"), format!("component = {pinned:?}")),
        (format!("{repository}:gone"), format!("component = \"{repository}@sha256:DIGEST\"")),
        (format!("https://{}/key.wasm", site.registry.address), "sha256 = \"DIGEST\"".to_owned()),
    ] {
        let output = site.check(&component, "");
        assert_ends(&output, 2, "policy.toml: plugin.own.component: ");
        assert_ends(&output, 2, &line);
    }
    let of_a_file = format!("{repository}@{}", digest(b"a .wasm file"));
    assert_ends(&site.check(&of_a_file, ""), 1, "that of the manifest, not of the .wasm file");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn credentials_come_from_an_identity_token_or_a_helper() {
    let site = Site::new(Login::Token).await;
    let address = site.registry.publish(guests::header_key());
    site.log_in(&json!({ "auth": auth(""), "identitytoken": IDENTITY_TOKEN }));
    assert_ends(&site.check(&address, ""), 0, "plugin downloaded");

    let server = site.registry.address.to_string();
    let response = json!({ "Username": "deploy", "Secret": PASSWORD });
    let script =
        format!("#!/bin/sh\nread -r at\n[ \"$1 $at\" = 'get {server}' ] && echo '{response}'\n");
    let helper = guests::write(site.directory.path(), "docker-credential-mock", script.as_bytes());
    std::fs::set_permissions(helper, PermissionsExt::from_mode(0o755)).expect("set");
    let check = || run(site.check_command(site.policy(&address, "")).env("PATH", site.path("")));
    site.docker_config(&json!({ "credsStore": "absent", "credHelpers": { server: "mock" } }));
    assert_ends(&check(), 0, "plugin downloaded");
    site.docker_config(&json!({ "credsStore": "absent" }));
    assert_ends(&check(), 1, "\"docker-credential-absent\" cannot run");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_redirect_keeps_tls_and_takes_no_credentials_to_another_server() {
    let mut site = Site::new(Login::Basic).await;
    site.log_in(&json!({ "auth": auth(PASSWORD) }));
    let address = site.registry.publish(guests::header_key());
    let storage = Upstream::start().await;
    let redirect = |to: &str| Reply::status(307).header("Location", to);
    let signed = format!("{}/blob?signature=secret", storage.url());
    site.registry.script(&digest(guests::header_key()), redirect(&signed));
    let refused = site.check(&address, "");
    assert_ends(&refused, 1, "without TLS");
    assert!(!refused.err.contains("signature") && storage.runs() == 0, "{refused:?}");

    site.settings = format!("plain_http = [\"{}\"]", storage.address());
    storage.next(redirect("/moved"));
    storage.next(Reply::status(200).body(guests::header_key()));
    assert_ends(&site.check(&address, ""), 0, "plugin downloaded");
    // Nor is the other server's own challenge answered.
    let challenge = format!("Bearer realm=\"{}/token\"", storage.url());
    storage.always(move |_| Reply::status(401).header("WWW-Authenticate", &challenge));
    assert_ends(&site.check(&address, ""), 1, "401");
    storage.always(move |_| redirect("/again"));
    assert_ends(&site.check(&address, ""), 1, "redirects");
    assert!(storage.executions().iter().all(|request| !request.headers.has("Authorization")));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_server_needs_a_trusted_certificate_or_an_entry_in_plain_http() {
    let mut site = Site::new(Login::None).await;
    let address = site.registry.publish(guests::header_key());
    let mut untrusting = site.check_command(site.policy(&address, ""));
    let other = oncegate_test_support::certificates::Certificates::new();
    std::fs::write(site.registry.certificates.files().ca, &other.ca_pem).expect("written");
    assert_ends(&run(&mut untrusting), 1, "invalid peer certificate");

    // Through a proxy, which is the mock without its TLS: the registry's own port is not used.
    let closed = Upstream::shut();
    let plain = address.replace(&site.registry.address.to_string(), &closed.address().to_string());
    site.settings = format!("plain_http = [\"{}\"]", closed.address());
    assert_ends(&site.check(&plain, ""), 1, "Connection refused");
    let mut proxied = site.check_command(site.policy(&plain, ""));
    proxied.env("HTTP_PROXY", site.registry.server.url());
    assert_ends(&run(&mut proxied), 0, "plugin downloaded");
}

/// A server that answers every request with this status and a body that never ends.
async fn endless(status: u16) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = listener.local_addr().expect("an address").to_string();
    tokio::spawn(async move {
        while let Ok((mut client, _)) = listener.accept().await {
            drop(client.read(&mut [0; 4096]).await);
            drop(client.write_all(format!("HTTP/1.1 {status} \r\n\r\n").as_bytes()).await);
            while client.write_all(&[b' '; 16384]).await.is_ok() {}
        }
    });
    address
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_endless_a_stalled_and_an_oversized_response_end_at_their_limits() {
    let mut site = Site::new(Login::None).await;
    let (fine, failing) = (endless(200).await, endless(500).await);
    site.settings = format!("plain_http = {:?}", [&fine, &failing]);
    let small = format!("{}[plugin_limits]\ncomponent_size = \"64KiB\"", pin(b""));
    for (component, code, reason) in [
        (format!("oci://{fine}/key@{}", digest(b"")), 1, "the limit of a manifest"),
        (format!("oci://{failing}/key@{}", digest(b"")), 1, "responded with 500"),
        (format!("http://{fine}/key.wasm"), 1, "more than 65536 bytes"),
        (site.registry.publish(&[0; 65537]), 2, "has 65537 bytes"),
    ] {
        assert_ends(&site.check(&component, &small), code, reason);
    }
    site.settings = "timeout = \"200ms\"".to_owned();
    site.registry.script("key.wasm", Reply::status(200).body("\0").then_after(&Gate::new(), "asm"));
    let stalled = site.check(&format!("https://{}/key.wasm", site.registry.address), &pin(b""));
    assert_ends(&stalled, 1, "timed out after 200ms");
}
