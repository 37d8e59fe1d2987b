//! One request, one terminal outcome: counted, remembered and logged when the answer is made, or
//! when the client left before there was one.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use axum::body::Body;
use http::{Method, Request, Response};

use super::stage::{Reply, Would};
use super::trail::Trail;
use crate::decision::Decision;
use crate::gateway::Gateway;
use crate::metrics::NO_OPERATION;
use crate::outcome::Outcome;
use crate::traces::Trace;

/// Open from the request's head to its answer.
pub(crate) struct Account {
    pub(crate) gateway: Arc<Gateway>,
    method: Method,
    pub(crate) trail: Arc<Trail>,
    closed: bool,
}

/// How a request ended.
struct End {
    outcome: Outcome,
    is_shadow: bool,
    reason: Option<&'static str>,
    status: Option<u16>,
    took: Duration,
}

impl End {
    /// What would have been executed ends as the upstream's answer says. Without a verdict the
    /// gateway stops, or has made a mistake.
    fn but_for(self, verdict: Option<Would>) -> Self {
        match verdict {
            Some(Would { outcome: Outcome::Fresh, .. }) => self,
            Some(Would { outcome, reason }) => Self { outcome, reason, ..self },
            None => Self { outcome: Outcome::Internal, ..self },
        }
    }
}

impl Account {
    pub(crate) fn open(gateway: Arc<Gateway>, request: &Request<Body>) -> Self {
        let trace = gateway.traces.as_ref().map(|traces| traces.begin(request));
        Self {
            gateway,
            method: request.method().clone(),
            trail: Arc::new(Trail::new(trace)),
            closed: false,
        }
    }

    /// Counts the outcome and hands out the answer.
    pub(crate) fn close(mut self, reply: Reply) -> Response<Body> {
        self.closed = true;
        let Reply { outcome, is_shadow, is_own: _, reason, verdict, response } = reply;
        let status = Some(response.status().as_u16());
        let end = End { outcome, is_shadow, reason, status, took: self.trail.started.elapsed() };
        match verdict {
            None => self.count(&end),
            Some(verdict) => {
                let tasks = self.gateway.tasks.clone();
                tasks.spawn(async move { self.count(&end.but_for(verdict.await.ok())) });
            }
        }
        *response
    }

    fn count(&self, end: &End) {
        let Self { gateway, trail, .. } = self;
        let took = end.took;
        match trail.metrics() {
            Some(metrics) => metrics.request_ended(end.outcome, end.is_shadow, took),
            None => {
                let nobody = gateway.metrics.operation(NO_OPERATION);
                nobody.request_ended(end.outcome, end.is_shadow, took);
            }
        }
        let decision = Decision {
            at: SystemTime::now(),
            method: self.method.clone(),
            route: trail.route().cloned(),
            outcome: end.outcome,
            is_shadow: end.is_shadow,
            reason: end.reason,
            status: end.status,
            identity: trail.identity(),
            attributes: trail.attributes().to_vec(),
            fence: trail.fence(),
            trace_id: trail.trace.as_ref().and_then(Trace::id),
            took,
            steps: trail.steps(),
        };
        if let Some(trace) = &trail.trace {
            trace.end(&decision);
        }
        gateway.decided(decision);
    }
}

/// Dropped without an answer: the client went away.
impl Drop for Account {
    fn drop(&mut self) {
        if !self.closed {
            let took = self.trail.started.elapsed();
            let outcome = Outcome::ClientGone;
            self.count(&End { outcome, is_shadow: false, reason: None, status: None, took });
        }
    }
}
