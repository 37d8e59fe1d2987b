//! Tells the [`MisuseDetector`](crate::telemetry::misuse_detector) of each write with a key that may have run.
//!
//! A write is reported when it has ended, because only then is it known whether the upstream refused it. So of
//! two attempts that overlap, the one that ends last counts as the retry.

use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use bytes::Bytes;
use http::request::Parts;
use http::{HeaderMap, Method, Response, Uri};
use http_body_util::BodyExt;
use hyper::body::Body as HttpBody;
use oncegate_core::Meaning;
use oncegate_http::upstream::CallError;
use oncegate_policy::responses::SettleTable;
use oncegate_policy::routes::ScopeSource;
use oncegate_policy::values::{OTHER_SAFE_METHODS, SAFE_METHODS};
use parking_lot::Mutex;

use crate::base::headers;
use crate::base::pass_reason::PassReason;
use crate::exchange::keys::lookup::Plan;
use crate::exchange::request::context::Context;
use crate::telemetry::metrics::Miss;
use crate::telemetry::misuse_detector::{
    BodyHasher, ExecutedWrite, RecordDigests, RetryCause, WriteHead, WriteKeys, body_digest,
    digest_of,
};
use crate::telemetry::protection_watch::miss_for;

/// A write that has a reservation.
pub(crate) struct ProtectedWrite {
    keys: WriteKeys,
    execution: ExecutedWrite,
}

impl ProtectedWrite {
    /// `None` if no retry of it could be recognised.
    pub(crate) fn of(context: &Context, parts: &Parts, body: &[u8], plan: &Plan) -> Option<Self> {
        let (scope, key) = (&context.guard().scope, plan.key.expose());
        // Two callers often have the same derived key. Only a token can show that they are one.
        let is_telling = !plan.is_derived || scope.header() == Some("authorization");
        let keys = WriteKeys::of(WriteHead {
            parts,
            scope_header: scope.header(),
            found_key: is_telling.then_some(key),
            is_protected: true,
        })?;
        let record = Ok(RecordDigests {
            key: digest_of(key.as_bytes()),
            // A plugin narrows a shared scope on purpose, as for each subscription of a webhook.
            caller: if *scope == ScopeSource::Shared { 0 } else { digest_of(&plan.primary.scope) },
            fingerprint: digest_of(&plan.primary.fingerprint.digest),
        });
        let (generation, retention) = (context.generation.number, plan.primary.retention);
        Some(Self {
            keys,
            execution: ExecutedWrite { body: body_digest(body), generation, retention, record },
        })
    }

    /// Call it unless the key was freed.
    pub(crate) fn ended(
        &self,
        context: &Context,
        parts: &Parts,
        answer: Option<&http::response::Parts>,
    ) {
        if answer.is_none_or(|head| may_have_run(head.status.as_u16(), &head.headers)) {
            report(context, (&parts.method, &parts.uri), &self.keys, self.execution);
        }
    }
}

/// A write without a reservation. It is reported when it is dropped, because the usual first attempt ends by
/// its client's disconnect.
pub(crate) struct UnprotectedWrite {
    context: Context,
    method: Method,
    uri: Uri,
    keys: WriteKeys,
    cause: RetryCause,
    body: Arc<Mutex<BodyHasher>>,
    /// With fewer bytes, the upstream has not got the whole request.
    body_bytes_min: u64,
    may_have_run: bool,
}

impl UnprotectedWrite {
    /// `why` is the reason for which a guarded route forwards the request. `None` for a read, for a request
    /// without a key, and where the policy allows a second execution.
    pub(crate) fn of(
        context: &Context,
        parts: &Parts,
        why: Option<PassReason>,
    ) -> Option<Box<Self>> {
        let (method, guard) = (parts.method.as_str(), context.route.guard.as_ref());
        if SAFE_METHODS.contains(&method) || OTHER_SAFE_METHODS.contains(&method) {
            return None;
        }
        let cause = match guard {
            None => RetryCause::Unguarded,
            Some(guard) => match miss_for(why?.as_str(), context.telemetry.attributes(), guard)? {
                Miss::NoKey | Miss::NoForm => RetryCause::UnreadHeader,
                Miss::NoCaller => RetryCause::NoCaller,
                Miss::UnlistedCall => RetryCause::UnlistedCall,
                Miss::UnlistedMethod | Miss::NotAuthenticated => return None,
            },
        };
        let keys = WriteKeys::of(WriteHead {
            parts,
            scope_header: guard.and_then(|guard| guard.scope.header()),
            found_key: context.telemetry.key_without_caller(),
            is_protected: false,
        })?;
        Some(Box::new(Self {
            context: context.clone(),
            method: parts.method.clone(),
            uri: parts.uri.clone(),
            keys,
            cause,
            body: Arc::default(),
            body_bytes_min: 0,
            may_have_run: true,
        }))
    }

    pub(crate) fn set_body(&self, body: &[u8]) {
        self.body.lock().add(body);
    }

    /// Returns the same body, which is hashed as it flows.
    pub(crate) fn follow(
        &mut self,
        body: Body,
    ) -> impl HttpBody<Data = Bytes, Error = axum::Error> + Unpin + use<> {
        self.body_bytes_min = body.size_hint().lower();
        let hasher = Arc::clone(&self.body);
        body.inspect_frame(move |frame| {
            if let Some(piece) = frame.data_ref() {
                hasher.lock().add(piece);
            }
        })
    }

    pub(crate) fn ended<B>(mut self: Box<Self>, sent: &Result<Response<B>, CallError>) {
        self.may_have_run = match sent {
            Ok(response) => {
                let status = response.status().as_u16();
                let meaning = match &self.context.route.guard {
                    Some(guard) => guard.settle.meaning(status),
                    None => SettleTable::default().meaning(status),
                };
                meaning != Meaning::Release && may_have_run(status, response.headers())
            }
            Err(CallError::Ambiguous(..)) => true,
            Err(CallError::NeverSent(..) | CallError::LeaseRanOut) => false,
        };
    }
}

impl Drop for UnprotectedWrite {
    fn drop(&mut self) {
        let body = self.body.lock();
        if self.may_have_run && body.length >= self.body_bytes_min {
            let generation = self.context.generation.number;
            let retention =
                self.context.route.guard.as_ref().map_or(Duration::MAX, |guard| guard.retention);
            let execution = ExecutedWrite {
                body: body.digest(),
                generation,
                retention,
                record: Err(self.cause),
            };
            report(&self.context, (&self.method, &self.uri), &self.keys, execution);
        }
    }
}

/// Not after a 4xx, which any stranger can get twice. And not if the API or an inner gateway has recognised
/// the retry itself.
fn may_have_run(status: u16, answer: &HeaderMap) -> bool {
    !(400..500).contains(&status)
        && answer.get(headers::REPLAYED).is_none_or(|value| value != "true")
        && (status < 500 || answer.get(headers::STATUS).is_none_or(|value| value != "released"))
}

fn report(
    context: &Context,
    (method, uri): (&Method, &Uri),
    keys: &WriteKeys,
    execution: ExecutedWrite,
) {
    let (gateway, target) = (&context.gateway, (method, uri.path()));
    if let Some(cause) = gateway.misuse_detector.executed(&context.route, target, keys, execution) {
        gateway.metrics.retry_missed(context.operation().as_str(), cause.as_str());
    }
}
