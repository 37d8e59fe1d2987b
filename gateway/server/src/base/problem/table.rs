//! Maps each `Problem` (an error of the gateway) to its status, code, retry advice, outcome and title. Status
//! codes are chosen here and nowhere else.

use oncegate_core::UnknownReason;
use oncegate_http::upstream::Unreachable;

use super::Problem;
use super::retry::Retry;
use crate::base::outcome::Outcome;

/// One row of the table.
pub(super) struct Row {
    pub(super) status: u16,
    /// The stable code for programs.
    pub(super) code: &'static str,
    pub(super) title: &'static str,
    pub(super) retry: Retry,
    pub(super) outcome: Outcome,
}

macro_rules! table {
    ($problem:expr; $($which:pat => $status:expr, $code:literal, $retry:ident, $outcome:ident, $title:literal;)+) => {
        match $problem {
            $($which => Row {
                status: $status,
                code: $code,
                title: $title,
                retry: Retry::$retry,
                outcome: Outcome::$outcome,
            },)+
        }
    };
}

impl Problem {
    #[rustfmt::skip]
    pub(super) fn row(&self) -> Row {
        use Problem as P;
        table! { self;
            P::KeyMissing(_) => 400, "key-missing", NewKey, Invalid, "An idempotency key is required";
            P::KeyInvalid(_) => 400, "key-invalid", NewKey, Invalid, "The idempotency key is malformed";
            P::KeyReused => 422, "key-reused", NewKey, Mismatch, "This key was already used for a different request";
            P::KeyExpired { status } => *status, "key-expired", NewKey, Expired, "This key was used before, and its record has expired";
            P::FirstSentOutOfRange => 412, "first-sent-out-of-range", NewKey, Invalid, "The time of the first attempt is outside the time for which keys are kept";
            P::InProgress { status, .. } => *status, "in-progress", SameKey, InProgress, "The first request with this key is still running";
            P::StillRunning { .. } => 504, "still-running", SameKey, StillRunning, "The operation is still running";
            P::AnswerNotKept(_) => 409, "answer-not-kept", Never, Tombstone, "The operation was executed, but its answer was not stored";
            P::AnswerWithheld(_) => 409, "answer-withheld", Never, Tombstone, "The stored answer is not returned to an unverified caller";
            P::OutcomeUnknown(_) => 409, "outcome-unknown", AfterResolution, Unknown, "The outcome of an earlier request with this key is unknown";
            P::AttemptUnknown(UnknownReason::UpstreamTimeout) => 504, "outcome-unknown", AfterResolution, Unknown, "The request was sent, but no response came in time";
            P::AttemptUnknown(_) => 502, "outcome-unknown", AfterResolution, Unknown, "The request was sent, but its response was lost";
            P::Unconfirmed => 503, "unconfirmed", SameKey, Unconfirmed, "The request was sent, but the API has not responded yet";
            P::UpstreamUnreachable(Unreachable::NoConnection) => 502, "upstream-unreachable", SameKey, Released, "Not sent: no connection to the upstream";
            P::UpstreamUnreachable(Unreachable::ConnectTimeout) => 503, "upstream-unreachable", SameKey, Released, "Not sent: the upstream did not accept a connection in time";
            P::UpstreamUnreachable(Unreachable::NotAllowed) => 502, "upstream-unreachable", SameKey, Released, "Not sent: the gateway is not allowed to connect to the upstream's address";
            P::NotPassed(Unreachable::NoConnection) => 502, "upstream-failed", SameKey, PassFailed, "Not sent: no connection to the upstream";
            P::NotPassed(Unreachable::ConnectTimeout) => 504, "upstream-failed", SameKey, PassFailed, "Not sent: the upstream did not accept a connection in time";
            P::NotPassed(Unreachable::NotAllowed) => 502, "upstream-failed", SameKey, PassFailed, "Not sent: the gateway is not allowed to connect to the upstream's address";
            P::UpstreamFailed { timeout: false } => 502, "upstream-failed", Never, PassFailed, "The upstream closed the connection";
            P::UpstreamFailed { timeout: true } => 504, "upstream-failed", Never, PassFailed, "The upstream did not respond in time";
            P::StoreUnavailable => 503, "store-unavailable", SameKey, StoreError, "The store of idempotency records is unavailable";
            P::StoreNotReplicated => 503, "store-unavailable", SameKey, StoreError, "Not sent: too few replicas of the store confirmed the reservation";
            P::StoreMoving => 503, "store-unavailable", SameKey, StoreError, "Not sent: the idempotency records are being moved to another store";
            P::ScopeMissing(_) => 401, "scope-missing", SameKey, Invalid, "The request does not say whose key this is";
            P::Unauthenticated { .. } => 401, "not-authenticated", SameKey, Invalid, "Authentication failed";
            P::Forbidden => 403, "forbidden", Never, Invalid, "This caller is not allowed to do this";
            P::AuthUnavailable => 503, "auth-unavailable", SameKey, AuthError, "Authentication failed: the identity service did not respond";
            P::PluginFailed(_) => 500, "plugin-failed", SameKey, PluginError, "A plugin failed to find the key of this request";
            P::PluginRefused(refusal) => refusal.status, "plugin-refused", NewKey, Refused, "The request was refused by policy";
            P::Overloaded => 503, "overloaded", SameKey, Overloaded, "The gateway is overloaded";
            P::TooManyKeys { .. } => 429, "too-many-keys", SameKey, Overloaded, "Too many new idempotency keys";
            P::UpgradeRefused => 501, "upgrade-refused", Never, Invalid, "This route does not support protocol upgrades such as WebSocket";
            P::ClientStream => 501, "client-stream", Never, Invalid, "A call in which the client streams cannot have an idempotency key";
            P::TooEarly => 425, "too-early", SameKey, Invalid, "The request came as early data; send it again";
            P::NoRoute => 404, "no-route", Never, NoRoute, "No route matches this request";
            P::BadRequest(_) => 400, "bad-request", Never, Invalid, "The request is malformed";
            P::BodyTooLarge(_) => 413, "body-too-large", Never, Invalid, "The request body is too large";
            P::BodyIncomplete(_) => 400, "body-incomplete", SameKey, Invalid, "The request body is incomplete";
            P::BodyTimeout => 408, "body-timeout", SameKey, Invalid, "The request body did not arrive in time";
            P::TargetTooLong(_) => 414, "target-too-long", Never, Invalid, "The request target is too long";
            P::HeadTooLarge(_) => 431, "head-too-large", Never, Invalid, "The request headers are too large";
            P::HeadTimeout => 408, "head-timeout", SameKey, Invalid, "The request headers did not arrive in time";
            P::VersionUnsupported => 505, "version-unsupported", Never, Invalid, "This HTTP version is not supported";
            P::ExpectationFailed => 417, "expectation-failed", Never, Invalid, "This `Expect` header is not supported";
            P::Internal => 500, "internal", SameKey, Internal, "The gateway has failed";
        }
    }
}
