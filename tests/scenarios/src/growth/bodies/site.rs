//! A recipe as `init` writes it, in a gateway with little memory, and its client.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use bytes::Bytes;
use oncegate_test_support::gateway::{Launch, beside_us, binary};
use oncegate_test_support::shapes::Shape;
use oncegate_test_support::{Connection, Gateway, Reply, Request, Upstream, http2, operator};
use tempfile::TempDir;
use tokio::io::AsyncWriteExt as _;
use tokio::net::TcpStream;

use super::rows::{Row, Way, gzip};
use crate::misconfigure::api::{Api, WRITE};

pub(super) const LIMIT_MIB: u64 = 512;
pub(super) const SMALL_BYTES: usize = 2_000;
/// Under that limit, `overload.body_memory` admits no larger body, whatever the route allows.
const BODY_MIB_MAX: usize = 58;
/// A debug build may parse twenty bodies before this one.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(900);

const SETTINGS: [(&str, &str); 8] = [
    ("ONCEGATE_LISTENER__ADDRESS", "127.0.0.1:0"),
    ("ONCEGATE_ADMIN__ADDRESS", "127.0.0.1:0"),
    ("ONCEGATE_PLUGIN_CACHE__SECRET", "of the tests on this machine"),
    // With the default, the plugin for MCP times out on millions of values, and its reader would not be measured.
    ("ONCEGATE_PLUGIN_LIMITS__WALL_TIME", "10s"),
    // For a busy machine.
    ("ONCEGATE_LISTENER__FIRST_BYTE_TIMEOUT", "60s"),
    ("ONCEGATE_LISTENER__HANDSHAKE_TIMEOUT", "60s"),
    ("ONCEGATE_LISTENER__HEADER_TIMEOUT", "60s"),
    ("ONCEGATE_STORE__TIMEOUT", "3s"),
];

pub(super) struct Site {
    pub(super) gateway: Gateway,
    /// Or `max_answer`, if the shape is a response.
    pub(super) max_body: usize,
    /// Whether the kernel kills the gateway at its limit.
    pub(super) is_enforced: bool,
    head: Request,
    is_grpc: bool,
    _upstreams: (Api, Upstream),
    _folder: TempDir,
}

impl Site {
    pub(super) async fn start(row: &Row, shape: &Shape) -> Result<Self> {
        let (api, refusing, folder) =
            (Api::start().await?, Upstream::start().await, tempfile::tempdir()?);
        let (upstream, limit) = match row.way.is_response() {
            false => (api.address, "\nmax_body = \""),
            true => (refusing.address(), "\nmax_answer = \""),
        };
        let mut init = Command::new(binary());
        init.current_dir(&folder).args([
            "init",
            "--api",
            row.recipe,
            "--upstream",
            &upstream.to_string(),
        ]);
        if row.has_caller {
            init.args(["--caller", "header:X-Api-Key"]);
        }
        let output = tokio::task::spawn_blocking(move || operator::run(&mut init)).await?;
        ensure!(output.code == Some(0), "`init` failed: {}", output.err);
        let file = folder.path().join("oncegate.toml");
        let policy = fs::read_to_string(&file)?;
        let mib = policy.split_once(limit).and_then(|(_, rest)| rest.split_once("MiB"));
        let mib: usize = mib.context("the recipe has no limit in MiB")?.0.parse()?;
        let max_body = mib.min(BODY_MIB_MAX) << 20;
        if row.way.is_response() {
            refuse_with(&refusing, row, shape, max_body)?;
        }

        let confined = confined(folder.path());
        let launch = Launch::on_url("", "")
            .program(confined.as_ref().unwrap_or(&binary()))
            .config_directory(&file)
            .working_directory(folder.path())
            .env("ONCEGATE_OVERLOAD__MEMORY_LIMIT", &format!("{LIMIT_MIB}MiB"))
            .env(
                "ONCEGATE_PLUGIN_CACHE__DIRECTORY",
                &beside_us().join("compiled-plugins").to_string_lossy(),
            );
        let launch = SETTINGS.iter().fold(launch, |launch, (name, value)| launch.env(name, value));
        let mut head = Request::post(row.path).header("Content-Type", shape.media_type);
        if row.way == Way::Gzip {
            head = head
                .header(if row.is_grpc() { "grpc-encoding" } else { "Content-Encoding" }, "gzip");
        }
        Ok(Self {
            gateway: launch.start().await,
            max_body,
            is_enforced: confined.is_some(),
            head,
            is_grpc: row.is_grpc(),
            _upstreams: (api, refusing),
            _folder: folder,
        })
    }

    /// Sends a request of a new caller with a new key, and returns its status. An overload is 503 in any
    /// protocol.
    pub(super) async fn send(&self, body: &Bytes) -> Result<u16> {
        let (id, address) = (format!("{:032x}", rand::random::<u128>()), self.gateway.address());
        let head = self.head.clone().key(&id).header("X-Api-Key", &id).header(WRITE, &id);
        let exchange = async {
            if self.is_grpc {
                let call = head.body(body);
                return http2::over(address, TcpStream::connect(address).await?, &call).await;
            }
            // The request gets no copy of the body: twenty copies would stall the other uploads.
            let length = format!("Content-Length: {}", body.len());
            let head =
                String::from_utf8(head.head_bytes(address))?.replace("Content-Length: 0", &length);
            let (reading, mut writing) = TcpStream::connect(address).await?.into_split();
            // A refusal comes before the body has been sent.
            let sending = async {
                let _ =
                    writing.write_all_buf(&mut bytes::Buf::chain(head.as_bytes(), &body[..])).await;
                std::future::pending().await
            };
            let mut connection =
                Connection::over(address, tokio::io::join(reading, tokio::io::sink()));
            tokio::select! {
                response = connection.response("POST") => Ok(response?),
                never = sending => never,
            }
        };
        let response = tokio::time::timeout(RESPONSE_TIMEOUT, exchange).await??;
        Ok(if response.outcome() == Some("overloaded") { 503 } else { response.status })
    }
}

/// Lets the upstream answer 403 with the shape, at the size that the request names.
fn refuse_with(upstream: &Upstream, row: &Row, shape: &Shape, large_bytes: usize) -> Result<()> {
    let (is_compressed, media_type) = (row.way == Way::GzipResponse, shape.media_type);
    let body = |bytes| if is_compressed { gzip(&shape.body(bytes)) } else { Ok(shape.body(bytes)) };
    let (small, large) = (body(SMALL_BYTES)?, body(large_bytes)?);
    let large_request = row.body(shape, large_bytes)?;
    upstream.always(move |call| {
        let body = if call.body[..] == large_request[..] { &large } else { &small };
        let reply = Reply::status(403).header("Content-Type", media_type).body(body);
        if is_compressed { reply.header("Content-Encoding", "gzip") } else { reply }
    });
    Ok(())
}

/// A program that runs the gateway in a control group with its limit, if the user's systemd can do that.
fn confined(folder: &Path) -> Option<PathBuf> {
    const SCRIPT: &str =
        "#!/bin/sh\nXDG_RUNTIME_DIR=/run/user/$(id -u) exec systemd-run --user --scope --quiet";
    Path::new("/run/systemd/system").exists().then_some(())?;
    let program = folder.join("confined");
    std::os::unix::fs::symlink(binary().canonicalize().ok()?, folder.join("confined.bin")).ok()?;
    let script =
        format!("{SCRIPT} -p MemoryMax={LIMIT_MIB}M -p MemorySwapMax=0 \"$0.bin\" \"$@\"\n");
    fs::write(&program, script).ok()?;
    fs::set_permissions(&program, fs::Permissions::from_mode(0o755)).ok()?;
    Command::new(&program).arg("--version").output().ok()?.status.success().then_some(program)
}
