//! nginx in three roles: the upstream, a plain proxy, and an idempotency proxy in Lua.

use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Result;
use oncegate_test_support::redis::RedisServer;

use crate::process::{Process, free_address};

/// Modules that the Lua parts need; Debian's places.
const LUA: &str = "load_module /usr/lib/nginx/modules/ndk_http_module.so;\n\
                   load_module /usr/lib/nginx/modules/ngx_http_lua_module.so;\n";

/// What the upstream answers, about 300 bytes.
const RESPONSE: &str = r#"{"id":"ord_8F3KQ2","status":"accepted","currency":"EUR","amount":4999,"items":[{"sku":"A-1047","quantity":2,"price":1999},{"sku":"S-0001","quantity":1,"price":1001}],"customer":"cus_51XW","created":"2026-01-12T09:14:07Z","links":{"self":"/v1/orders/ord_8F3KQ2","cancel":"/v1/orders/ord_8F3KQ2/cancel"}}"#;

/// Only the proxies are compared, so an upstream never closes their connections.
const KEEP_CONNECTIONS: &str = "keepalive_requests 1000000000;\nkeepalive_timeout 1h;\n";

/// How long the upstream takes for paths that begin with `/slow` and do not say `?seconds=`.
const SLOW_SECONDS: &str = "0.05";

/// Answers everything at once, and `/slow` after a while. `/receipts` confirms the receipt, and
/// `/varied` has a random id in its response.
pub(crate) fn upstream(scratch: &Path) -> Result<Process> {
    upstream_with("", scratch)
}

/// The same, but every path has this response. With `?at=SECONDS`, it comes when that time since 1970 is
/// reached.
pub(crate) fn upstream_of(response: &str, scratch: &Path) -> Result<Process> {
    let file = scratch.join("answer.json");
    fs::write(&file, response)?;
    let location = format!(
        "location ~ . {{ content_by_lua_block {{\n\
         local answer = package.loaded.answer or io.open({file:?}):read('*a')\n\
         package.loaded.answer = answer\n\
         ngx.header.content_length = #answer\n\
         if ngx.var.arg_at then ngx.sleep(math.max(ngx.var.arg_at - ngx.now(), 0.001)) end\n\
         ngx.print(answer) }} }}\n"
    );
    upstream_with(&location, scratch)
}

/// The application behind the recipes: see `scripts/application.lua`. `key_set` has the keys that sign its users' tokens.
pub(crate) fn application(key_set: &str, has_http2: bool, scratch: &Path) -> Result<Process> {
    let address = free_address()?;
    let file = scratch.join("application.lua");
    fs::write(&file, include_str!("../../../scripts/application.lua"))?;
    let protocol = if has_http2 { "http2" } else { "" };
    let discovery =
        format!(r#"{{"issuer":"http://{address}","jwks_uri":"http://{address}/keys"}}"#);
    let server = format!(
        "listen {address} {protocol} backlog=4096;\n\
         default_type application/json;\n\
         client_body_buffer_size 512k;\n\
         location = /.well-known/openid-configuration {{ return 200 '{discovery}'; }}\n\
         location = /keys {{ return 200 '{key_set}'; }}\n\
         location = /me {{ return 200 '{{\"id\":\"$http_x_api_key\"}}'; }}\n\
         location = /lost {{ return 502; }}\n\
         location / {{ content_by_lua_file {file:?}; }}\n"
    );
    let http = format!("{KEEP_CONNECTIONS}init_by_lua_block {{ ORDER = '{RESPONSE}' }}\n");
    let setup = NginxSetup { workers: 1, modules: LUA, http: &http, server: &server };
    start("application", address, setup, scratch)
}

fn upstream_with(location: &str, scratch: &Path) -> Result<Process> {
    let address = free_address()?;
    let varied = RESPONSE.replacen("ord_8F3KQ2", "$request_id", 1);
    let server = format!(
        "{location}listen {address} backlog=4096;\n\
         default_type application/json;\n\
         client_max_body_size 64m;\n\
         location / {{ return 200 '{RESPONSE}'; }}\n\
         location = /receipts {{ add_header Idempotency-Receipt $http_idempotency_receipt; return 200 '{RESPONSE}'; }}\n\
         location = /varied {{ return 200 '{varied}'; }}\n\
         location /slow {{ content_by_lua_block {{ ngx.sleep(tonumber(ngx.var.arg_seconds or {SLOW_SECONDS})) ngx.print('{RESPONSE}') }} }}\n"
    );
    start(
        "upstream",
        address,
        NginxSetup { workers: 1, modules: LUA, http: KEEP_CONNECTIONS, server: &server },
        scratch,
    )
}

/// Passes everything on over kept connections.
pub(crate) fn proxy(upstream: SocketAddr, scratch: &Path) -> Result<Process> {
    proxy_with("nginx", "", "", upstream, scratch)
}

/// The same, but each piece of a response is passed on as soon as it arrives.
pub(crate) fn unbuffered_proxy(upstream: SocketAddr, scratch: &Path) -> Result<Process> {
    proxy_with("nginx-unbuffered", "", "proxy_buffering off;\n", upstream, scratch)
}

/// The same as [`proxy`], but it refuses requests with 503 while 1,024 are running, as the gateway does.
pub(crate) fn limited_proxy(upstream: SocketAddr, scratch: &Path) -> Result<Process> {
    let zone = "limit_conn_zone $server_port zone=all:1m;\nlimit_conn_log_level info;\n";
    proxy_with("nginx-limited", zone, "limit_conn all 1024;\n", upstream, scratch)
}

/// The same as [`proxy`], with TLS 1.3. The groups are named, because a machine's OpenSSL may prefer a slow one.
pub(crate) fn tls_proxy(
    upstream: SocketAddr,
    [certificate, key]: &[PathBuf; 2],
    scratch: &Path,
) -> Result<Process> {
    let address = free_address()?;
    let server = format!(
        "listen {address} ssl reuseport backlog=4096;\n\
         ssl_certificate {certificate:?};\nssl_certificate_key {key:?};\n\
         ssl_protocols TLSv1.3;\nssl_ecdh_curve X25519:prime256v1:secp384r1;\n\
         location / {{\n{PASS_ON}}}\n"
    );
    let setup = NginxSetup { workers: 2, modules: "", http: &service(upstream), server: &server };
    start("nginx-tls", address, setup, scratch)
}

/// `http` has directives for the whole proxy, and `directives` those for its location.
fn proxy_with(
    name: &str,
    http: &str,
    directives: &str,
    upstream: SocketAddr,
    scratch: &Path,
) -> Result<Process> {
    let address = free_address()?;
    let server = format!(
        "listen {address} reuseport backlog=4096;\nlocation / {{\n{PASS_ON}{directives}}}\n"
    );
    let http = format!("{http}{}", service(upstream));
    start(
        name,
        address,
        NginxSetup { workers: 2, modules: "", http: &http, server: &server },
        scratch,
    )
}

/// Returns the digests under which Redis knows the scripts of [`with_lua`].
pub(crate) fn load_scripts(redis: &RedisServer) -> [String; 2] {
    [include_str!("../../../scripts/reserve.lua"), include_str!("../../../scripts/complete.lua")]
        .map(|script| redis.cli(&["SCRIPT", "LOAD", script]))
}

/// The duties of the gateway, put together from the Lua module and Redis.
pub(crate) fn with_lua(
    upstream: SocketAddr,
    redis_port: u16,
    scripts: &[String; 2],
    scratch: &Path,
) -> Result<Process> {
    let address = free_address()?;
    let file = scratch.join("once.lua");
    fs::write(&file, include_str!("../../../scripts/once.lua"))?;
    let [reserve, complete] = scripts;
    let http = format!(
        "{}init_by_lua_block {{\n\
         REDIS_PORT, RESERVE, COMPLETE = {redis_port}, '{reserve}', '{complete}'\n}}\n",
        service(upstream)
    );
    let server = format!(
        "listen {address} reuseport backlog=4096;\n\
         location / {{ content_by_lua_file {}; }}\n\
         location /open {{\n{PASS_ON}}}\n\
         location = /service {{\ninternal;\n{PASS_ON}}}\n",
        file.display()
    );
    let setup = NginxSetup { workers: 2, modules: LUA, http: &http, server: &server };
    start("nginx-lua", address, setup, scratch)
}

const PASS_ON: &str = "proxy_pass http://service;\n\
                       proxy_http_version 1.1;\n\
                       proxy_set_header Connection '';\n";

fn service(upstream: SocketAddr) -> String {
    format!(
        "upstream service {{ server {upstream}; keepalive 256; keepalive_requests 1000000000; }}\n"
    )
}

struct NginxSetup<'a> {
    workers: usize,
    modules: &'a str,
    http: &'a str,
    server: &'a str,
}

fn start(
    name: &str,
    address: SocketAddr,
    setup: NginxSetup<'_>,
    scratch: &Path,
) -> Result<Process> {
    let directory = scratch.join(name);
    fs::create_dir_all(&directory)?;
    let NginxSetup { workers, modules, http, server } = setup;
    let temporary: String = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"]
        .map(|kind| format!("{kind}_temp_path {kind};\n"))
        .concat();
    // Under root, workers would run as `nobody`, who cannot write here. Other users' nginx ignores
    // `user`.
    let text = format!(
        "{modules}user root;\ndaemon off;\nworker_processes {workers};\npid pid;\nerror_log stderr warn;\n\
         worker_rlimit_nofile 40000;\nevents {{ worker_connections 16000; }}\n\
         http {{\naccess_log off;\n{temporary}{http}server {{\n{server}}}\n}}\n"
    );
    let file = directory.join("nginx.conf");
    fs::write(&file, text)?;
    let mut command = Command::new("nginx");
    command.args(["-e", "stderr", "-p"]).arg(&directory).arg("-c").arg(&file);
    Process::start(name, &command, address, scratch)
}
