//! A response to the client, with the outcome under which it is counted.

use std::time::Duration;

use axum::body::Body;
use bytes::Bytes;
use http::{HeaderValue, Response};
use oncegate_http::listener::BackOff;
use oncegate_plugin_host::Replay;
use oncegate_policy::routes::Route;
use tokio::sync::oneshot;

use super::protocol::ProtocolPlugin;
use crate::base::headers;
use crate::base::outcome::Outcome;
use crate::base::problem::Problem;
use crate::exchange::gateway::Gateway;

/// An outcome that may be known only after the response: what the guard would have done on a shadow route,
/// or how a stream ended.
#[derive(Clone, Copy)]
pub(crate) struct LateOutcome {
    pub(crate) outcome: Outcome,
    pub(crate) reason: Option<&'static str>,
}

impl From<&Reply> for LateOutcome {
    fn from(reply: &Reply) -> Self {
        Self { outcome: reply.outcome, reason: reply.reason }
    }
}

impl From<&Problem> for LateOutcome {
    fn from(problem: &Problem) -> Self {
        Self { outcome: problem.outcome(), reason: Some(problem.reason()) }
    }
}

impl LateOutcome {
    /// Leaves the upstream's response on a shadow route unchanged, and counts it under this outcome.
    pub(crate) fn apply_to(self, reply: Reply) -> Reply {
        let Self { outcome, reason } = self;
        Reply { outcome, reason, is_shadow: true, ..reply }
    }
}

/// A response that the gateway has made, and that a protocol may write differently.
pub(crate) enum Draft {
    Refusal(Problem, Option<ProtocolPlugin>),
    Replay(ProtocolPlugin, Replay),
}

/// A response and its outcome.
pub(crate) struct Reply {
    pub(crate) outcome: Outcome,
    /// Whether the outcome is hypothetical (see [`crate::exchange::shadow`]).
    pub(crate) is_shadow: bool,
    /// Whether the response is from the gateway or from a record, and not from an upstream call.
    pub(crate) is_own: bool,
    /// A stable code with more detail than the outcome.
    pub(crate) reason: Option<&'static str>,
    /// What `present` needs to write the response in the client's protocol.
    pub(crate) draft: Option<Box<Draft>>,
    /// May change the outcome that is counted.
    pub(crate) late_outcome: Option<oneshot::Receiver<LateOutcome>>,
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
            draft: None,
            late_outcome: None,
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

    /// After the problem `overloaded`, makes the client's connection wait for the time in `Retry-After`.
    pub(crate) fn back_off_if_overloaded(&mut self) {
        if self.is_own && self.reason == Some(Problem::Overloaded.reason()) {
            self.response.extensions_mut().insert(BackOff(Duration::from_secs(1)));
        }
    }

    /// Sets `Idempotency-Status`, if the request has passed without a guard. That of an inner gateway stays.
    pub(crate) fn mark_as_unguarded(&mut self) {
        if self.is_shadow || matches!(self.outcome, Outcome::Passed | Outcome::PassFailed) {
            let outcome = if self.is_own { Outcome::PassFailed } else { Outcome::Passed };
            let status = HeaderValue::from_static(outcome.as_str());
            self.response.headers_mut().entry(headers::STATUS).or_insert(status);
        }
    }

    /// Lets the protocol's plugin adapt a response that the upstream may have made for an earlier request.
    pub(crate) fn adapted_by(mut self, plugin: Option<&ProtocolPlugin>) -> Self {
        if let Some(plugin) = plugin.filter(|plugin| plugin.adapts()) {
            let about = Replay { remembered: plugin.remembered().to_vec().into(), is_live: true };
            self.draft = Some(Box::new(Draft::Replay(plugin.clone(), about)));
            self.response.headers_mut().remove(http::header::CONTENT_LENGTH);
        }
        self
    }

    /// Replaces the response of a refusal by `upstream_refusal`, the application's own, if there is one. The
    /// gateway's status and retry headers stay.
    pub(crate) fn relaying(mut self, upstream_refusal: Option<&Response<Bytes>>) -> Self {
        let Some(upstream_refusal) = upstream_refusal else { return self };
        let mut response = upstream_refusal.clone().map(Body::from);
        for name in [headers::STATUS, headers::RETRY] {
            if let Some(value) = self.response.headers_mut().remove(&name) {
                response.headers_mut().insert(name, value);
            }
        }
        Self { draft: None, response: Box::new(response), ..self }
    }

    /// The reply for a problem, in the form of the route.
    pub(crate) fn problem(
        gateway: &Gateway,
        route: Option<&Route>,
        plugin: Option<&ProtocolPlugin>,
        problem: &Problem,
    ) -> Self {
        let response = problem.response(&gateway.problems, route);
        let reason = Some(problem.reason());
        let draft = Some(Box::new(Draft::Refusal(problem.clone(), plugin.cloned())));
        Self { reason, draft, is_own: true, ..Self::plain(problem.outcome(), response) }
    }
}
