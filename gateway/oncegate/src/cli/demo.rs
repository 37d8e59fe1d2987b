//! `oncegate demo`: runs a gateway with an embedded store in front of a small payments service, and
//! prints curl commands to try.

use std::convert::Infallible;
use std::fs::{File, TryLockError};
use std::io::Write;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::Context as _;
use axum::body::Body;
use axum::extract::State;
use axum::response::IntoResponse;
use axum::routing::post;
use axum::{Json, Router};
use clap::Args;
use futures::{StreamExt, stream};
use http::header::CONTENT_TYPE;
use http::{HeaderMap, StatusCode};
use oncegate_config::terminal::output;
use oncegate_http::listener::{self, ConnectionMetrics, Limits, Server, sockets};
use oncegate_server::{App, EarlierKeys, Signals, announce};
use serde_json::{Value, json};
use tokio::runtime::Handle;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use super::failure::Failure;
use super::load::{Overrides, load_watched};

pub(super) const EXAMPLES: &str = "\
Examples:
  oncegate demo
      Listens on 127.0.0.1:8080 and prints four curl commands: a charge, its replay, a reused
      key that is refused, and a stream that is cut and joined. Ctrl-C drains.
  oncegate demo --listen 127.0.0.1:0 --dir /tmp/demo
      Another address, another directory for its policy file and data.
  oncegate demo --payments-only 0.0.0.0:9001
      Only the payments service, for a gateway of its own: deploy/compose.yaml does this.";

/// The demo's policy. Users copy the same file.
const POLICY: &str = include_str!("../../../../policies/demo.toml");
/// The upstream URL in [`POLICY`]. It is replaced by the real address of the payments service.
const POLICY_ENDPOINT: &str = "http://127.0.0.1:9001";

/// A report is a stream with one event for each page.
const REPORT_PAGES: u32 = 10;
const TIME_PER_PAGE: Duration = Duration::from_millis(400);
/// When the printed command cuts the stream: about halfway.
const CUT_AFTER_SECONDS: u32 = 2;

#[derive(Args)]
pub(super) struct Demo {
    /// Where to listen.
    #[arg(long, value_name = "ADDRESS", default_value = "127.0.0.1:8080")]
    listen: String,
    /// Where the policy file and the store's data go.
    #[arg(long, value_name = "DIR", default_value = "data/demo")]
    dir: PathBuf,
    /// Start the payments service alone, at this address.
    #[arg(long, value_name = "ADDRESS", conflicts_with_all = ["listen", "dir"])]
    payments_only: Option<String>,
}

pub(super) async fn run(demo: Demo) -> Result<(), Failure> {
    let stop = CancellationToken::new();
    if let Some(address) = demo.payments_only {
        return run_payments_only(&address, stop).await;
    }
    let _lock = lock_directory(&demo.dir)?;
    let (payments, _) = start_payments("127.0.0.1:0", stop.clone())?;
    let policies = demo.dir.join("policies");
    write_policy(&policies, payments).context("the demo's policy file cannot be written")?;
    let store = format!("embedded:{}", demo.dir.join("store").display());
    let overrides = Overrides { listen: Some(demo.listen), store: Some(store) };
    let (loaded, watched) = load_watched(&policies, overrides)?;
    let app = App::start(loaded, Some(watched), EarlierKeys::Count).await?;
    announce(&app)?;
    let mut out = output();
    print_commands(&mut out, app.address, &policies)?;
    writeln!(out, "Console: http://{}/. Ctrl-C drains and ends.", app.admin_address)?;
    app.run().await?;
    stop.cancel();
    Ok(())
}

/// Locks the directory until the file is closed, so that a second demo cannot overwrite the policy.
fn lock_directory(directory: &Path) -> anyhow::Result<File> {
    let unusable = || format!("--dir: {} cannot be used", directory.display());
    std::fs::create_dir_all(directory).with_context(unusable)?;
    let lock = File::create(directory.join("lock")).with_context(unusable)?;
    match lock.try_lock() {
        Ok(()) => Ok(lock),
        Err(TryLockError::WouldBlock) => anyhow::bail!(
            "another demo runs in {}: end it with Ctrl-C, or name another folder with --dir",
            directory.display()
        ),
        Err(TryLockError::Error(error)) => Err(error).with_context(unusable),
    }
}

async fn run_payments_only(address: &str, stop: CancellationToken) -> Result<(), Failure> {
    let mut signals = Signals::catch()?;
    let (address, service) = start_payments(address, stop.clone())?;
    writeln!(output(), "payments on http://{address}")?;
    signals.next().await;
    stop.cancel();
    service.await.context("the payments service failed")?;
    Ok(())
}

fn write_policy(directory: &Path, payments: SocketAddr) -> std::io::Result<()> {
    std::fs::create_dir_all(directory)?;
    let text = POLICY.replace(POLICY_ENDPOINT, &format!("http://{payments}"));
    std::fs::write(directory.join("payments.toml"), text)
}

fn print_commands(
    out: &mut impl Write,
    address: SocketAddr,
    policies: &Path,
) -> std::io::Result<()> {
    // Use a new key for each start, because the store still has the keys of earlier starts.
    let started = SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |t| t.as_secs());
    let charge = |amount: u32| {
        format!(
            "curl -i http://{address}/v1/payments -H 'X-Api-Key: demo' \\\n     \
             -H 'Idempotency-Key: \"order-{started}\"' --json '{{\"amount\": {amount}, \"currency\": \"EUR\"}}'"
        )
    };
    let report = format!(
        "http://{address}/v1/reports -H 'X-Api-Key: demo' \\\n     \
         -H 'Idempotency-Key: \"report-{started}\"' --json '{{}}'"
    );
    writeln!(out, "\nA payments service is behind it. Paste these into another terminal:\n")?;
    writeln!(out, "  # 1. a charge\n  {}\n", charge(500))?;
    writeln!(
        out,
        "  # 2. the same again: the first answer, and no second charge\n  {}\n",
        charge(500)
    )?;
    writeln!(out, "  # 3. the same key for something else: refused\n  {}\n", charge(900))?;
    writeln!(
        out,
        "  # 4. a stream is cut, and the retry joins it: all events, and only one execution\n  \
         curl -N --max-time {CUT_AFTER_SECONDS} {report}; \\\n  curl -N -i {report}\n"
    )?;
    writeln!(out, "Policies: {} (edit and save: they reload).", policies.display())
}

/// The payments service. It counts charges and reports, and does not deduplicate them.
#[derive(Default)]
struct Payments {
    charges: AtomicU64,
    reports: AtomicU64,
}

fn start_payments(
    address: &str,
    stop: CancellationToken,
) -> anyhow::Result<(SocketAddr, JoinHandle<()>)> {
    let address = address.parse().with_context(|| format!("not an address: {address}"))?;
    let tcp = sockets::listen("the payments service", address, false)?;
    let address = tcp.local_addr()?;
    let router = Router::new()
        .route("/v1/payments", post(charge).get(count))
        .route("/v1/reports", post(report))
        .with_state(Arc::new(Payments::default()));
    let door = Server {
        runtimes: vec![Handle::current()],
        answer: listener::router_handler(router),
        limits: Limits::for_demo(),
        tls: None,
        refuse: Box::new(|_| StatusCode::BAD_REQUEST.into_response()),
        counts: ConnectionMetrics::default(),
        closing: stop.clone(),
        stop,
    };
    Ok((address, tokio::spawn(listener::serve(tcp, door))))
}

async fn charge(
    State(payments): State<Arc<Payments>>,
    headers: HeaderMap,
    Json(request): Json<Value>,
) -> (StatusCode, Json<Value>) {
    let number = payments.charges.fetch_add(1, Ordering::Relaxed) + 1;
    tracing::info!(number, key = headers.contains_key("idempotency-key"), "charged");
    let answer = json!({
        "id": format!("pay_{number}"),
        "amount": request.get("amount"),
        "currency": request.get("currency"),
        "charges_so_far": number,
    });
    (StatusCode::CREATED, Json(answer))
}

/// A slow stream of server-sent events. Each event has the current number of executions, so a
/// second execution would also show in the first stream.
async fn report(State(payments): State<Arc<Payments>>) -> impl IntoResponse {
    let number = payments.reports.fetch_add(1, Ordering::Relaxed) + 1;
    tracing::info!(number, "report started");
    let events = stream::iter(1..=REPORT_PAGES).then(move |page| {
        let payments = Arc::clone(&payments);
        async move {
            tokio::time::sleep(TIME_PER_PAGE).await;
            let executions = payments.reports.load(Ordering::Relaxed);
            let data = json!({
                "page": format!("{page} of {REPORT_PAGES}"),
                "reports_so_far": executions,
            });
            Ok::<_, Infallible>(format!("id: {page}\ndata: {data}\n\n"))
        }
    });
    ([(CONTENT_TYPE, "text/event-stream")], Body::from_stream(events))
}

async fn count(State(payments): State<Arc<Payments>>) -> Json<Value> {
    Json(json!({ "charges_so_far": payments.charges.load(Ordering::Relaxed) }))
}
