//! `oncegate check --against`: what a change of policy means for keys that clients still retry.

use std::io::Write;
use std::path::Path;
use std::time::{Duration, SystemTime};

use anyhow::{Context as _, bail};
use http::{Request, Uri, header};
use http_body_util::{BodyExt, Empty, Limited};
use hyper_util::rt::TokioIo;
use oncegate_admin_api::internal::RouteStatus;
use oncegate_config::bounded::{self, DATA_BYTES_MAX};
use oncegate_policy::process::Settings;
use oncegate_policy::routes::{Coverage, Mode, RouteOutline, parse_match};
use oncegate_server::internal::epoch::{self, RouteEpoch};
use oncegate_server::internal::{Generation, other_store_note, removed_guards, review_start};
use serde::Deserialize;

use super::failure::Failure;
use super::load::load_all;

/// Timeout for `GET /status` of a running gateway.
const TIMEOUT: Duration = Duration::from_secs(10);
/// The value of `--against` that compares with the policy history in the store.
pub(super) const STORE: &str = "store";
const STATUS_BYTES_MAX: usize = 16 << 20;

/// The part of a gateway's `/status` that the comparison needs.
#[derive(Deserialize)]
#[serde(expecting = "an object with `routes`")]
struct StatusRoutes {
    routes: Vec<RouteStatus<epoch::Epoch>>,
}

fn outline(route: &RouteStatus<epoch::Epoch>) -> Option<RouteOutline> {
    let mode = if route.mode.as_deref() == Some("shadow") { Mode::Shadow } else { Mode::Enforce };
    Some(RouteOutline {
        operation: route.operation.clone(),
        matcher: parse_match(&route.matcher)?,
        has_variants: route.variants,
        mode: route.epoch.as_ref().map(|_| mode),
    })
}

/// Prints how each route differs from `old`. Fails on a change that a reload would refuse.
///
/// `old` is a policy path, a saved `/status` (`.json`), the URL of an admin listener, or `store`.
pub(super) async fn compare(
    old: &str,
    new: &Path,
    after: &Generation,
    settings: &Settings,
    out: &mut impl Write,
) -> Result<(), Failure> {
    writeln!(out, "\nagainst {old}:")?;
    if old == STORE {
        return compare_with_store(new, after, settings, out).await;
    }
    let is_url = old.starts_with("http://");
    if !is_url && Path::new(old).extension().is_none_or(|end| end != "json") {
        let (Settings { store, .. }, before) = load_all(Path::new(old)).await?;
        for line in epoch::differences(&epoch::routes(&before), after) {
            writeln!(out, "  {}", line.text)?;
        }
        let review = epoch::review(&before, after, SystemTime::now());
        let review = epoch::with_advice(review, &epoch::overlap_command(new, old));
        let other_store = other_store_note(&store, &settings.store);
        for note in review.accepted()?.into_iter().chain(other_store) {
            writeln!(out, "warning: {note}")?;
        }
        return Ok(());
    }
    let text = match is_url {
        true => fetch(old, settings).await?,
        false => {
            bounded::read(old, DATA_BYTES_MAX).with_context(|| format!("{old} cannot be read"))?
        }
    };
    let status: StatusRoutes = serde_json::from_slice(&text).map_err(|error| {
        Failure::Invalid(format!("{old}: not the status of a gateway: {error}"))
    })?;
    let covered = Coverage::new(status.routes.iter().filter_map(outline).collect());
    let before: Vec<RouteEpoch> = status
        .routes
        .into_iter()
        .filter_map(|RouteStatus { operation, matcher, epoch, .. }| {
            Some(RouteEpoch { operation, matcher, epoch: epoch? })
        })
        .collect();
    let mut refused = Vec::new();
    for line in epoch::differences(&before, after) {
        writeln!(out, "  {}", line.text)?;
        refused.extend(line.is_refused.then_some(line.text));
    }
    for note in removed_guards(&covered, &Coverage::of(after.policy())) {
        writeln!(out, "warning: {note}")?;
    }
    match refused.is_empty() {
        true => Ok(()),
        false => {
            // A saved status has too little for an overlap.
            let command = epoch::overlap_command(new, if is_url { old } else { STORE });
            refused.push(format!("To keep the earlier keys, run: {command}"));
            Err(Failure::Invalid(refused.join("\n")))
        }
    }
}

/// Runs the comparison with the store's policy history that `serve` runs at startup.
async fn compare_with_store(
    new: &Path,
    after: &Generation,
    settings: &Settings,
    out: &mut impl Write,
) -> Result<(), Failure> {
    let past = review_start(after, settings, Some(new)).await;
    let Some(review) = past.with_context(|| format!("--against {STORE}"))? else {
        writeln!(out, "  the store remembers no policies")?;
        return Ok(());
    };
    for note in epoch::with_advice(review, &epoch::overlap_command(new, STORE)).accepted()? {
        writeln!(out, "warning: {note}")?;
    }
    writeln!(out, "  a gateway that starts with this policy loses no keys without a warning")?;
    Ok(())
}

/// `GET /status`, with the admin token if the new settings have one.
async fn fetch(url: &str, settings: &Settings) -> anyhow::Result<Vec<u8>> {
    let uri: Uri = url.parse().with_context(|| format!("--against {url}"))?;
    let host = uri.host().with_context(|| format!("--against {url}: a host is needed"))?;
    let authority = format!("{host}:{}", uri.port_u16().unwrap_or(80));
    let path = if uri.path() == "/" { "/status" } else { uri.path() };
    let mut request = Request::get(path).header(header::HOST, &authority);
    if let Some(token) = settings.admin.current_token().map_err(anyhow::Error::msg)? {
        request = request.header(header::AUTHORIZATION, format!("Bearer {}", token.expose()));
    }
    let request = request.body(Empty::<bytes::Bytes>::new())?;
    let exchange = async {
        let stream = tokio::net::TcpStream::connect(&authority).await?;
        let (mut sender, connection) =
            hyper::client::conn::http1::handshake(TokioIo::new(stream)).await?;
        let connection = tokio::spawn(connection);
        let response = sender.send_request(request).await?;
        let status = response.status();
        let body = Limited::new(response.into_body(), STATUS_BYTES_MAX).collect().await;
        connection.abort();
        let body = body.map_err(|error| anyhow::anyhow!("{error}"))?.to_bytes();
        if !status.is_success() {
            bail!("it responded with {status}");
        }
        anyhow::Ok(body.to_vec())
    };
    let result = tokio::time::timeout(TIMEOUT, exchange).await;
    result.context("no response in time").flatten().with_context(|| format!("--against {url}"))
}
