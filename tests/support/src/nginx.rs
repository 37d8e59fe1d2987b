//! How nginx is started, and nginx as an upstream whose access log counts the executions.

use std::net::SocketAddr;

use crate::program::{Program, Running};

/// One server; `{options}` and `{server}` are the caller's. For another configuration, replace `files` by [`MAIN`]
/// and your `http.conf`.
pub const NGINX: Program = Program {
    name: "nginx",
    command: "nginx",
    arguments: &["-e", "stderr", "-p", "{dir}", "-c", "{dir}/nginx.conf"],
    files: &[MAIN, ("http.conf", ONE_SERVER)],
    version: &["-v"],
};

/// The file that every nginx of the tests has. It includes `http.conf`.
pub const MAIN: (&str, &str) = ("nginx.conf", include_str!("../nginx.conf"));

const ONE_SERVER: &str = "\
log_format key '$http_idempotency_key';
access_log {dir}/access.log key;
server {
    listen 127.0.0.1:{port} {options};
    {server}
}
";

/// A running nginx with one server. Ended when dropped.
pub struct Nginx(Running);

impl Nginx {
    /// Starts one. `options` follow the address in `listen`, such as `ssl http2`; `server` is the
    /// rest of the server's block.
    pub async fn start(options: &str, server: &str) -> Self {
        let running = NGINX.start_with(&[("options", options), ("server", server)]).await;
        Self(running.expect("nginx can be run: tests/setup.sh test installs it"))
    }

    /// Where it listens.
    pub fn address(&self) -> SocketAddr {
        self.0.address()
    }

    /// What it executed: the key of each request that it answered, in order.
    pub fn keys(&self) -> Vec<String> {
        let log = self.0.file("access.log");
        String::from_utf8_lossy(&log).lines().map(str::to_owned).collect()
    }
}
