//! Decides what an upstream answer means for the key: store, release or unknown.
//!
//! The order of precedence is: an inner gateway, the route's plugin, the protocol, the route's
//! status table. The last three never release the key if the answer shows that the request may have
//! run. Each release names its [`Proof`].

mod demand;
mod proxies;
mod proxy_status;

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::response::Parts;
use http::{HeaderMap, header};
use oncegate_core::{Judgement, Proof};
use oncegate_plugin_host as plugin_host;
use oncegate_policy::{Delivery, Evidence, Guard, Meaning};

use super::context::Context;
use super::identity::retention_of;
use super::protocol::Finding;
use super::stage::Buffered;
use crate::blocking_pool::is_large;
use crate::headers;
use crate::outcome::Outcome;

/// What happens to the record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Disposition {
    pub(crate) meaning: Meaning,
    /// Whether the answer is stored. Otherwise the record is a tombstone.
    pub(crate) keep: bool,
    /// The retention that a plugin requests, limited to the route's bounds.
    pub(crate) retention: Option<Duration>,
}

/// An answer whose body has ended, or is too large to wait for.
#[derive(Clone, Copy)]
pub(crate) struct UpstreamAnswer<'a> {
    pub(crate) head: &'a Parts,
    /// `None` if the answer cannot be stored.
    pub(crate) body: Option<&'a Bytes>,
    pub(crate) trailers: Option<&'a HeaderMap>,
    /// Set for a stream, which was inspected as it passed.
    finding: Option<Finding>,
}

impl<'a> UpstreamAnswer<'a> {
    pub(crate) fn new(
        head: &'a Parts,
        body: Option<&'a Bytes>,
        trailers: Option<&'a HeaderMap>,
        finding: Option<Finding>,
    ) -> Self {
        Self { head, body, trailers, finding }
    }
}

/// Decides about an answer.
pub(crate) async fn settle(request: &Buffered, answer: UpstreamAnswer<'_>) -> Disposition {
    let UpstreamAnswer { head, body, trailers, finding } = answer;
    if let Some(capture) = &request.capture {
        capture.set_answer(head, body);
    }
    let Buffered { context, view, .. } = request;
    let finding = match finding {
        None if context.protocol().inspects_answers() => {
            let inspector = context.protocol().inspector(head, context.guard().max_answer);
            Box::pin(inspector.inspect_whole(body, trailers)).await
        }
        finding => finding.unwrap_or(Finding::Nothing),
    };
    let demand = demand::proof(&request.parts.headers, head, body.map(Bytes::as_ref));
    if !takes_long(request, body) {
        return decide(context, view, head, body, finding, demand).await;
    }
    // With its own view, the other thread also frees what it parses.
    let view = Arc::new(view.with_route(&view.route));
    let (own, head, body) = (context.clone(), head.clone(), body.cloned());
    let deciding =
        Box::pin(async move { decide(&own, &view, &head, body.as_ref(), finding, demand).await });
    Box::pin(context.gateway.answer_pool.run(deciding)).await
}

/// Whether [`settle`] may wait for a plugin or for the blocking pool.
pub(super) fn may_wait(request: &Buffered, body: Option<&Bytes>) -> bool {
    let context = &request.context;
    context.guard().settle.plugin.is_some()
        || context.protocol().plugin().is_some()
        || takes_long(request, body)
}

/// Whether a large request or answer body may be parsed.
fn takes_long(request: &Buffered, body: Option<&Bytes>) -> bool {
    let context = &request.context;
    let is_large_answer = body.is_some_and(|body| is_large(body));
    let name = context.guard().settle.plugin.as_ref();
    match name.and_then(|name| context.generation.plugin(name)) {
        Some(plugin) => is_large_answer || plugin.manifest().needs.body && is_large(request.body()),
        None => is_large_answer && context.protocol().needs().parses_answer,
    }
}

async fn decide(
    context: &Context,
    view: &Arc<plugin_host::Request>,
    head: &Parts,
    body: Option<&Bytes>,
    finding: Finding,
    demand: Option<Proof>,
) -> Disposition {
    let guard = context.guard();
    let status = head.status.as_u16();
    let keep = may_keep(guard, &head.headers) && finding != Finding::Unanswered;
    let operation = context.operation();
    let disposition = |judgement: Judgement, keep, retention| {
        if let Judgement::Release(proof) = judgement {
            tracing::debug!(%operation, proof = proof.name(), status, "key freed by the answer");
        }
        Disposition { meaning: judgement.meaning(), keep, retention }
    };
    if let Some(meaning) = inner_gateway_meaning(&head.headers) {
        return disposition(Judgement::of(meaning, Proof::Declared), keep, None);
    }
    let page = proxies::ErrorPage::new(status, &head.headers, body.map(Bytes::as_ref));
    let by_proxy = page.delivery(context.route.upstream.trust_refused_stream);
    let delivery = by_proxy.map(|(proxy, delivery)| {
        tracing::warn!(%operation, proxy, status, ?delivery, "a proxy answered for the upstream");
        delivery
    });
    let checked = |judgement: Judgement| match delivery {
        Some(Delivery::MayHaveRun) => judgement.without_release(),
        Some(Delivery::NotSent) | None => judgement,
    };
    let by_status = guard.settle.judge(status, evidence(head, &page, delivery, demand));
    let by_protocol =
        context.protocol().judge(&guard.settle, head, body, finding, by_status.meaning());
    let by_table = by_protocol.map_or(by_status, checked);
    let Some(name) = &guard.settle.plugin else { return disposition(by_table, keep, None) };
    let answer = plugin_host::Answer {
        status,
        headers: head.headers.clone(),
        body: body.cloned(),
        ..Default::default()
    };
    match Box::pin(call_plugin(context, view, name, answer)).await {
        Some(Some(settlement)) => disposition(
            checked(Judgement::of(settlement.meaning, Proof::Plugin)),
            keep && settlement.keep,
            settlement.retention.map(|requested| retention_of(guard, Some(requested))),
        ),
        Some(None) => disposition(by_table, keep, None),
        // The plugin failed. It might have known that the request was executed, so do not release.
        None => disposition(by_table.without_release(), keep, None),
    }
}

/// The outcome of an answer by its head alone, for streams and shadow mode.
pub(super) fn outcome_by_head(guard: &Guard, request: &HeaderMap, head: &Parts) -> Outcome {
    let meaning = inner_gateway_meaning(&head.headers).unwrap_or_else(|| {
        let status = head.status.as_u16();
        let page = proxies::ErrorPage::new(status, &head.headers, None);
        // Only the body can show a refused stream.
        let delivery = page.delivery(false).map(|(_, delivery)| delivery);
        let demand = demand::proof(request, head, None);
        guard.settle.judge(status, evidence(head, &page, delivery, demand)).meaning()
    });
    match meaning {
        Meaning::Store => Outcome::Fresh,
        Meaning::Release => Outcome::Released,
        Meaning::Unknown => Outcome::Unknown,
    }
}

fn evidence(
    head: &Parts,
    page: &proxies::ErrorPage<'_>,
    delivery: Option<Delivery>,
    demand: Option<Proof>,
) -> Evidence {
    if head.status.is_success() {
        return Evidence::default();
    }
    Evidence {
        delivery,
        asks_for_retry: head.headers.get(header::RETRY_AFTER).is_some_and(|time| !time.is_empty()),
        may_be_timeout: page.may_be_timeout(),
        demand,
    }
}

/// The plugin's settlement, if it has one. The outer `None` means that it failed.
async fn call_plugin(
    context: &Context,
    view: &Arc<plugin_host::Request>,
    name: &str,
    answer: plugin_host::Answer,
) -> Option<Option<plugin_host::Settlement>> {
    let plugin = context.generation.plugin(name)?;
    let answer = Arc::new(answer);
    match context.plugin_timed(name, pin!(plugin.settle(view, &answer))).await {
        Ok(settlement) => {
            let attributes =
                settlement.as_ref().map_or(&[][..], |settlement| &settlement.attributes);
            context.record_attributes(name, attributes);
            context.warn_if_retention_cut(
                name,
                settlement.as_ref().and_then(|settlement| settlement.retention),
            );
            Some(settlement)
        }
        Err(error) => {
            context.plugin_failed(name, &error);
            None
        }
    }
}

/// Reads `Idempotency-Status` from a gateway in front of the upstream, which says more than the
/// status. Its "in progress" must not be stored as the answer, and a retry with the same key is
/// safe.
fn inner_gateway_meaning(headers: &HeaderMap) -> Option<Meaning> {
    let inner =
        headers.get(headers::STATUS).and_then(|value| value.to_str().ok()).and_then(Outcome::parse);
    match inner {
        // Any proxy can set this, and it describes only the last try.
        Some(Outcome::Released) if proxies::shows_retry(headers) => Some(Meaning::Unknown),
        Some(
            Outcome::InProgress
            | Outcome::StillRunning
            | Outcome::Released
            | Outcome::StoreError
            | Outcome::PluginError
            | Outcome::AuthError
            | Outcome::Invalid
            | Outcome::Mismatch
            | Outcome::Refused
            | Outcome::Overloaded,
        ) => Some(Meaning::Release),
        Some(Outcome::Unknown) => Some(Meaning::Unknown),
        Some(
            Outcome::Fresh
            | Outcome::Replayed
            | Outcome::Tombstone
            | Outcome::Expired
            | Outcome::Unprotected
            | Outcome::NotStored
            | Outcome::ClientGone
            | Outcome::Passed
            | Outcome::PassFailed
            | Outcome::NoRoute
            | Outcome::Internal,
        )
        | None => None,
    }
}

/// Whether the route keeps answers, and the upstream has not sent `Idempotency-Keep: no`.
pub(super) fn may_keep(guard: &Guard, headers: &HeaderMap) -> bool {
    let is_no = |value: &http::HeaderValue| value.as_bytes().eq_ignore_ascii_case(b"no");
    guard.settle.keep && !headers.get(headers::KEEP).is_some_and(is_no)
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use oncegate_store::FaultPlan;

    use super::super::permit::tests::gateway;
    use super::super::reserve::tests::buffered;
    use super::*;

    #[tokio::test]
    async fn a_large_answer_is_read_on_another_thread_and_not_behind_new_requests() {
        const SMALL: &str = r#"{"errors":[{"message":"PersistedQueryNotFound"}]}"#;
        let large = Bytes::from(SMALL.to_owned() + &" ".repeat(64 << 10));
        let (head, ()) = http::Response::new(()).into_parts();
        let gateway = gateway(&FaultPlan::default()).await;
        let request = buffered(&gateway);
        let _new_requests = gateway.blocking_pool.occupy();
        let other_answers = gateway.answer_pool.occupy();
        let at_once = |body: &Bytes| {
            let disposition =
                settle(&request, UpstreamAnswer::new(&head, Some(body), None, None)).now_or_never();
            assert_eq!(may_wait(&request, Some(body)), disposition.is_none());
            disposition.map(|disposition| disposition.meaning)
        };
        assert_eq!(at_once(&large), Some(Meaning::Store), "nobody reads it");

        let bypass = plugin_host::Decision::Bypass("a persisted document".into());
        request.context.protocol().learn(&bypass);
        assert_eq!(at_once(&SMALL.into()), Some(Meaning::Release));
        assert_eq!(at_once(&large), None);
        drop(other_answers);
        assert_eq!(
            settle(&request, UpstreamAnswer::new(&head, Some(&large), None, None)).await.meaning,
            Meaning::Release
        );
    }

    #[test]
    fn the_outcome_of_an_inner_gateway_is_trusted() {
        let check = |inner: &str, expected: Option<Meaning>| {
            let mut headers = HeaderMap::new();
            headers.insert(headers::STATUS, inner.parse().expect("value"));
            assert_eq!(inner_gateway_meaning(&headers), expected, "{inner}");
        };
        check("in-progress", Some(Meaning::Release));
        check("still-running", Some(Meaning::Release));
        check("unknown", Some(Meaning::Unknown));
        check("replayed", None);
        check("fresh", None);
        check("nonsense", None);
        assert_eq!(inner_gateway_meaning(&HeaderMap::new()), None);
    }
}
