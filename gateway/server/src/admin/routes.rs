//! `GET /routes?operation=NAME`: the effective settings of routes, with all defaults applied.
//!
//! Each setting is listed here by name, so a new one is not shown by accident. It cannot be forgotten either:
//! the patterns have no `..`, and a test compares the response with the schema of policies. The request of a
//! probe and the settings of plugins may hold credentials, and are left out.

use std::sync::Arc;
use std::time::Duration;

use axum::extract::{RawQuery, State};
use oncegate_admin_api as api;
use oncegate_config::reader::Measured;
use oncegate_config::size::Size;
use oncegate_core::{Meaning, OnUnknown};
use oncegate_policy::matching::AmbiguousPaths;
use oncegate_policy::responses::{
    ClientStreams, OnDisconnect, ProblemForm, SettleTable, StreamedResponses,
};
use oncegate_policy::routes::{
    Guard, InFlight, MissingKey, OldKeys, OnPluginError, OnStoreError, Overlap, PolicySet, Probe,
    ProbeResponse, Route, ScopeFallback, exceptions_of,
};
use oncegate_rules::history::KeyHistory;
use oncegate_rules::rule::describe_comparison;
use oncegate_rules::stored::describe_scope;

use super::level;
use super::rejection::{Rejection, query};
use super::sorted_json::SortedJson;
use super::values::{mode_name, time};
use crate::exchange::gateway::Gateway;

/// `GET /key-history`, for `oncegate overlap` and `oncegate check`.
pub(super) async fn key_history(State(gateway): State<Arc<Gateway>>) -> SortedJson<KeyHistory> {
    let task_gateway = Arc::clone(&gateway);
    SortedJson(
        gateway
            .blocking_pool
            .run(async move { task_gateway.key_history().await.shortened() })
            .await,
    )
}

pub(super) async fn list(
    State(gateway): State<Arc<Gateway>>,
    RawQuery(raw_query): RawQuery,
) -> Result<SortedJson<api::Routes>, Rejection> {
    let mut operation = None;
    let mut parse_operation = |name: &str| {
        operation = Some(name.to_owned());
        Ok(())
    };
    query(raw_query.as_deref(), &mut [("operation", &mut parse_operation)])?;
    let generation = gateway.generation.load_full();
    let routes = generation
        .policy
        .routes
        .iter()
        .filter(|route| operation.as_deref().is_none_or(|name| name == route.operation.as_str()))
        .map(|route| route_settings(&gateway, &generation.policy, route))
        .collect();
    Ok(SortedJson(api::Routes { routes }))
}

fn route_settings(gateway: &Gateway, policy: &PolicySet, route: &Route) -> api::RouteSettings {
    let Route {
        operation,
        matcher,
        upstream,
        guard,
        upstream_timeout,
        problem_form,
        contract,
        ambiguous_paths,
    } = route;
    let ambiguous_paths = match ambiguous_paths {
        AmbiguousPaths::Check => "check",
        AmbiguousPaths::Allow => "allow",
        AmbiguousPaths::Refuse => "refuse",
    };
    let problem_form = problem_form.as_ref().map(|form| match form {
        ProblemForm::Problem => api::ProblemFormSetting::Named("problem".to_owned()),
        ProblemForm::Error => api::ProblemFormSetting::Named("error".to_owned()),
        ProblemForm::Template(template) => api::ProblemFormSetting::Template {
            media_type: String::from_utf8_lossy(template.media_type.as_bytes()).into_owned(),
        },
    });
    let contract = contract.as_ref().map(|contract| api::ContractSettings {
        echo: contract.echo.iter().map(ToString::to_string).collect(),
        should_retry: contract.should_retry.as_ref().map(ToString::to_string),
        repeatability: contract.repeatability,
    });
    let exceptions =
        exceptions_of(policy, route).into_iter().map(|exception| api::RouteException {
            setting: exception.setting.to_owned(),
            effect: exception.effect.to_owned(),
        });
    api::RouteSettings {
        operation: operation.as_str().to_owned(),
        matcher: matcher.to_string(),
        upstream: upstream.name.clone(),
        upstream_timeout: upstream_timeout.spelled(),
        ambiguous_paths: ambiguous_paths.to_owned(),
        problem_form,
        contract,
        level: level::of(gateway, route),
        settings: guard.as_ref().map(guard_settings),
        statuses: guard.as_ref().map(|guard| status_ranges(&guard.settle)),
        exceptions: exceptions.collect(),
    }
}

fn guard_settings(guard: &Guard) -> api::GuardSettings {
    let Guard {
        plugins,
        missing_key,
        scope,
        scope_fallback,
        only_forms,
        only_consecutive,
        matches_variants,
        fingerprint,
        overlap,
        retention,
        retention_max,
        client_retries_for,
        keep_unknown,
        keep_undelivered,
        keep_key,
        refuse_for,
        expired_status,
        lease,
        answer_within,
        in_flight,
        in_flight_status,
        settle,
        on_unknown,
        receipts,
        probe,
        on_store_error,
        on_plugin_error,
        forward_as,
        forward_fence,
        two_phase,
        max_body,
        max_answer,
        stream,
        replay_drop,
        mode,
        // Its effective value is `forwards_without_scope`.
        missing_scope: _,
        // These only say whether the policy sets `match.methods` and `forward_as`.
        lists_methods: _,
        forward_always: _,
    } = guard;
    let unless_zero = |span: &Duration| (!span.is_zero()).then(|| span.spelled());
    let action = |is_forwarded: bool| if is_forwarded { "forward" } else { "reject" }.to_owned();
    api::GuardSettings {
        mode: mode_name(*mode).to_owned(),
        match_variants: *matches_variants,
        key: plugins.clone(),
        missing_key: action(*missing_key == MissingKey::Forward),
        missing_scope: action(guard.forwards_without_scope()),
        only_forms: *only_forms,
        only_consecutive: *only_consecutive,
        scope: describe_scope(scope),
        scope_fallback: scope_fallback.as_ref().map(ScopeFallback::describe),
        fingerprint: describe_comparison(fingerprint),
        overlap: overlap_setting(overlap),
        retention: retention.spelled(),
        retention_max: retention_max.spelled(),
        client_retries_for: client_retries_for.map(|span| span.spelled()),
        keep_undelivered: keep_undelivered.map(|span| span.spelled()),
        keep_unknown: unless_zero(keep_unknown),
        keep_key: *keep_key,
        after_retention_refuse_for: unless_zero(refuse_for),
        after_retention_status: *expired_status,
        lease: lease.spelled(),
        answer_within: answer_within.map(|span| span.spelled()),
        in_flight: match in_flight {
            InFlight::Conflict => api::InFlightSetting::Named("conflict".to_owned()),
            InFlight::Wait(span) => api::InFlightSetting::Wait { wait: span.spelled() },
        },
        in_flight_status: *in_flight_status,
        settle_keep: settle.keep,
        settle_plugin: settle.plugin.clone(),
        settle_require_evidence: settle.require_evidence,
        settle_release_refusals: settle.release_refusals,
        on_unknown: match on_unknown {
            OnUnknown::Hold => "hold".to_owned(),
            OnUnknown::Retry => "retry".to_owned(),
        },
        receipts: *receipts,
        probe: probe.as_ref().map(probe_settings),
        on_store_error: action(*on_store_error == OnStoreError::Forward),
        on_plugin_error: match on_plugin_error {
            OnPluginError::Reject => "reject".to_owned(),
            OnPluginError::Next => "next".to_owned(),
            OnPluginError::Forward => "forward".to_owned(),
        },
        forward_as: forward_as.as_ref().map(ToString::to_string),
        forward_fence: *forward_fence,
        two_phase: *two_phase,
        max_body: Size(*max_body).spelled(),
        max_answer: Size(*max_answer).spelled(),
        stream_answers: match stream.responses {
            StreamedResponses::ByType => "by-type".to_owned(),
            StreamedResponses::All => "all".to_owned(),
            StreamedResponses::None => "none".to_owned(),
        },
        stream_on_disconnect: match stream.on_disconnect {
            OnDisconnect::Continue => "continue".to_owned(),
            OnDisconnect::Cancel => "cancel".to_owned(),
        },
        stream_continue_for: stream.continue_for.spelled(),
        stream_continue_size: Size(stream.continue_size).spelled(),
        stream_idle_timeout: stream.idle_timeout.spelled(),
        stream_client_streams: match stream.client_streams {
            ClientStreams::Buffer => "buffer".to_owned(),
            ClientStreams::Refuse => "refuse".to_owned(),
        },
        replay_drop: replay_drop.patterns.iter().map(ToString::to_string).collect(),
        replay_keep: replay_drop.keep.clone(),
    }
}

fn overlap_setting(overlap: &Overlap) -> Option<api::OverlapSetting> {
    match overlap {
        Overlap::Unsaid => None,
        Overlap::Forget => Some(api::OverlapSetting::Named("none".to_owned())),
        Overlap::Until(rules) => Some(match rules.as_slice() {
            [only] => api::OverlapSetting::Until(Box::new(overlap_table(only))),
            several => api::OverlapSetting::Several(several.iter().map(overlap_table).collect()),
        }),
    }
}

fn overlap_table(old: &OldKeys) -> api::OverlapTable {
    let OldKeys {
        until,
        operation,
        plugins,
        scope,
        scope_fallback,
        fingerprint,
        only_forms,
        only_consecutive,
        inherited_fallback: _,
        requests,
        retention,
        retention_max,
        refuse_for,
    } = old;
    api::OverlapTable {
        until: time(*until),
        operation: operation.as_str().to_owned(),
        key: plugins.clone(),
        scope: describe_scope(scope),
        fingerprint: describe_comparison(fingerprint),
        scope_fallback: scope_fallback.as_deref().map(ScopeFallback::describe_entries),
        only_forms: Some(*only_forms),
        only_consecutive: *only_consecutive,
        path: requests.path.as_ref().map(ToString::to_string),
        matching: requests.matching.as_ref().map(ToString::to_string),
        except: requests.except.iter().map(ToString::to_string).collect(),
        retention: retention.map(|span| span.spelled()),
        retention_max: retention_max.map(|span| span.spelled()),
        refuse_for: refuse_for.map(|span| span.spelled()),
    }
}

fn probe_settings(probe: &Probe) -> api::ProbeSettings {
    api::ProbeSettings {
        plugin: probe.asking.plugin().map(str::to_owned),
        after: probe.after.spelled(),
        timeout: probe.timeout.spelled(),
        tries: probe.tries,
        pause: probe.pause.spelled(),
        response: match probe.response {
            ProbeResponse::Probe => "probe".to_owned(),
            ProbeResponse::Nothing => "none".to_owned(),
        },
    }
}

/// What each status of the upstream means by itself, as ranges: `[[200, 306], [309, 400], …]`.
fn status_ranges(settle: &SettleTable) -> api::StatusRanges {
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
    api::StatusRanges {
        store: ranges(Meaning::Store),
        release: ranges(Meaning::Release),
        unknown: ranges(Meaning::Unknown),
    }
}
