//! Counts, logs and traces exactly one outcome for each request: when its response is ready, or
//! when the client disconnects before that.

use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use http::{Method, Request, Response};

use super::reply::{LateOutcome, Reply};
use super::telemetry::Telemetry;
use crate::base::clock;
use crate::base::outcome::Outcome;
use crate::exchange::gateway::Gateway;
use crate::telemetry::access_log::LoggedRequest;
use crate::telemetry::decision::Decision;
use crate::telemetry::metrics::NO_OPERATION;
use crate::telemetry::protection_watch::miss_for;
use crate::telemetry::traces::Trace;

/// Lives from the request's head to its response.
pub(crate) struct CompletionGuard {
    pub(crate) gateway: Arc<Gateway>,
    method: Method,
    /// Only for the access log, and only with `listener.access_log_request`.
    logged: Option<Box<LoggedRequest>>,
    pub(crate) telemetry: Arc<Telemetry>,
}

/// How a request ended.
struct Completion {
    outcome: Outcome,
    is_shadow: bool,
    reason: Option<&'static str>,
    status: Option<u16>,
    took: Duration,
}

impl Completion {
    /// Applies the outcome that became known after the response, as at the end of a stream. `Fresh` changes
    /// nothing. `late` is `None` only after a shutdown or a bug.
    fn with_late_outcome(self, late: Option<LateOutcome>) -> Self {
        match late {
            Some(LateOutcome { outcome: Outcome::Fresh, .. }) => self,
            Some(LateOutcome { outcome, reason }) => Self { outcome, reason, ..self },
            None => Self { outcome: Outcome::Internal, ..self },
        }
    }
}

impl CompletionGuard {
    pub(crate) fn new(gateway: Arc<Gateway>, request: &Request<Body>) -> Self {
        let trace = gateway.traces.as_ref().map(|traces| traces.begin(request));
        let log = gateway.access_log.as_ref();
        let logged = log.and_then(|log| log.describe(request, &gateway.trusted_proxies));
        Self {
            gateway,
            logged,
            method: request.method().clone(),
            telemetry: Arc::new(Telemetry::new(trace)),
        }
    }

    /// Counts the outcome and returns the response.
    pub(crate) fn complete(self, reply: Reply) -> Response<Body> {
        self.telemetry.end();
        let Reply { outcome, is_shadow, reason, late_outcome, response, .. } = reply;
        let status = Some(response.status().as_u16());
        let completion = Completion {
            outcome,
            is_shadow,
            reason,
            status,
            took: self.telemetry.started.elapsed(),
        };
        match late_outcome {
            None => self.count(&completion),
            Some(late) => {
                let tasks = self.gateway.tasks.clone();
                tasks.spawn(
                    async move { self.count(&completion.with_late_outcome(late.await.ok())) },
                );
            }
        }
        *response
    }

    fn count(&self, completion: &Completion) {
        let Self { gateway, telemetry, .. } = self;
        let took = completion.took;
        match telemetry.metrics() {
            Some(metrics) => metrics.request_ended(completion.outcome, completion.is_shadow, took),
            None => {
                let unrouted = gateway.metrics.operation(NO_OPERATION);
                unrouted.request_ended(completion.outcome, completion.is_shadow, took);
            }
        }
        let decision = Decision {
            at: clock::wall(),
            method: self.method.clone(),
            route: telemetry.route().cloned(),
            outcome: completion.outcome,
            is_shadow: completion.is_shadow,
            reason: completion.reason,
            status: completion.status,
            identity: telemetry.identity(),
            attributes: telemetry.attributes().to_vec(),
            fence: telemetry.fence(),
            trace_id: telemetry.trace.as_ref().and_then(Trace::id),
            took,
            steps: telemetry.steps(),
        };
        self.watch(&decision);
        if !telemetry.is_credential_blamed() {
            gateway.refusal_watch.request_ended(&decision);
        }
        if let Some(trace) = &telemetry.trace {
            trace.end(&decision);
        }
        gateway.log_decision(decision, self.logged.as_deref());
    }

    /// Tells the detectors about a guarded write. One that is forwarded unprotected tells them itself, because
    /// only its response shows whether it counts.
    fn watch(&self, decision: &Decision) {
        let Self { gateway, telemetry, .. } = self;
        let (Some(endpoint), Some(route)) = (telemetry.endpoint(), telemetry.route()) else {
            return;
        };
        if let Some(fence) = decision.fence {
            gateway.clock_watch.observe(fence, decision.at, decision.took);
        }
        if let Some(metrics) = telemetry.metrics().filter(|_| decision.identity.is_some()) {
            metrics.missed.end_run();
        } else if decision.outcome == Outcome::Invalid
            && let Some((reason, guard)) = decision.reason.zip(route.guard.as_ref())
            && let Some(why) = miss_for(reason, &decision.attributes, guard)
        {
            gateway.write_missed(&route.operation, endpoint, why);
        }
    }
}

/// A drop without a response means that the client disconnected.
impl Drop for CompletionGuard {
    fn drop(&mut self) {
        if !self.telemetry.has_ended() {
            self.telemetry.end();
            let took = self.telemetry.started.elapsed();
            let outcome = Outcome::ClientGone;
            self.count(&Completion { outcome, is_shadow: false, reason: None, status: None, took });
        }
    }
}
