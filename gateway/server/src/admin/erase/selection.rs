//! Selects the records for `POST /keys/erase` (`Selection`), and finds out whether the caller may have further
//! records that the selection misses (`Coverage`).
//!
//! A record's identity does not reveal its caller. So records are selected by their *label*, which is stored
//! with each record and has a digest of the caller. That digest depends on the route's *key rule*: its scope
//! and key plugins. One caller can therefore have different digests in different operations.

use std::collections::{BTreeSet, HashSet};

use futures::{StreamExt as _, TryStreamExt as _, stream};
use oncegate_admin_api::{EraseCounts, Whose};
use oncegate_core::{Identity, Operation, OwnerToken, Record, State};
use oncegate_policy::routes::{KeyRule, OldKeys, PolicySet, Route, ScopeSource};

use crate::admin::keys::{parse_identity, peek};
use crate::admin::rejection::{Rejection, failed};
use crate::admin::walk::{COMMANDS_AT_ONCE, OperationNames};
use crate::base::owner::{self, OperationMark};
use crate::exchange::gateway::Gateway;
use crate::exchange::{
    DerivationSettings, callers_for_scope, callers_for_user, combines_credentials,
};
use crate::fleet::resolution::is_unreadable;
use crate::generation::Generation;
use crate::records::label::{self, Label};
use crate::records::overload::ScopeDigest;

/// The name shown for operations that no guarded route has any more. How their scope was made is no longer
/// known.
pub(super) const NO_ROUTE: &str = "-";

/// The records to erase.
pub(super) enum Selection {
    /// Those whose label has one of these digests of a caller.
    Callers(HashSet<ScopeDigest>),
    /// All records of the one execution that has this owner token.
    Execution(OwnerToken),
    Unlabelled,
}

/// What one page shows about whether a selection has reached everything.
pub(super) struct Coverage {
    /// Set if the erasure is limited to one operation.
    operation: Option<String>,
    /// The operations in which the caller may have records that are not selected.
    not_covered: BTreeSet<String>,
    /// With `like`, the operation of the example record. That record gives the caller's digest for this
    /// operation, so the operation is covered even if it has no route any more.
    like: Option<OperationMark>,
    /// The operations of other services that share this store. They are loaded when the first record without a
    /// route is found.
    other_services: Option<HashSet<OperationMark>>,
    /// How many records of the operations in `not_covered` may have something to erase, and are not selected.
    not_covered_records: u64,
    /// Whether a record was selected, even one that is erased already.
    is_found: bool,
    combinations: Combinations,
}

/// Tracks records that may belong to the caller, but cannot be recognised. If a request has several
/// credentials, its label has one digest of all of them. The operator's value for `scope` is only one
/// credential, so such a record looks like that of any other caller.
#[derive(Default)]
struct Combinations {
    /// The operations whose rules combine credentials.
    possible_in: BTreeSet<String>,
    /// Those of them that have a record which may hold data, and is not selected.
    at_risk: BTreeSet<String>,
    /// The digests that the value has as the name of a signed-in user. A user's scope has nothing else.
    users: HashSet<ScopeDigest>,
    /// Whether a record has one of those digests.
    is_user: bool,
}

impl Combinations {
    fn of(settings: DerivationSettings<'_>, value: &str, operation: Option<&str>) -> Self {
        let mut combinations = Self::default();
        for (name, rule) in rules_of(settings.policy, operation) {
            combinations.users.extend(callers_for_user(settings, rule, value));
            if combines_credentials(settings, rule) {
                combinations.possible_in.insert(name.to_owned());
            }
        }
        combinations
    }

    /// Whether a record of this operation could still add to `at_risk`.
    fn is_undecided(&self, operation: &str) -> bool {
        !self.is_user && self.possible_in.contains(operation) && !self.at_risk.contains(operation)
    }
}

impl Coverage {
    /// Updates the coverage with a batch of scanned records. It reads only the labels that can change the
    /// result.
    pub(super) async fn add(
        &mut self,
        gateway: &Gateway,
        selection: &Selection,
        names: &OperationNames<'_>,
        records: &[(Identity, Record)],
    ) -> Result<(), Rejection> {
        let mut reads = Vec::new();
        for (identity, record) in records {
            let name = names.name(record);
            if is_unreadable(record)
                || (self.operation.is_some() && name != self.operation.as_deref())
            {
                continue;
            }
            let holds_no_data =
                matches!(record.state, State::Tombstone { .. } | State::Expired { .. });
            let is_uncovered = match name {
                Some(name) => self.not_covered.contains(name),
                None => {
                    let mark = owner::prefix_of(&record.claim.owner);
                    matches!(selection, Selection::Callers(_))
                        && self.like != Some(mark)
                        && !self.is_of_other_service(gateway, mark).await?
                }
            };
            let is_at_risk = !holds_no_data && is_uncovered;
            let may_combine =
                name.filter(|name| !holds_no_data && self.combinations.is_undecided(name));
            if is_at_risk || may_combine.is_some() || !self.is_found {
                reads.push(async move {
                    let label = label::of(&gateway.store, identity, record).await;
                    label.map(|label| (record, label, is_at_risk, name, may_combine))
                });
            }
        }
        let reads = stream::iter(reads).buffered(COMMANDS_AT_ONCE);
        let seen: Vec<_> = reads.try_collect().await.map_err(failed)?;
        for (record, label, is_at_risk, name, may_combine) in seen {
            let is_selected = selection.admits(record, label.as_ref());
            self.is_found |= is_selected;
            let combinations = &mut self.combinations;
            combinations.is_user |=
                label.is_some_and(|label| combinations.users.contains(&label.caller));
            combinations.at_risk.extend(may_combine.filter(|_| !is_selected).map(str::to_owned));
            if is_at_risk && !is_selected {
                self.not_covered_records += 1;
                self.not_covered.insert(name.unwrap_or(NO_ROUTE).to_owned());
            }
        }
        Ok(())
    }

    async fn is_of_other_service(
        &mut self,
        gateway: &Gateway,
        mark: OperationMark,
    ) -> Result<bool, Rejection> {
        if self.other_services.is_none() {
            let names =
                gateway.fleet.history.operations_of_other_services().await.map_err(failed)?;
            let operations = names.iter().filter_map(|name| Operation::parse(name).ok());
            self.other_services =
                Some(operations.flat_map(|operation| owner::marks_of(&operation)).collect());
        }
        Ok(self.other_services.as_ref().is_some_and(|marks| marks.contains(&mark)))
    }

    pub(super) fn write_to(self, counts: &mut EraseCounts) {
        counts.not_covered = self.not_covered;
        counts.not_covered_records = self.not_covered_records;
        counts.found = self.is_found;
        counts.several_credentials = self.combinations.at_risk;
        counts.is_user = self.combinations.is_user;
    }
}

impl Selection {
    /// The selection that `whose` describes, and its coverage before any record has been scanned.
    pub(super) async fn of(
        gateway: &Gateway,
        generation: &Generation,
        whose: &Whose,
        operation: Option<&str>,
    ) -> Result<(Self, Coverage), Rejection> {
        let settings = DerivationSettings {
            namespace: &gateway.namespace,
            policy: &generation.policy,
            secret: generation.fingerprint_secret.as_deref(),
        };
        let mut mark = None;
        let mut combinations = Combinations::default();
        let (selection, not_covered) = match whose {
            Whose::Scope(value) => {
                combinations = Combinations::of(settings, value, operation);
                by_scope(settings, value, operation)?
            }
            Whose::Like(identity) => {
                let identity = parse_identity(identity)?;
                let record = peek(gateway, &identity).await?;
                mark = Some(owner::prefix_of(&record.claim.owner));
                like(gateway, settings, &identity, &record, operation).await?
            }
            Whose::Record(identity) => {
                let record = peek(gateway, &parse_identity(identity)?).await?;
                if is_unreadable(&record) {
                    return Err(Rejection::field(
                        "record",
                        "must be one that this gateway can read",
                    ));
                }
                (Self::Execution(record.claim.owner), BTreeSet::new())
            }
            Whose::Unlabelled => (Self::Unlabelled, BTreeSet::new()),
        };
        let operation = operation.map(str::to_owned);
        Ok((
            selection,
            Coverage {
                operation,
                not_covered,
                like: mark,
                other_services: None,
                not_covered_records: 0,
                is_found: false,
                combinations,
            },
        ))
    }

    pub(super) fn admits(&self, record: &Record, label: Option<&Label>) -> bool {
        match self {
            Self::Callers(callers) => label.is_some_and(|label| callers.contains(&label.caller)),
            Self::Execution(token) => {
                owner::execution_of(token) == owner::execution_of(&record.claim.owner)
            }
            Self::Unlabelled => label.is_none(),
        }
    }
}

/// Selects the caller whose scope has this value. Also returns the operations in which the value may not find
/// all records of that caller.
fn by_scope(
    settings: DerivationSettings<'_>,
    value: &str,
    operation: Option<&str>,
) -> Result<(Selection, BTreeSet<String>), Rejection> {
    let mut callers = HashSet::new();
    let mut not_covered = BTreeSet::new();
    for (name, rule) in rules_of(settings.policy, operation) {
        let found = callers_for_scope(settings, rule, Some(value));
        if found.is_empty() || may_narrow(settings.policy, rule.plugins) {
            not_covered.insert(name.to_owned());
        }
        callers.extend(found);
    }
    if callers.is_empty() || value.is_empty() {
        let rule = "must be the value of a route's scope header or cookie, or a principal. Where all \
                    callers share one scope, erase single records";
        return Err(Rejection::field("scope", rule));
    }
    Ok((Selection::Callers(callers), not_covered))
}

/// The current and previous key rules of this operation, or of all operations, each with the operation's
/// present name. A previous rule counts even after its overlap has ended, because its records live longer.
fn rules_of<'a>(
    policy: &'a PolicySet,
    operation: Option<&'a str>,
) -> impl Iterator<Item = (&'a str, KeyRule<'a>)> {
    let is_chosen = move |route: &Route| {
        route.guard.is_some() && operation.is_none_or(|name| name == route.operation.as_str())
    };
    policy.routes.iter().filter(move |route| is_chosen(route)).flat_map(|route| {
        let rules = route.key_rule().into_iter().chain(former_rules(route));
        rules.map(move |rule| (route.operation.as_str(), rule))
    })
}

fn former_rules(route: &Route) -> impl Iterator<Item = KeyRule<'_>> {
    route.guard.iter().flat_map(|guard| guard.overlap.rules()).map(OldKeys::rule)
}

/// Whether one of these plugins may add parts of the request to the scope.
fn may_narrow(policy: &PolicySet, plugins: &[String]) -> bool {
    plugins.iter().any(|name| policy.properties_of(name).may_narrow_scope)
}

/// Selects the caller of the given record. Also returns the operations in which that caller may have another
/// digest.
async fn like(
    gateway: &Gateway,
    settings: DerivationSettings<'_>,
    identity: &Identity,
    record: &Record,
    operation: Option<&str>,
) -> Result<(Selection, BTreeSet<String>), Rejection> {
    let label = label::of(&gateway.store, identity, record).await.map_err(failed)?;
    let Some(Label { caller, .. }) = label else {
        let rule =
            "must be a record with a label. One of an earlier release does not name its caller";
        return Err(Rejection::field("like", rule));
    };
    // The digest of the shared scope is the same under every rule, also one that no route has any more.
    let rule = settings.policy.routes.iter().find_map(|route| route.key_rule());
    let shared = rule.map(|rule| KeyRule { scope: &ScopeSource::Shared, ..rule });
    if shared.is_some_and(|rule| callers_for_scope(settings, rule, None).contains(&caller)) {
        let rule = "must be a record of one caller. All callers of its operation share one scope, so \
                    erase single records";
        return Err(Rejection::field("like", rule));
    }
    let policy = settings.policy;
    let record_operation = OperationNames::of(policy).name(record);
    let has_same_callers = |one: KeyRule<'_>, other: KeyRule<'_>| {
        let is_narrowed = may_narrow(policy, one.plugins) || may_narrow(policy, other.plugins);
        one.scope == other.scope && (one.plugins == other.plugins || !is_narrowed)
    };
    // The record does not say under which rule of its operation it was stored. So a rule is covered only if it
    // gives a caller the same digest as all of those rules.
    let is_covered = |rule: KeyRule<'_>| {
        record_operation.is_some()
            && rules_of(policy, record_operation).all(|(_, other)| has_same_callers(rule, other))
    };
    let not_covered = rules_of(policy, operation).filter(|(_, rule)| !is_covered(*rule));
    let not_covered = not_covered.map(|(name, _)| name.to_owned()).collect();
    Ok((Selection::Callers(HashSet::from([caller])), not_covered))
}
