//! What an upstream answer means for the key.
//!
//! A gateway behind this one is believed first, then the route's plugin, then the route's table.
//! Neither plugin nor table frees the key when a proxy answered after it had sent the request.

mod proxies;
mod proxy_status;

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::HeaderMap;
use http::response::Parts;
use oncegate_plugin_host as plugin_host;
use oncegate_policy::{Delivery, Guard, Meaning};

use super::derive::retention_of;
use super::persisted;
use super::stage::{Buffered, Context};
use crate::aside::is_large;
use crate::headers;
use crate::outcome::Outcome;

/// What becomes of the key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Settled {
    pub(crate) meaning: Meaning,
    /// Whether the answer itself is kept.
    pub(crate) keep: bool,
    /// How long the record is kept, where a plugin says so; within the route's bounds.
    pub(crate) retention: Option<Duration>,
}

/// Decides about a whole answer, or one whose body is too large to be kept.
pub(crate) async fn settle(request: &Buffered, head: &Parts, body: Option<&Bytes>) -> Settled {
    if let Some(draft) = &request.draft {
        draft.answered(head, body);
    }
    let Buffered { context, view, .. } = request;
    if !takes_long(request, body) {
        return decide(context, view, head, body).await;
    }
    // A view of its own, so that the other thread also frees what it parses.
    let view = Arc::new(view.with_route(&view.route));
    let (own, head, body) = (context.clone(), head.clone(), body.cloned());
    let deciding = Box::pin(async move { decide(&own, &view, &head, body.as_ref()).await });
    Box::pin(context.gateway.aside_for_answers.run(deciding)).await
}

/// Whether [`settle`] may wait, for a plugin or for another thread.
pub(super) fn may_wait(request: &Buffered, body: Option<&Bytes>) -> bool {
    request.context.guard().settle.plugin.is_some() || takes_long(request, body)
}

/// Whether a large body may be parsed: that of the answer, or that of the request.
fn takes_long(request: &Buffered, body: Option<&Bytes>) -> bool {
    let context = &request.context;
    let is_large_answer = body.is_some_and(|body| is_large(body));
    let name = context.guard().settle.plugin.as_ref();
    match name.and_then(|name| context.generation.plugin(name)) {
        Some(plugin) => is_large_answer || plugin.manifest().needs.body && is_large(request.body()),
        None => is_large_answer && persisted::of(context).is_some(),
    }
}

async fn decide(
    context: &Context,
    view: &Arc<plugin_host::Request>,
    head: &Parts,
    body: Option<&Bytes>,
) -> Settled {
    let guard = context.guard();
    let status = head.status.as_u16();
    let keep = guard.settle.keep && !asks_not_to_keep(&head.headers);
    let by = |meaning| Settled { meaning, keep, retention: None };
    if let Some(meaning) = said_by_gateway(&head.headers) {
        return by(meaning);
    }
    let by_proxy = proxies::delivery(status, &head.headers, body.map(Bytes::as_ref));
    let delivery = by_proxy.map(|(proxy, delivery)| {
        let operation = context.operation();
        tracing::warn!(%operation, proxy, status, ?delivery, "a proxy answered for the upstream");
        delivery
    });
    let said = by_status(guard, status, delivery);
    let by_table = by(match persisted::of(context) {
        None => said,
        Some(persisted) => persisted::meaning(persisted, status, body, said),
    });
    let Some(name) = &guard.settle.plugin else { return by_table };
    let answer = plugin_host::Answer {
        status,
        headers: head.headers.clone(),
        body: body.cloned(),
        ..Default::default()
    };
    match Box::pin(ask_plugin(context, view, name, answer)).await {
        Some(Some(said)) => Settled {
            meaning: match (said.meaning, delivery) {
                (Meaning::Release, Some(Delivery::MayHaveRun)) => Meaning::Unknown,
                (meaning, _) => meaning,
            },
            keep: keep && said.keep,
            retention: said.retention.map(|asked| retention_of(guard, Some(asked))),
        },
        Some(None) => by_table,
        // The plugin may have known better than the status that it was executed.
        None if by_table.meaning == Meaning::Release => by(Meaning::Unknown),
        None => by_table,
    }
}

/// As far as an answer's head tells it.
pub(super) fn by_head(guard: &Guard, head: &Parts) -> Meaning {
    let status = head.status.as_u16();
    let delivery = || proxies::delivery(status, &head.headers, None).map(|(_, delivery)| delivery);
    said_by_gateway(&head.headers).unwrap_or_else(|| by_status(guard, status, delivery()))
}

fn by_status(guard: &Guard, status: u16, delivery: Option<Delivery>) -> Meaning {
    match delivery {
        Some(delivery) => guard.settle.meaning_by_proxy(status, delivery),
        None => guard.settle.meaning(status),
    }
}

/// What the plugin says, if anything; `None` when it failed.
async fn ask_plugin(
    context: &Context,
    view: &Arc<plugin_host::Request>,
    name: &str,
    answer: plugin_host::Answer,
) -> Option<Option<plugin_host::Settlement>> {
    let plugin = context.generation.plugin(name)?;
    let answer = Arc::new(answer);
    match context.plugin_timed(name, pin!(plugin.settle(view, &answer))).await {
        Ok(said) => {
            let attributes = said.as_ref().map_or(&[][..], |said| &said.attributes);
            context.plugin_notes(name, attributes);
            context.retention_asked(name, said.as_ref().and_then(|said| said.retention));
            Some(said)
        }
        Err(error) => {
            context.plugin_failed(name, &error);
            None
        }
    }
}

/// When the upstream is itself guarded by a gateway, that gateway says more than the status
/// does: its "in progress" must not be kept as the answer, and asking it again under the same
/// key is safe.
fn said_by_gateway(headers: &HeaderMap) -> Option<Meaning> {
    let inner =
        headers.get(headers::STATUS).and_then(|value| value.to_str().ok()).and_then(Outcome::parse);
    match inner {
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

/// Whether the upstream asks that its answer be used once and not kept.
fn asks_not_to_keep(headers: &HeaderMap) -> bool {
    headers.get(headers::KEEP).is_some_and(|value| value.as_bytes().eq_ignore_ascii_case(b"no"))
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use oncegate_store::Plan;

    use super::super::permit::tests::gateway;
    use super::super::reserve::tests::buffered;
    use super::*;

    #[tokio::test]
    async fn a_large_answer_is_read_on_another_thread_and_not_behind_new_requests() {
        const SMALL: &str = r#"{"errors":[{"message":"PersistedQueryNotFound"}]}"#;
        let large = Bytes::from(SMALL.to_owned() + &" ".repeat(64 << 10));
        let (head, ()) = http::Response::new(()).into_parts();
        let gateway = gateway(&Plan::default()).await;
        let request = buffered(&gateway);
        let _new_requests = gateway.aside.occupied();
        let other_answers = gateway.aside_for_answers.occupied();
        let at_once = |body: &Bytes| {
            let settled = settle(&request, &head, Some(body)).now_or_never();
            assert_eq!(may_wait(&request, Some(body)), settled.is_none());
            settled.map(|settled| settled.meaning)
        };
        assert_eq!(at_once(&large), Some(Meaning::Store), "nobody reads it");

        request.context.trail.described(&[("persisted".into(), "mutation".into())]);
        assert_eq!(at_once(&SMALL.into()), Some(Meaning::Release));
        assert_eq!(at_once(&large), None);
        drop(other_answers);
        assert_eq!(settle(&request, &head, Some(&large)).await.meaning, Meaning::Release);
    }

    #[test]
    fn an_inner_gateway_is_believed_where_it_says_how_it_ended() {
        let check = |inner: &str, expected: Option<Meaning>| {
            let mut headers = HeaderMap::new();
            headers.insert(headers::STATUS, inner.parse().expect("value"));
            assert_eq!(said_by_gateway(&headers), expected, "{inner}");
        };
        check("in-progress", Some(Meaning::Release));
        check("still-running", Some(Meaning::Release));
        check("unknown", Some(Meaning::Unknown));
        check("replayed", None);
        check("fresh", None);
        check("nonsense", None);
        assert_eq!(said_by_gateway(&HeaderMap::new()), None);
    }
}
