//! The guard of a route: the settings that prevent duplicate executions.
//!
//! Some settings refer to *overlaps*. After a change of how keys are made, an overlap keeps the previous
//! settings in use for a while, so that retries still find their records. See the module `key_rule`.

use std::time::Duration;

use figment::value::Value;
use http::{HeaderMap, HeaderName};
use oncegate_config::form::Form;
use oncegate_config::reader::{Node, Read};
use oncegate_config::scalar::{choice, choices};
use oncegate_config::table::table;
use oncegate_core::OnUnknown;

use crate::responses::settle::SettleTable;
use crate::responses::stream::StreamSettings;
use crate::routes::key_rule::{FingerprintRule, OldKeys, Overlap, Retention, ScopeSource};
use crate::routes::probe::Probe;
use crate::routes::scope_fallback::ScopeFallback;
use crate::values::headers::ReplayDrop;

/// The validated settings of a route that has `key`.
#[derive(Debug, PartialEq, Eq)]
pub struct Guard {
    /// The names of the key plugins, in the order in which they are called. Never empty.
    pub plugins: Vec<String>,
    /// What to do when none of them yields a key.
    pub missing_key: MissingKey,
    /// Whether the route lists its methods. Then it also guards those of
    /// [`OTHER_SAFE_METHODS`](crate::values::OTHER_SAFE_METHODS) that it lists.
    pub lists_methods: bool,
    /// The source of the scope.
    pub scope: ScopeSource,
    /// The scope of a request that lacks the header of `scope`, or in which the authenticator finds no user.
    /// Without this setting such a request has no record. So the setting is not part of the route's epoch, the
    /// digest of everything that decides the identities and fingerprints of records.
    pub scope_fallback: Option<ScopeFallback>,
    /// What to do with a request that lacks its scope, if the route says so. See
    /// [`Guard::forwards_without_scope`].
    pub missing_scope: Option<MissingKey>,
    /// Whether everything but the submission of an HTML form is forwarded unprotected.
    pub only_forms: bool,
    /// Whether a derived key marks a duplicate only if its caller has sent no other write since.
    pub only_consecutive: bool,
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
    /// How long a response that reached no client is kept. At most `retention_max`.
    pub keep_undelivered: Option<Duration>,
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
    /// The status of the "in progress" response.
    pub in_flight_status: u16,
    /// What each status of the upstream means.
    pub settle: SettleTable,
    /// Whether a retry may run after an unknown outcome.
    pub on_unknown: OnUnknown,
    /// Whether the upstream keeps a receipt of each execution.
    pub receipts: bool,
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

impl Guard {
    /// The route's retention, or the one that a plugin requests, limited to the route's bounds.
    pub fn retention_for(&self, requested: Option<Duration>) -> Duration {
        self.retention_of(None).granted(requested)
    }

    /// The retention settings of the overlap `old`, or with `None` those of the route itself. An overlap
    /// inherits each one that it does not set.
    pub fn retention_of(&self, old: Option<&OldKeys>) -> Retention {
        let usual = old.and_then(|old| old.retention).unwrap_or(self.retention);
        Retention {
            usual,
            max: old.and_then(|old| old.retention_max).unwrap_or(self.retention_max).max(usual),
            refuse_for: old.and_then(|old| old.refuse_for).unwrap_or(self.refuse_for),
        }
    }

    /// The entries of the route's `scope_fallback` that an overlap inherits if it lists none itself. `scope` is
    /// the overlap's scope.
    ///
    /// With the route's own scope, the overlap inherits all entries. With another scope that uses a header, it
    /// inherits the entries that name a different header. With another authenticator, it inherits none.
    pub fn fallback_inherited_by(&self, scope: &ScopeSource) -> Vec<ScopeSource> {
        let is_inherited = |source: &&ScopeSource| {
            *scope == self.scope
                || scope
                    .header()
                    .zip(source.header())
                    .is_some_and(|(of_scope, of_entry)| of_scope != of_entry)
        };
        self.fallback_sources().iter().filter(is_inherited).cloned().collect()
    }

    /// The scope that applies to a request with these headers. That is `usual`, unless the request lacks the
    /// header of `usual` and has the header of an entry in `scope_fallback`.
    pub fn scope_for<'a>(&'a self, usual: &'a ScopeSource, headers: &HeaderMap) -> &'a ScopeSource {
        let is_sent = |scope: &ScopeSource| {
            scope.header().map(|name| headers.get(name).is_some_and(|value| !value.is_empty()))
        };
        let replaces = |fallback: &&ScopeSource| {
            (is_sent(usual), is_sent(fallback)) == (Some(false), Some(true))
        };
        self.fallback_sources().iter().find(replaces).unwrap_or(usual)
    }

    /// The entries of `scope_fallback`.
    pub fn fallback_sources(&self) -> &[ScopeSource] {
        self.scope_fallback.as_ref().map_or(&[], |fallback| &fallback.sources)
    }

    /// Whether a request without its scope is forwarded unprotected instead of being refused.
    ///
    /// If `missing_scope` is not set, a scope with a cookie follows `missing_key`: a new visitor has no cookie
    /// yet, so such requests are normal. Other scopes then refuse the request.
    pub fn forwards_without_scope(&self) -> bool {
        let by_default = || self.scope.cookie().map(|_| self.missing_key);
        self.missing_scope.or_else(by_default) == Some(MissingKey::Forward)
    }

    /// The names of the scope's authenticator and of those of the overlaps, where there are any.
    pub fn auths(&self) -> impl Iterator<Item = &str> {
        let old = self.overlap.rules().iter().map(|old| &old.scope);
        [&self.scope].into_iter().chain(old).filter_map(ScopeSource::auth)
    }
}

/// How long a record can live after its request has ended. Whatever finds or opens records, such as
/// an overlap, a former secret or a sealing key, is needed for this long.
///
/// The longest life is that of an unknown outcome that is resolved at the last moment. It is then
/// kept like any response, and after that its key is refused.
pub fn record_lifetime(guard: &Guard) -> Duration {
    let unknown = guard.retention_max.max(guard.keep_unknown);
    unknown + guard.retention_max + guard.refuse_for
}

/// What to do with a request for which no plugin yields a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MissingKey {
    /// Refuse it.
    Reject,
    /// Forward it unprotected, and count it.
    Forward,
}

/// What a duplicate gets while the first request is running.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InFlight {
    /// An immediate "in progress" response.
    Conflict,
    /// The response to the first request, if it arrives within this time.
    Wait(Duration),
}

/// What to do when the store is unavailable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OnStoreError {
    /// Refuse the request: nothing runs unprotected.
    Reject,
    /// Forward it unprotected, and count it.
    Forward,
}

/// What to do when a plugin traps, times out or returns an invalid result.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OnPluginError {
    /// Refuse the request.
    Reject,
    /// Call the next plugin, as if this one had found no key.
    Next,
    /// Forward it unprotected, and count it.
    Forward,
}

/// Whether a guard is enforced.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Mode {
    /// The guard is enforced.
    Enforce,
    /// Every request is forwarded. The guard only counts what it would have done.
    Shadow,
}

choices! {
    MissingKey { "reject" => Reject, "forward" => Forward }
    OnStoreError { "reject" => Reject, "forward" => Forward }
    OnPluginError { "reject" => Reject, "next" => Next, "forward" => Forward }
    Mode { "enforce" => Enforce, "shadow" => Shadow }
}

table! {
    /// `in_flight = { wait = "5s" }`
    WaitDocument {
        /// How long the second request waits for the first one's response.
        "wait" => wait: Duration {
            required "";
            from "10ms" to "1h";
            example "5s";
        },
    }
}

impl Read for InFlight {
    fn read(node: &Node<'_>) -> Option<Self> {
        if !matches!(node.value, Value::Dict(..)) {
            return choice(node, &[("conflict", Self::Conflict)], " or { wait = \"5s\" }");
        }
        Some(Self::Wait(WaitDocument::read(node)?.wait.value()?))
    }

    fn form() -> Form {
        Form::choice(&["conflict"]).or(WaitDocument::form())
    }
}
