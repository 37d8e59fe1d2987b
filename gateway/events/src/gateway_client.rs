//! Sends events to guarded routes of the gateway, which deduplicates them by key.

mod request;

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::Context as _;
use bytes::Bytes;
use http::Request;
use http_body_util::{BodyExt as _, Full, Limited};
use parking_lot::Mutex;
use tokio::time::{Instant, timeout_at};

pub(crate) use self::request::key;
use self::request::request;
use crate::event::Event;
use crate::https::{HttpClient, client};
use crate::log_rate_limit::LogRateLimit;
use crate::outgoing::Outgoing;
use crate::retention::DedupWindow;
use crate::reused_offsets::{ADVICE, is_replay_from_before};
use crate::settings::{Gateway, Route};
use crate::verdict::{Verdict, gateway_retention, verdict};

/// Enough for a problem document. More of a response is not read.
const RESPONSE_BYTES_MAX: usize = 64 << 10;

/// The HTTP client for one gateway.
pub(crate) struct GatewayClient {
    client: HttpClient,
    gateway: Gateway,
    /// The shortest retention that the gateway has reported. `u64::MAX` before the first.
    retention_seconds: AtomicU64,
    warnings: Mutex<LogRateLimit>,
}

impl GatewayClient {
    pub(crate) fn new(gateway: &Gateway) -> anyhow::Result<Self> {
        let client = client(gateway.url.is_https(), gateway.ca_file.as_deref());
        let client = client.context("TLS towards the gateway")?;
        Ok(Self {
            client,
            gateway: gateway.clone(),
            retention_seconds: AtomicU64::new(u64::MAX),
            warnings: Mutex::default(),
        })
    }

    /// How long the gateway deduplicates events, according to its responses.
    pub(crate) fn dedup_window(&self) -> Option<DedupWindow> {
        let seconds = self.retention_seconds.load(Ordering::Relaxed);
        (seconds < u64::MAX).then(|| DedupWindow {
            name: "the gateway".to_owned(),
            field: "retention",
            duration: Duration::from_secs(seconds),
        })
    }

    /// Sends one event, and waits for the response until the deadline.
    pub(crate) async fn send(
        &self,
        event: &Event<'_>,
        route: &Route,
        outgoing: &Outgoing,
        deadline: Instant,
    ) -> Verdict {
        let request = match request(&self.gateway, event, route, outgoing) {
            Ok(request) => request,
            Err(reason) => return Verdict::Reject(format!("it cannot be sent: {reason}")),
        };
        let is_fixed = route.path.is_fixed() && route.method.is_fixed();
        match timeout_at(deadline, self.exchange(event, request, is_fixed)).await {
            Ok(Ok(verdict)) => verdict,
            Ok(Err(error)) => Verdict::Retry(None, format!("no answer of the gateway: {error:#}")),
            Err(_) => Verdict::Retry(None, "no answer of the gateway in time".to_owned()),
        }
    }

    async fn exchange(
        &self,
        event: &Event<'_>,
        request: Request<Full<Bytes>>,
        is_fixed: bool,
    ) -> anyhow::Result<Verdict> {
        let response = self.client.request(request).await?;
        let (head, body) = response.into_parts();
        if let Some(time) = gateway_retention(&head.headers) {
            self.retention_seconds.fetch_min(time.as_secs(), Ordering::Relaxed);
        }
        // Read the body to its end, so that the connection can be reused. The status is known, so a
        // broken or oversized body changes nothing.
        let body = Limited::new(body, RESPONSE_BYTES_MAX).collect().await;
        let body = body.map(|body| body.to_bytes()).unwrap_or_default();
        let is_problem = head.headers.contains_key("idempotency-retry");
        let code = if is_problem { code_of(&body) } else { None };
        if event.is_id_an_offset
            && is_replay_from_before(&head.headers, event.created)
            && self.warnings.lock().is_due()
        {
            tracing::warn!(
                record = event.id,
                "a record did not reach the service: its id was delivered before it was written. {ADVICE}"
            );
        }
        let is_mismatch = head.headers.get("idempotency-status").is_some_and(|it| it == "mismatch");
        let verdict = verdict(head.status, &head.headers, code.as_deref(), is_fixed);
        if let (Verdict::Reject(reason), true) = (&verdict, is_mismatch && event.is_id_an_offset) {
            return Ok(Verdict::Reject(format!("{reason}. {ADVICE}")));
        }
        Ok(verdict)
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
