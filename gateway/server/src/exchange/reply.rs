//! A response to the client, with the outcome under which it is counted.

use axum::body::Body;
use http::{HeaderValue, Response};
use oncegate_policy::Route;
use tokio::sync::oneshot;

use super::protocol::Protocol;
use crate::gateway::Gateway;
use crate::headers;
use crate::outcome::Outcome;
use crate::problem::Problem;

/// What the guard would have done, on a shadow route.
#[derive(Clone, Copy)]
pub(crate) struct ShadowOutcome {
    pub(crate) outcome: Outcome,
    pub(crate) reason: Option<&'static str>,
}

impl From<&Reply> for ShadowOutcome {
    fn from(reply: &Reply) -> Self {
        Self { outcome: reply.outcome, reason: reply.reason }
    }
}

impl From<&Problem> for ShadowOutcome {
    fn from(problem: &Problem) -> Self {
        Self { outcome: problem.outcome(), reason: Some(problem.reason()) }
    }
}

impl ShadowOutcome {
    /// Keeps the response, and counts it under this outcome.
    pub(super) fn apply_to(self, reply: Reply) -> Reply {
        let Self { outcome, reason } = self;
        Reply { outcome, reason, is_shadow: true, ..reply }
    }
}

/// A response and its outcome.
pub(crate) struct Reply {
    pub(crate) outcome: Outcome,
    /// Whether the outcome is hypothetical (see [`super::shadow`]).
    pub(crate) is_shadow: bool,
    /// Whether the response is from the gateway or from a record, and not from an upstream call.
    pub(crate) is_own: bool,
    /// A stable code with more detail than the outcome.
    pub(crate) reason: Option<&'static str>,
    /// On a shadow route: the store's verdict, which may arrive later and change the outcome.
    pub(crate) verdict: Option<oneshot::Receiver<ShadowOutcome>>,
    /// Boxed to make moves cheap.
    pub(crate) response: Box<Response<Body>>,
}

impl Reply {
    /// A reply without `Idempotency-Status`.
    pub(crate) fn plain(outcome: Outcome, response: Response<Body>) -> Self {
        Self {
            outcome,
            is_shadow: false,
            is_own: false,
            reason: None,
            verdict: None,
            response: Box::new(response),
        }
    }

    /// A reply on a guarded route, with `Idempotency-Status`.
    pub(crate) fn guarded(outcome: Outcome, response: Response<Body>) -> Self {
        Self::plain(outcome, response).with_outcome(outcome)
    }

    /// Sets the outcome and `Idempotency-Status`.
    pub(crate) fn with_outcome(mut self, outcome: Outcome) -> Self {
        let status = HeaderValue::from_static(outcome.as_str());
        self.response.headers_mut().insert(headers::STATUS, status);
        Self { outcome, ..self }
    }

    /// The reply for a problem, in the form of the route and the protocol.
    pub(crate) fn problem(
        gateway: &Gateway,
        route: Option<&Route>,
        protocol: &Protocol,
        problem: &Problem,
    ) -> Self {
        let response = protocol.refusal(problem, &gateway.problems, route);
        let reason = Some(problem.reason());
        Self { reason, is_own: true, ..Self::plain(problem.outcome(), response) }
    }
}
