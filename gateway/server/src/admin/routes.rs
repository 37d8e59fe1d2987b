//! `GET /routes?operation=NAME`: the effective settings of routes, with all defaults applied.
//!
//! Each setting is listed here by name, so a new one is not shown by accident. The request of a probe and
//! the settings of plugins may hold credentials, and are left out.

use std::sync::Arc;
use std::time::Duration;

use axum::Json;
use axum::extract::{RawQuery, State};
use oncegate_config::reader::Measured;
use oncegate_config::size::Size;
use oncegate_policy::internal::{Guard, Route};
use oncegate_policy::{
    InFlight, Meaning, MissingKey, OnPluginError, OnStoreError, OnUnknown, SettleTable,
    StreamedAnswers,
};
use serde_json::{Value, json};

use super::level::Level;
use super::rejection::{Rejection, query};
use super::status::mode_name;
use crate::exchange::gateway::Gateway;
use crate::rules::epoch::{describe_comparison, describe_scope};

pub(super) async fn list(
    State(gateway): State<Arc<Gateway>>,
    RawQuery(raw_query): RawQuery,
) -> Result<Json<Value>, Rejection> {
    let mut operation = None;
    let mut parse_operation = |name: &str| {
        operation = Some(name.to_owned());
        Ok(())
    };
    query(raw_query.as_deref(), &mut [("operation", &mut parse_operation)])?;
    let generation = gateway.generation.load_full();
    let routes: Vec<Value> = generation
        .policy
        .routes
        .iter()
        .filter(|route| operation.as_deref().is_none_or(|name| name == route.operation.as_str()))
        .map(|route| {
            let mut shown = route_json(route);
            shown["level"] = Level::of(&gateway, route).map(Level::as_str).into();
            shown
        })
        .collect();
    Ok(Json(json!({ "routes": routes })))
}

fn route_json(route: &Route) -> Value {
    let exceptions: Vec<Value> = route
        .exceptions()
        .iter()
        .map(|exception| json!({ "setting": exception.setting, "effect": exception.effect }))
        .collect();
    json!({
        "operation": route.operation.as_str(),
        "match": route.matcher.to_string(),
        "upstream": route.upstream.name,
        "upstream_timeout": route.upstream_timeout.spelled(),
        "settings": route.guard.as_ref().map(settings_json),
        "statuses": route.guard.as_ref().map(|guard| statuses_json(&guard.settle)),
        "exceptions": exceptions,
    })
}

/// By the names of the policy's fields.
fn settings_json(guard: &Guard) -> Value {
    let unless_zero = |span: Duration| (!span.is_zero()).then(|| span.spelled());
    let action = |is_forwarded: bool| if is_forwarded { "forward" } else { "reject" };
    let in_flight = match guard.in_flight {
        InFlight::Conflict => json!("conflict"),
        InFlight::Wait(span) => json!({ "wait": span.spelled() }),
    };
    let on_unknown = match guard.on_unknown {
        OnUnknown::Hold => "hold",
        OnUnknown::Retry => "retry",
    };
    let on_plugin_error = match guard.on_plugin_error {
        OnPluginError::Reject => "reject",
        OnPluginError::Next => "next",
        OnPluginError::Forward => "forward",
    };
    let streamed = match guard.stream.answers {
        StreamedAnswers::ByType => "by-type",
        StreamedAnswers::All => "all",
        StreamedAnswers::None => "none",
    };
    let probe = guard.probe.as_ref().map(|probe| {
        json!({
            "plugin": probe.asking.plugin(),
            "after": probe.after.spelled(),
            "timeout": probe.timeout.spelled(),
            "tries": probe.tries,
        })
    });
    let mut settings = json!({
        "mode": mode_name(guard.mode),
        "key": guard.plugins,
        "missing_key": action(guard.missing_key == MissingKey::Forward),
        "missing_scope": action(guard.forwards_without_scope()),
        "only_forms": guard.only_forms,
        "scope": describe_scope(&guard.scope),
        "retention": guard.retention.spelled(),
        "retention_max": guard.retention_max.spelled(),
        "after_retention.refuse_for": unless_zero(guard.refuse_for),
        "lease": guard.lease.spelled(),
        "answer_within": guard.answer_within.map(|span| span.spelled()),
        "in_flight": in_flight,
        "in_flight_status": guard.in_flight_status,
        "settle.keep": guard.settle.keep,
        "settle.plugin": guard.settle.plugin,
        "on_unknown": on_unknown,
        "keep_unknown": unless_zero(guard.keep_unknown),
        "keep_key": guard.keep_key,
        "probe": probe,
        "on_store_error": action(guard.on_store_error == OnStoreError::Forward),
        "on_plugin_error": on_plugin_error,
        "forward_as": guard.forward_as.as_ref().map(|name| name.as_str()),
        "forward_fence": guard.forward_fence,
        "two_phase": guard.two_phase,
        "max_body": Size(guard.max_body).spelled(),
        "max_answer": Size(guard.max_answer).spelled(),
        "stream.answers": streamed,
        "fingerprint": describe_comparison(&guard.fingerprint),
        "receipts": guard.receipts,
        "only_consecutive": guard.only_consecutive,
        "keep_undelivered": guard.keep_undelivered.map(|span| span.spelled()),
    });
    if let Some(fallback) = &guard.scope_fallback {
        settings["scope_fallback"] = fallback.header().into();
    }
    settings
}

/// What each status of the upstream means by itself, as ranges: `[[200, 306], [309, 400], …]`.
fn statuses_json(settle: &SettleTable) -> Value {
    let ranges = |meaning: Meaning| {
        let mut ranges: Vec<[u16; 2]> = Vec::new();
        for status in (200..=599).filter(|status| settle.meaning(*status) == meaning) {
            match ranges.last_mut() {
                Some([_, last]) if *last + 1 == status => *last = status,
                Some(_) | None => ranges.push([status, status]),
            }
        }
        ranges
    };
    json!({
        "store": ranges(Meaning::Store),
        "release": ranges(Meaning::Release),
        "unknown": ranges(Meaning::Unknown),
    })
}
