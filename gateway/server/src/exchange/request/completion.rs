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
use crate::telemetry::metrics::{Miss, NO_OPERATION};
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
        // `refusal_watch` warns when the gateway itself refuses much of its traffic. A credential is *blamed*
        // if the authentication service fails for it, but works for others. That refusal is caused by one
        // caller's credential, and must not raise the warning.
        if !telemetry.is_credential_blamed() {
            gateway.refusal_watch.request_ended(&decision);
        }
        if let Some(trace) = &telemetry.trace {
            trace.end(&decision);
        }
        gateway.log_decision(decision, self.logged.as_deref());
    }

    /// Reports a write on a guarded route to two sources of warnings:
    ///
    /// - `clock_watch`, which warns if the store's clock differs from this gateway's;
    /// - the counters of *missed* (unprotected) writes, from which `protection_watch` warns about a route that
    ///   misses many in a row.
    ///
    /// A write that is forwarded unprotected is not counted here. The code that forwards it does that, because
    /// only the upstream's response shows whether it counts as missed.
    fn watch(&self, decision: &Decision) {
        let Self { gateway, telemetry, .. } = self;
        // `endpoint` is set only for a write that a guarded route enforces. So this returns for reads,
        // unguarded routes and shadow mode.
        let (Some(endpoint), Some(route)) = (telemetry.endpoint(), telemetry.route()) else {
            return;
        };
        // A fence is the store's time at the reservation, so it shows the store's clock without another call.
        if let Some(fence) = decision.fence {
            gateway.clock_watch.observe(fence, decision.at, decision.took);
        }
        // A request has an identity once its key was found, so the route has protected this write.
        // `end_run` then resets the count of consecutive missed writes.
        if let Some(metrics) = telemetry.metrics().filter(|_| decision.identity.is_some()) {
            // A write without a caller does not show that the route can find callers, as with a mistyped header.
            if !(telemetry.is_protected_without_caller() && metrics.missed.has(Miss::NoCaller)) {
                metrics.missed.end_run();
            }
        } else if decision.outcome == Outcome::Invalid
            && let Some((reason, guard)) = decision.reason.zip(route.guard.as_ref())
            && let Some(why) = miss_for(reason, &decision.attributes, guard)
        {
            // The write was refused, for example because it had no key or no caller.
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
