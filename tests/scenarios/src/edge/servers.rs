//! Third-party servers as origins. Each sends empty responses, echoes the request line in `X-Saw`,
//! and logs every request.

use std::io;
use std::net::SocketAddr;

use oncegate_test_support::nginx;
use oncegate_test_support::program::{Program, Running};

use super::origin::OriginRequest;

const SERVERS: [Program; 4] = [
    Program {
        files: &[
            nginx::MAIN,
            (
                "http.conf",
                r#"
log_format asked "$request_method $request_uri";
access_log {dir}/printed asked;
large_client_header_buffers 8 64k;
keepalive_requests 100000;
# It reads a body whole only to pass it on, so it passes it on to itself.
server {
    listen 127.0.0.1:{port};
    client_max_body_size 0;
    location / {
        proxy_pass http://unix:{dir}/inner;
    }
}
server {
    listen unix:{dir}/inner;
    access_log off;
    client_max_body_size 0;
    location / {
        add_header X-Saw "$request_method $request_uri" always;
        return 200 "";
    }
}
"#,
            ),
        ],
        ..nginx::NGINX
    },
    Program {
        name: "Apache",
        command: "apache2",
        arguments: &["-D", "FOREGROUND", "-d", "{dir}", "-f", "{dir}/configuration"],
        files: &[(
            "configuration",
            r#"
LoadModule mpm_event_module /usr/lib/apache2/modules/mod_mpm_event.so
LoadModule authz_core_module /usr/lib/apache2/modules/mod_authz_core.so
LoadModule headers_module /usr/lib/apache2/modules/mod_headers.so
LoadModule rewrite_module /usr/lib/apache2/modules/mod_rewrite.so
ServerName origin.test
Listen 127.0.0.1:{port}
PidFile {dir}/pid
DefaultRuntimeDir {dir}
Mutex file:{dir}
User nobody
Group nogroup
ErrorLog {dir}/errors
CustomLog {dir}/printed "%r"
DocumentRoot {dir}
KeepAlive On
MaxKeepAliveRequests 0
RewriteEngine On
RewriteRule ^ - [R=204]
Header always set X-Saw "expr=%{THE_REQUEST}"
"#,
        )],
        version: &[],
    },
    Program {
        name: "HAProxy",
        command: "haproxy",
        arguments: &["-db", "-f", "{dir}/configuration"],
        files: &[(
            "configuration",
            r#"
global
    log stdout format raw local0
defaults
    mode http
    timeout client 30s
    timeout connect 1s
    timeout server 30s
    option dontlognull
frontend origin
    bind 127.0.0.1:{port}
    log global
    log-format "%HM %HU"
    http-request wait-for-body time 5s
    http-request return status 200 hdr X-Saw "%[method] %[url]"
"#,
        )],
        version: &[],
    },
    Program {
        name: "Node",
        command: "node",
        arguments: &["--max-http-header-size=65536", "{dir}/configuration"],
        files: &[(
            "configuration",
            r#"
const http = require("node:http");
const server = http.createServer((request, response) => {
    let body = 0;
    request.on("data", (piece) => { body += piece.length; });
    request.on("end", () => {
        console.log(`${request.method} ${request.url} ${body}`);
        response.setHeader("X-Saw", `${request.method} ${request.url}`);
        response.setHeader("Content-Length", 0);
        response.end();
    });
});
server.listen({port}, "127.0.0.1");
"#,
        )],
        version: &[],
    },
];

/// A running server. Stopped on drop.
pub struct Server {
    running: Running,
    /// How much of its request log has been read.
    taken: usize,
}

impl Server {
    /// Starts all four. The error names the one that is not installed or does not start.
    pub async fn start_all() -> io::Result<Vec<Self>> {
        let mut servers = Vec::new();
        for program in &SERVERS {
            servers.push(Self { running: program.start().await?, taken: 0 });
        }
        Ok(servers)
    }

    /// Starts nginx alone. It is a proxy in front of itself.
    pub async fn start_nginx() -> io::Result<Self> {
        Ok(Self { running: SERVERS[0].start().await?, taken: 0 })
    }

    /// Its display name.
    pub fn name(&self) -> &'static str {
        self.running.name()
    }

    /// Where it listens.
    pub fn address(&self) -> SocketAddr {
        self.running.address()
    }

    /// The requests logged since the last call.
    pub(super) fn take(&mut self) -> Vec<Result<OriginRequest, String>> {
        let journal = self.running.printed();
        let new = journal.get(self.taken..).unwrap_or_default();
        // The last line may still be being written.
        let whole = new.iter().rposition(|byte| *byte == b'\n').map_or(0, |end| end + 1);
        self.taken += whole;
        String::from_utf8_lossy(&new[..whole]).lines().map(|line| Ok(asked(line))).collect()
    }
}

/// `METHOD target`, perhaps with the version or with the length of the body behind it.
fn asked(line: &str) -> OriginRequest {
    let mut words = line.split(' ');
    let line = [words.next(), words.next()].map(Option::unwrap_or_default).join(" ");
    OriginRequest { line, body: words.next().and_then(|length| length.parse().ok()) }
}
