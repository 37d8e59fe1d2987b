//! `GET /status` and `POST /reload`.

use std::sync::Arc;
use std::time::SystemTime;

use axum::Json;
use axum::body::Body;
use axum::extract::{Extension, State};
use http::HeaderMap;
use oncegate_http::Peer;
use oncegate_policy::Mode;
use oncegate_policy::internal::ignored_variables;
use serde_json::{Value, json};
use tokio::sync::oneshot;

use super::level::{self, Level};
use super::rejection::{Rejection, read};
use crate::exchange::gateway::{Gateway, ReloadReport};
use crate::rules::epoch::{self, format_time};
use crate::telemetry::audit::Author;
use crate::telemetry::metrics::process;

const BODY_BYTES_MAX: usize = 64 << 10;

/// `GET /status`
pub(super) async fn show(State(gateway): State<Arc<Gateway>>) -> Json<Value> {
    let generation = gateway.generation.load_full();
    let health = gateway.store.health();
    let warnings: Vec<String> =
        health.warnings.into_iter().chain(gateway.fleet.history.notices()).collect();
    let routes: Vec<Value> = generation
        .policy
        .routes
        .iter()
        .map(|route| {
            let epoch = epoch::of_route(&generation, route);
            let overlap = route.old_keys(SystemTime::now).map(|(old, _)| {
                let epoch = epoch::of_old(&generation, route, old);
                json!({ "until": format_time(old.until), "epoch_digest": epoch.digest() })
            });
            json!({
                "operation": route.operation.as_str(),
                "match": route.matcher.to_string(),
                "variants": route.guard.as_ref().is_some_and(|guard| guard.matches_variants),
                "upstream": route.upstream.name,
                "guarded": route.guard.is_some(),
                "mode": route.guard.as_ref().map(|guard| mode_name(guard.mode)),
                "level": Level::of(&gateway, route).map(Level::as_str),
                "epoch": &epoch,
                "epoch_digest": epoch.as_ref().map(|epoch| epoch.digest()),
                "overlap": overlap,
            })
        })
        .collect();
    let plugins: Vec<Value> = generation
        .plugins()
        .into_iter()
        .map(|(name, plugin)| json!({ "name": name, "sha256": plugin.digest_hex() }))
        .collect();
    let mut setup_warnings = gateway.credential_files.problems();
    setup_warnings.extend(ignored_variables(&generation.policy));
    setup_warnings.extend(gateway.store_warning.clone());
    Json(json!({
        "version": env!("CARGO_PKG_VERSION"),
        "process": { "id": std::process::id(), "since": format_time(process::started()) },
        "generation": generation.number,
        "since": format_time(generation.since),
        "draining": gateway.is_draining(),
        "reservations_held": gateway.metrics.reservations_held.get(),
        "store": {
            "url": gateway.store_place,
            "ready": health.ready,
            "problem": health.problem,
            "at_start": gateway.fleet.history.at_start(),
            "warnings": warnings,
        },
        "warnings": setup_warnings,
        "route_warnings": level::warnings(&gateway, &generation),
        "last_reload": gateway.last_reload().as_ref().map(report_json),
        "routes": routes,
        "plugins": plugins,
    }))
}

pub(super) fn mode_name(mode: Mode) -> &'static str {
    match mode {
        Mode::Enforce => "enforce",
        Mode::Shadow => "shadow",
    }
}

fn report_json(report: &ReloadReport) -> Value {
    json!({
        "at": format_time(report.at),
        "ok": report.error.is_none(),
        "generation": report.generation,
        "error": report.error,
        "waits_until": report.waits_until.map(format_time),
        "needs_restart": report.needs_restart,
        "notes": report.notes,
    })
}

/// `POST /reload`
pub(super) async fn reload(
    State(gateway): State<Arc<Gateway>>,
    Extension(peer): Extension<Arc<Peer>>,
    headers: HeaderMap,
    body: Body,
) -> Result<Json<Value>, Rejection> {
    let author: Author = read(&headers, body, BODY_BYTES_MAX).await?;
    author.check()?;
    let Some(reloads) = gateway.reloads.get() else { return Err(Rejection::NoFiles) };
    gateway.audit.note("reload", Some(&author), peer.address).await.map_err(Rejection::audit)?;
    let (reply, report) = oneshot::channel();
    reloads.send(reply).await.map_err(|_| Rejection::Draining)?;
    let report = report.await.map_err(|_| Rejection::Draining)?;
    match report.error {
        None => Ok(Json(report_json(&report))),
        Some(error) => Err(Rejection::Policies(error)),
    }
}
