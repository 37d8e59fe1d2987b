//! The *plan* of a request: the records that it must reserve before it executes, and the key that goes upstream.
//!
//! Usually there is one record. There are more if an earlier release, or an *overlap* (earlier key settings that
//! are still in use after a policy change), gives the request another identity. See `lookup.rs`.

use std::time::{Duration, SystemTime};

use oncegate_core::{Fingerprint, Identity, Key, OnUnknown};
use oncegate_policy::routes::Guard;
use tokio::sync::OnceCell;

use super::found_by::FoundBy;
use crate::base::owner::TokenSuffix;
use crate::base::problem::Unproven;
use crate::records::overload::ScopeDigest;
use crate::records::provenance::Reading;

/// The records of one request.
pub(crate) struct Plan {
    /// The key that goes upstream.
    pub(crate) key: Key,
    /// The key by the route's own rule, if an old rule's plugins have found [`Self::key`]. It goes upstream instead
    /// if the request passes its first record by, because the old key is then that of another request.
    pub(crate) own_key: Option<Key>,
    /// Whether a plugin made the key, and not the client.
    pub(crate) is_derived: bool,
    /// The record by the current rule, if that finds a key. Logs and traces name it.
    pub(crate) primary: PlannedRecord,
    /// Records that are reserved and finished before the primary one.
    pub(crate) before: Vec<PlannedRecord>,
    /// Records that are reserved and finished after it.
    pub(crate) after: Vec<PlannedRecord>,
    /// Whether the store has a record of the request by a rule that creates no new records.
    pub(crate) has_earlier_record: bool,
    /// Whether the request may replace another one that has its key and no final response.
    pub(crate) replaces_unsettled: bool,
    /// Whether `only_consecutive` does not apply, so that the request never counts as a deliberate repeat. That is so
    /// if its key is derived from one that the client has chosen, or if it has a key under an overlap from before
    /// the route got that setting.
    pub(crate) is_never_a_repeat: bool,
    /// Whether the request must not run again after an unknown outcome, whatever the route says.
    pub(crate) holds_unknown: bool,
    /// If only overlaps find the request's key and caller: when the last of them ends.
    pub(crate) protected_until: Option<SystemTime>,
    pub(crate) found_by: FoundBy,
    /// Whether a request for a tenant may be holding one of the records. See [`super::tenants`].
    pub(crate) may_be_held_by_tenant: bool,
    /// Whether the caller is a credential, whose records a user may be holding. See [`super::credentials`].
    pub(crate) may_be_held_by_user: bool,
    /// Whether that credential may have been revoked since a user has sent it.
    pub(crate) may_be_revoked: bool,
    /// The suffix for the owner tokens of its reservations, which tells the kind of key.
    pub(crate) mark: TokenSuffix,
    /// The receipts to send, on a route whose upstream keeps receipts.
    pub(crate) receipts: Option<Box<Receipts>>,
    /// Set while the route has old rules. See [`super::old_rules`].
    pub(crate) readings: Option<Box<Readings>>,
    /// Whether the store has failed, on a route that then forwards requests. Earlier records may be missing from
    /// the plan, so nothing is reserved.
    pub(crate) is_without_store: bool,
    /// The fingerprints by all rules. Computed after the first mismatch.
    pub(crate) fingerprints: OnceCell<Vec<(Identity, Fingerprint)>>,
}

/// What the rules of a route with old rules find in a request.
#[derive(Default)]
pub(crate) struct Readings {
    /// By the route's own rule.
    pub(super) own: Option<Reading>,
    /// By each rule, and each earlier setting `tenant`. A user whom an authenticator can forget is also read as the
    /// credential alone.
    pub(super) all: Vec<Reading>,
}

/// The receipts of a request's key. The upstream stores a *receipt* with its effect, and recognises a retry by it.
#[derive(Default)]
pub(crate) struct Receipts {
    /// The receipts of the overlaps come first. If several have the same id, the first is sent, and the others are
    /// accepted in a response too.
    pub(crate) list: Vec<Receipt>,
}

impl Receipts {
    /// Whether one of its keys is made from the content.
    pub(crate) fn has_content_key(&self) -> bool {
        self.list.iter().any(|receipt| receipt.content_retention.is_some())
    }

    /// Drops the receipts of keys from the content whose retention is at most `time`. Returns whether there was one.
    /// If several rules give one id, the longest retention counts.
    pub(crate) fn drop_expired_after(&mut self, time: Duration) -> bool {
        let is_live = |receipt: &&Receipt| receipt.content_retention.is_none_or(|kept| time < kept);
        let live: Vec<Identity> = self.list.iter().filter(is_live).map(|it| it.id).collect();

        let count = self.list.len();
        self.list.retain(|receipt| live.contains(&receipt.id));
        self.list.len() < count
    }

    /// The receipts of its keys that are ids. During an overlap, a request can have keys of both kinds.
    pub(crate) fn of_ids(&self) -> impl Iterator<Item = &Receipt> {
        self.list.iter().filter(|receipt| receipt.content_retention.is_none())
    }
}

pub(crate) struct Receipt {
    pub(crate) id: Identity,
    pub(crate) digest: [u8; 32],
    /// Set if the key is derived from the content. After this time, the same content is a new operation.
    pub(crate) content_retention: Option<Duration>,
    /// The identities of the key, if a plugin reports it as its earlier key. The receipt then counts only if the
    /// plan has a record under one of them.
    pub(super) only_with: Vec<Identity>,
    /// The identities of the key, if other requests may have them too, as under an old rule. The receipt is sent only if the request holds one
    /// of those records. Otherwise it is the receipt of another request.
    pub(super) old_records: Vec<Identity>,
}

/// One record that the request reserves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct PlannedRecord {
    pub(crate) identity: Identity,
    /// The fingerprint that a new record gets.
    pub(crate) fingerprint: Fingerprint,
    pub(crate) scope: ScopeDigest,
    pub(crate) retention: Duration,
    pub(crate) refuse_for: Duration,
    pub(crate) access: Access,
    pub(crate) role: Role,
    /// Whether a plugin made the key of this record.
    pub(crate) is_derived: bool,
    /// Whether that key is made from the request's content, and not from an id in it.
    pub(crate) is_by_content: bool,
    /// Whether an earlier release sent another key than [`Plan::key`] upstream for this record.
    pub(crate) had_other_key: bool,
    /// Set if the record is reserved only for earlier settings, or was found by looking first: the suffix that replaces
    /// [`Plan::mark`].
    pub(crate) superseded: Option<TokenSuffix>,
    /// Whether it differs from the primary record only by its caller: by an earlier setting `tenant`, or because
    /// it is the record of the user's credential.
    pub(crate) is_by_other_caller: bool,
    /// Whether it is the record of the user's credential, and an old rule has that credential as its scope.
    pub(crate) is_old_scope: bool,
    /// Whether it is the common record of a machine's guests. See [`super::guests`].
    pub(crate) is_of_all_guests: bool,
    /// Whether an authenticator has identified its caller.
    pub(crate) is_of_user: bool,
    /// Whether its scope has a value of `optional_scope`.
    pub(crate) is_of_account: bool,
    /// Whether its identity has a tenant, or a guest of a machine.
    pub(crate) has_tenant_or_guest: bool,
    /// Whether an old rule gives it, whose plugin has an `optional_scope`.
    pub(crate) has_optional_scope: bool,
}

impl PlannedRecord {
    /// The record as a request reserves it that holds no record of a user. If the route's own rule gives it, no other
    /// record can decide in its place, so it is not superseded.
    pub(crate) fn without_record_of_user(self) -> Self {
        Self { superseded: self.superseded.filter(|_| self.role != Role::Own), ..self }
    }

    /// Whether it is superseded, and its first attempt may have sent another key upstream. A retry or a probe with
    /// today's key would then miss that execution.
    pub(crate) fn is_superseded_with_other_key(&self) -> bool {
        self.superseded.is_some() && self.had_other_key
    }

    /// Whether a receipt that was sent for this record is also one of this request. Several callers, or several
    /// of today's keys, may share a record that is held for an earlier release. The record of a credential has a
    /// receipt only as that of an old rule.
    pub(crate) fn has_own_receipt(&self) -> bool {
        (self.superseded.is_none() || self.is_old_scope)
            && matches!(self.access, Access::Owner | Access::Sender | Access::Name { .. })
    }
}

/// Why a request has a record. If there are several reasons, the first one counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Role {
    /// The route's own rule gives it.
    Own,
    /// That rule gives it to another form of the request, such as one whose user is not identified.
    Auxiliary,
    /// An overlap gives it, an earlier setting `tenant`, or the plugin without its `optional_scope`.
    Old,
}

/// Who can reach a record, and who gets its response. See [`super::unverified`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Access {
    /// Only its owner: the scope is a secret or an authenticated caller. Or all callers share the
    /// scope.
    Owner,
    /// Anybody who knows the name of the signing key and the request.
    Name {
        /// Whether the client sent a key that an impostor cannot guess. Only then is the response replayed.
        has_random_key: bool,
    },
    /// Anybody who knows the id of a webhook or a message. A replay has only the status, which is all that its
    /// sender reads. After a 409, the sender would retry for days.
    Sender,
    /// Anybody who knows the key and the request. Nobody gets the response.
    Closed(Unproven),
    /// Several callers, whom 0.2.0 gives the same scope. This caller also has its own record.
    SharedName,
    /// As `SharedName`, but the caller's own identity may change with each retry.
    UncertainName,
}

impl Access {
    pub(crate) fn is_closed(self) -> bool {
        matches!(self, Self::Closed(_))
    }
}

impl Plan {
    /// The plan of a request that has one record.
    pub(crate) fn single(key: Key, is_derived: bool, planned: PlannedRecord) -> Self {
        Self {
            key,
            own_key: None,
            is_derived,
            primary: planned,
            before: Vec::new(),
            after: Vec::new(),
            has_earlier_record: false,
            replaces_unsettled: false,
            is_never_a_repeat: false,
            holds_unknown: false,
            protected_until: None,
            found_by: FoundBy::default(),
            may_be_held_by_tenant: false,
            may_be_held_by_user: false,
            may_be_revoked: false,
            mark: if is_derived { TokenSuffix::Derived } else { TokenSuffix::Sent },
            receipts: None,
            readings: None,
            is_without_store: false,
            fingerprints: OnceCell::new(),
        }
    }

    /// Drops the key and the receipts that belong to records which the request has passed by.
    pub(crate) fn keep_only(&mut self, is_held: impl Fn(&Identity) -> bool) {
        if !is_held(&self.before.first().unwrap_or(&self.primary).identity)
            && let Some(own_key) = self.own_key.take()
        {
            self.key = own_key;
        }

        if let Some(receipts) = &mut self.receipts {
            receipts.list.retain(|receipt| {
                receipt.old_records.is_empty() || receipt.old_records.iter().any(&is_held)
            });
        }
        self.receipts.take_if(|receipts| receipts.list.is_empty());
    }

    /// The suffix for the owner token of one record. That of an old rule with an `optional_scope` must say so, although
    /// the route's own rule has none. Otherwise it would count for every account.
    pub(crate) fn mark_of(&self, planned: &PlannedRecord) -> TokenSuffix {
        match (planned.superseded, self.mark) {
            (Some(mark), _) | (None, mark @ TokenSuffix::OptionalScope { .. }) => mark,
            (None, mark) if planned.has_optional_scope => TokenSuffix::OptionalScope {
                is_narrowed: matches!(mark, TokenSuffix::Narrowed { .. }),
            },
            (None, mark) => mark,
        }
    }

    /// What the route's `on_unknown` means for this request.
    pub(crate) fn on_unknown(&self, guard: &Guard) -> OnUnknown {
        if self.holds_unknown { OnUnknown::Hold } else { guard.on_unknown }
    }

    /// The record with this identity, if only its owner can reach it. For any other, only the finished
    /// record shows who may get the response.
    pub(crate) fn owned(&self, identity: &Identity) -> Option<&PlannedRecord> {
        self.in_order()
            .find(|planned| planned.identity == *identity && planned.access == Access::Owner)
    }

    /// Who can reach the record with this identity.
    pub(crate) fn access(&self, identity: &Identity) -> Option<Access> {
        self.in_order().find(|planned| planned.identity == *identity).map(|planned| planned.access)
    }

    /// Whether the route's own rule gives the request a record. That is the primary one, unless only an old rule
    /// verifies the caller.
    pub(super) fn has_own_record(&self) -> bool {
        let is_own_fallback =
            |planned: &PlannedRecord| planned.role == Role::Own && planned.superseded.is_some();
        self.primary.role == Role::Own || self.after.iter().any(is_own_fallback)
    }

    /// Whether the plugin that has found the key has an `optional_scope`.
    pub(crate) fn has_optional_scope(&self) -> bool {
        matches!(self.mark, TokenSuffix::OptionalScope { .. })
    }

    /// Whether the request is protected by its key alone.
    pub(crate) fn has_no_caller(&self) -> bool {
        self.primary.access == Access::Closed(Unproven::NoCaller)
    }

    /// The records in the order in which they are reserved and finished.
    pub(crate) fn in_order(&self) -> impl Iterator<Item = &PlannedRecord> {
        self.before.iter().chain([&self.primary]).chain(&self.after)
    }
}
