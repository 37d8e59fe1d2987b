//! Lists the error responses (*refusals*) that the gateway can give on a guarded route, as clients get them.
//! `oncegate openapi` writes them into an API's description.
//!
//! They are rendered by the code that answers requests, so they follow the route's form and contract.
//! Refusals of malformed HTTP are left out: they say nothing about an operation.

use std::time::Duration;

use http::HeaderMap;
use oncegate_core::UnknownReason;
use oncegate_http::upstream::Unreachable;
use oncegate_policy::process::Settings;
use oncegate_policy::routes::{Guard, MissingKey, OnPluginError, OnStoreError, Route, ScopeSource};

use super::problem::{BodyLimit, Problem, Unproven};

/// One refusal, with sample values.
#[derive(Debug)]
pub struct SampleRefusal {
    /// The HTTP status.
    pub status: u16,
    /// The code that clients get.
    pub code: String,
    /// The refusal in one sentence.
    pub title: &'static str,
    /// Its headers, with `Content-Type`.
    pub headers: HeaderMap,
    /// Its body.
    pub body: String,
}

/// The refusals of a route. An unguarded route has none.
pub async fn of_route(route: &Route, settings: &Settings) -> Vec<SampleRefusal> {
    let mut refusals = Vec::new();
    for problem in route.guard.iter().flat_map(|guard| problems(route, guard, settings)) {
        let described = problem.describe(route.contract.as_ref());
        let (head, body) = problem.response(&settings.problems, Some(route)).into_parts();
        let body = axum::body::to_bytes(body, usize::MAX).await.unwrap_or_default();
        refusals.push(SampleRefusal {
            status: described.status,
            code: described.code.into_owned(),
            title: described.title,
            headers: head.headers,
            body: String::from_utf8_lossy(&body).into_owned(),
        });
    }
    refusals
}

/// A sample of each problem that can occur with these settings. Each entry begins with its condition.
fn problems(route: &Route, guard: &Guard, settings: &Settings) -> Vec<Problem> {
    use Problem as P;
    let retry_after = Duration::from_secs(1);
    let authenticates = guard.scope.auth().is_some();
    let needs_scope = matches!(guard.scope, ScopeSource::Header(_) | ScopeSource::Cookie { .. })
        && !guard.forwards_without_scope();
    let limits_keys = settings.overload.new_keys_per_second > 0 || settings.overload.live_keys > 0;
    let is_repeatable = route.contract.as_ref().is_some_and(|contract| contract.repeatability);
    [
        (true, P::KeyInvalid("The key must have 1 to 255 bytes.".to_owned())),
        (guard.missing_key == MissingKey::Reject, P::key_missing(&["a key"])),
        (true, P::KeyReused),
        (!guard.refuse_for.is_zero(), P::KeyExpired { status: guard.expired_status }),
        (is_repeatable, P::FirstSentOutOfRange),
        (true, P::InProgress { status: guard.in_flight_status, retry_after }),
        (guard.answer_within.is_some(), P::StillRunning { retry_after }),
        (true, P::OutcomeUnknown(UnknownReason::UpstreamTimeout)),
        (true, P::AnswerNotKept(None)),
        (guard.scope != ScopeSource::Shared, P::AnswerWithheld(Unproven::NoCaller)),
        (needs_scope, P::ScopeMissing("credential".to_owned())),
        (
            authenticates,
            P::Unauthenticated { why: "The credential is missing.", challenges: Vec::new() },
        ),
        (authenticates, P::AuthUnavailable),
        (true, P::BodyTooLarge(BodyLimit::Bytes(guard.max_body))),
        (guard.on_plugin_error != OnPluginError::Forward, P::PluginFailed("timeout")),
        (true, P::UpstreamUnreachable(Unreachable::NoConnection)),
        (true, P::AttemptUnknown(UnknownReason::ConnectionLost)),
        (true, P::AttemptUnknown(UnknownReason::UpstreamTimeout)),
        (guard.on_store_error == OnStoreError::Reject, P::StoreUnavailable),
        (true, P::Overloaded),
        (limits_keys, P::TooManyKeys { retry_after }),
        (true, P::UpstreamUnreachable(Unreachable::ConnectTimeout)),
    ]
    .into_iter()
    .filter_map(|(can_occur, problem)| can_occur.then_some(problem))
    .collect()
}
