//! `Guard` of the stable public API (see `released.rs`): the settings with which a route keeps requests from
//! running twice, as release 0.3.0 had them. `OwnGuard` is the gateway's current type.

use std::time::Duration;

use http::HeaderName;
use oncegate_core::OnUnknown;

use super::key_rule::{FingerprintRule, Overlap};
use super::scope::ScopeSource;
use crate::responses::settle::SettleTable;
use crate::responses::stream::StreamSettings;
use crate::routes::guard::{
    Guard as OwnGuard, InFlight, MissingKey, Mode, OnPluginError, OnStoreError,
};
use crate::routes::key_rule::Overlap as OwnOverlap;
use crate::routes::probe::Probe;
use crate::values::headers::ReplayDrop;

/// The validated settings of a route that has `key`.
#[derive(Debug, PartialEq, Eq)]
pub struct Guard {
    /// The names of the key plugins, in the order in which they are called. Never empty.
    pub plugins: Vec<String>,
    /// What to do when none of them yields a key.
    pub missing_key: MissingKey,
    /// Whether the route lists its methods. Then it also guards those of
    /// [`OTHER_SAFE_METHODS`](crate::OTHER_SAFE_METHODS) that it lists.
    pub lists_methods: bool,
    /// The source of the scope.
    pub scope: ScopeSource,
    /// What to do with a request that lacks its scope, if the route says so. See
    /// [`Guard::forwards_without_scope`].
    pub missing_scope: Option<MissingKey>,
    /// Whether everything but the submission of an HTML form is forwarded unprotected.
    pub only_forms: bool,
    /// Whether the route also takes its path in any letter case, and with or without a final slash.
    pub matches_variants: bool,
    /// What must be equal in two requests with the same key.
    pub fingerprint: FingerprintRule,
    /// How old keys are handled after a change of operation, plugins, scope or fingerprint.
    pub overlap: Overlap,
    /// How long a finished record is kept, from completion.
    pub retention: Duration,
    /// The longest retention that a plugin may request.
    pub retention_max: Duration,
    /// How long clients retry. No retention may be shorter, not even one that a plugin requests.
    pub client_retries_for: Option<Duration>,
    /// The shortest time for which a record with an unknown outcome is kept. Zero: its retention.
    pub keep_unknown: Duration,
    /// Whether the key is stored with the record until the outcome is known.
    pub keep_key: bool,
    /// How long a key is refused after its record has expired. Zero disables this.
    pub refuse_for: Duration,
    /// The status that refuses an expired key.
    pub expired_status: u16,
    /// How long a reservation lives without renewal.
    pub lease: Duration,
    /// How long the client waits before it gets "still running". With `None` it waits until the
    /// upstream timeout.
    pub answer_within: Option<Duration>,
    /// What a duplicate gets while the first request is running.
    pub in_flight: InFlight,
    /// Whether `in_flight` is set explicitly. If not, gRPC calls wait.
    pub in_flight_is_set: bool,
    /// The status of the "in progress" response.
    pub in_flight_status: u16,
    /// What each status of the upstream means.
    pub settle: SettleTable,
    /// Whether a retry may run after an unknown outcome.
    pub on_unknown: OnUnknown,
    /// How to query the upstream about an unknown outcome.
    pub probe: Option<Probe>,
    /// What to do when the store is unavailable.
    pub on_store_error: OnStoreError,
    /// What to do when a plugin fails.
    pub on_plugin_error: OnPluginError,
    /// The header that carries the key to the upstream. `None` sends no key.
    pub forward_as: Option<HeaderName>,
    /// Whether `forward_as` is set explicitly. Then the key is sent with every request.
    pub forward_always: bool,
    /// Whether the fence is sent to the upstream.
    pub forward_fence: bool,
    /// Whether a reservation is claimed first and marked as sent in a second step.
    pub two_phase: bool,
    /// The largest request body, in bytes.
    pub max_body: usize,
    /// The largest response that is stored, in bytes.
    pub max_answer: usize,
    /// The settings for streams.
    pub stream: StreamSettings,
    /// The headers of a stored response that a replay omits.
    pub replay_drop: ReplayDrop,
    /// Enforcing or shadow mode.
    pub mode: Mode,
}

common_fields! {
    guard:
    plugins, missing_key, lists_methods, missing_scope, only_forms, matches_variants,
    retention, retention_max, client_retries_for, keep_unknown, keep_key, refuse_for,
    expired_status, lease, answer_within, in_flight, in_flight_is_set, in_flight_status, settle,
    on_unknown, probe, on_store_error, on_plugin_error, forward_as, forward_always, forward_fence,
    two_phase, max_body, max_answer, stream, replay_drop, mode
}

impl Guard {
    /// Whether a request without its scope is forwarded unprotected, and not refused.
    pub fn forwards_without_scope(&self) -> bool {
        self.to_own(None).forwards_without_scope()
    }

    /// The names of the scope's authenticator and of the overlap's, where there are any.
    pub fn auths(&self) -> impl Iterator<Item = &str> {
        let old = match &self.overlap {
            Overlap::Until(old) => Some(&old.scope),
            Overlap::Unsaid | Overlap::Forget => None,
        };
        [Some(&self.scope), old].into_iter().flatten().filter_map(ScopeSource::auth)
    }

    /// Converts from the current type. `None` if this type cannot express its fingerprint or its overlap.
    pub(super) fn of(own: &OwnGuard) -> Option<Self> {
        let fingerprint = FingerprintRule::of(&own.fingerprint)?;
        let scope = ScopeSource::of(&own.scope);
        let overlap = Overlap::of(&own.overlap, own.only_forms)?;
        Some(guard!(own => Self { scope, fingerprint, overlap }))
    }

    /// Converts to the current type. `loaded` is the guard as it was loaded, which supplies the settings for which
    /// this type has no field.
    pub(super) fn to_own(&self, loaded: Option<&OwnGuard>) -> OwnGuard {
        let mut own = guard!(self => OwnGuard {
            scope: (&self.scope).into(),
            fingerprint: self.fingerprint.to_own(),
            overlap: OwnOverlap::Unsaid,
            scope_fallback: loaded.and_then(|guard| guard.scope_fallback.clone()),
            only_consecutive: loaded.is_some_and(|guard| guard.only_consecutive),
            keep_undelivered: loaded.and_then(|guard| guard.keep_undelivered),
            receipts: loaded.is_some_and(|guard| guard.receipts),
        });
        // The overlap is converted last, because it inherits settings from the converted guard.
        own.overlap = self.overlap.to_own(&own);
        own
    }
}
