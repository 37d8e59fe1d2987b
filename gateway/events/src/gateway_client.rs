//! Sends events to guarded routes of the gateway, which deduplicates them by key.

mod request;
pub(crate) mod routes;

use std::time::{Duration, SystemTime};

use anyhow::Context as _;
use bytes::Bytes;
use http::Request;
use http::response::Parts;
use http_body_util::{BodyExt as _, Full, Limited};
use hyper_util::client::legacy::Error as ClientError;
use parking_lot::Mutex;
use tokio::time::{Instant, timeout_at};

pub(crate) use self::request::key;
use self::request::request;
use self::routes::KnownRoutes;
use crate::doubt::Doubt;
use crate::event::Event;
use crate::https::{HttpClient, client};
use crate::log_rate_limit::LogRateLimit;
use crate::outgoing::Outgoing;
use crate::retention::DedupWindow;
use crate::reused_offsets::{ADVICE, is_replay_from_before};
use crate::settings::{Gateway, Paths, Route};
use crate::verdict::{Certainty, RouteFacts, Verdict, certainty, is_page, outcome, verdict};

/// Enough for a problem document. More of a response is not read.
const RESPONSE_BYTES_MAX: usize = 64 << 10;
/// The gateway's default. It is assumed for a route whose retention is not known.
const RETENTION_DEFAULT: Duration = Duration::from_secs(86_400);
/// An event that has been in doubt for longer needs to know its route's retention.
const RECENT_DOUBT_MAX: Duration = Duration::from_secs(600);
/// How long after startup such an event waits for the responses to other events, which show it.
pub(crate) const LEARNING_TIME: Duration = Duration::from_secs(30);

/// The HTTP client for one gateway.
pub(crate) struct GatewayClient {
    client: HttpClient,
    gateway: Gateway,
    routes: KnownRoutes,
    learns_until: Instant,
    warnings: Mutex<LogRateLimit>,
}

/// The times of one attempt.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Timing {
    /// When it begins. For a row, that is by the database's clock, which all relays share.
    pub(crate) now: SystemTime,
    pub(crate) deadline: Instant,
}

impl GatewayClient {
    /// `learning` is [`LEARNING_TIME`] for a job, and zero for a command.
    pub(crate) fn new(
        gateway: &Gateway,
        paths: &Paths,
        learning: Duration,
    ) -> anyhow::Result<Self> {
        let client = client(gateway.url.is_https(), gateway.ca_file.as_deref());
        let client = client.context("TLS towards the gateway")?;
        Ok(Self {
            client,
            gateway: gateway.clone(),
            routes: KnownRoutes::new(gateway, paths),
            learns_until: Instant::now() + learning,
            warnings: Mutex::default(),
        })
    }

    /// How long the gateway deduplicates events, if that is known yet.
    pub(crate) fn dedup_window(&self) -> Option<DedupWindow> {
        let duration = self.routes.shortest_retention()?;
        Some(DedupWindow { name: "the gateway".to_owned(), field: "retention", duration })
    }

    /// Sends one event unless it could run twice, waits for the response, and updates `doubt`.
    pub(crate) async fn send(
        &self,
        event: &Event<'_>,
        (route, outgoing): (&Route, &Outgoing),
        timing: Timing,
        doubt: &mut Doubt,
    ) -> Verdict {
        if let Some(verdict) = self.hold_back(route, timing.now, doubt) {
            return verdict;
        }
        let request = match request(&self.gateway, event, route, outgoing) {
            Ok(request) => request,
            Err(reason) => return Verdict::Reject(format!("it cannot be sent: {reason}")),
        };
        let unreachable = |reason: String| Verdict::Unreachable(None, reason);
        let (verdict, certainty) = match timeout_at(timing.deadline, self.exchange(request)).await {
            Ok(Ok((head, body))) => {
                (self.read(event, route, &head, &body), certainty(head.status, &head.headers))
            }
            Ok(Err(error)) => {
                let certainty =
                    if error.is_connect() { Certainty::Unchanged } else { Certainty::InDoubt };
                let error = anyhow::Error::from(error);
                (unreachable(format!("no response from the gateway: {error:#}")), certainty)
            }
            Err(_) => {
                (unreachable("no response from the gateway in time".to_owned()), Certainty::InDoubt)
            }
        };
        match certainty {
            Certainty::Resolved => *doubt = Doubt::default(),
            Certainty::InDoubt => doubt.raise(timing.now),
            Certainty::Unchanged => {}
        }
        if matches!(verdict, Verdict::Unguarded(_)) {
            doubt.raise(timing.now);
            doubt.require_check();
        }
        verdict
    }

    /// The verdict for an event that may have run, and whose key the gateway may have forgotten.
    fn hold_back(&self, route: &Route, now: SystemTime, doubt: &mut Doubt) -> Option<Verdict> {
        if *doubt == Doubt::default() {
            return None;
        }
        let retention = self.routes.retention(route);
        if retention.is_none()
            && doubt.age(now) > RECENT_DOUBT_MAX
            && Instant::now() < self.learns_until
        {
            return Some(Verdict::Running(None));
        }
        let reason = doubt.objection(retention.unwrap_or(RETENTION_DEFAULT), now)?;
        doubt.require_check();
        Some(Verdict::Reject(reason))
    }

    async fn exchange(&self, request: Request<Full<Bytes>>) -> Result<(Parts, Bytes), ClientError> {
        let (head, body) = self.client.request(request).await?.into_parts();
        // Read the body to its end, so that the connection can be reused. The status is known, so a
        // broken or oversized body changes nothing.
        let body = Limited::new(body, RESPONSE_BYTES_MAX).collect().await;
        Ok((head, body.map(|body| body.to_bytes()).unwrap_or_default()))
    }

    fn read(&self, event: &Event<'_>, route: &Route, head: &Parts, body: &[u8]) -> Verdict {
        self.routes.learn(route, head);
        let is_problem = head.headers.contains_key("idempotency-retry");
        let code = if is_problem { code_of(body) } else { None };
        if event.is_id_an_offset
            && is_replay_from_before(&head.headers, event.created)
            && self.warnings.lock().is_due()
        {
            tracing::warn!(
                record = event.id,
                "a record did not reach the service: its id was delivered before it was written. {ADVICE}"
            );
        }
        let facts = RouteFacts {
            is_fixed: route.path.is_fixed() && route.method.is_fixed(),
            // The lookup can read a file, so it is made only for a page.
            has_no_pages: is_page(head.status, &head.headers)
                && self.routes.has_no_pages(&self.gateway, route),
        };
        let verdict = verdict(head.status, &head.headers, code.as_deref(), facts);
        if let Verdict::Reject(reason) = &verdict
            && event.is_id_an_offset
            && outcome(&head.headers) == Some("mismatch")
        {
            return Verdict::Reject(format!("{reason}. {ADVICE}"));
        }
        verdict
    }
}

/// The code of a problem, in either of the gateway's built-in formats.
fn code_of(body: &[u8]) -> Option<String> {
    let problem: serde_json::Value = serde_json::from_slice(body).ok()?;
    let code = problem.get("code").or_else(|| problem.get("error")?.get("code"))?;
    code.as_str().map(str::to_owned)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_problem_has_its_code_in_either_form() {
        assert_eq!(code_of(br#"{"code":"no-route"}"#).as_deref(), Some("no-route"));
        assert_eq!(code_of(br#"{"error":{"code":"forbidden"}}"#).as_deref(), Some("forbidden"));
        assert_eq!(code_of(b"<html>"), None);
    }
}
