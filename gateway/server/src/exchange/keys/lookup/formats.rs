//! Computes the identity of a request in each [`KeyFormat`], and decides how the records of that format are used. Some
//! are reserved today. The others are only looked for, so that a retry finds what an earlier release has stored.

use oncegate_core::{Operation, Record};
use oncegate_policy::routes::Guard;

use super::plan::Access;
use super::rule_output::{RuleOutput, Source};
use crate::base::owner;
use crate::exchange::keys::identity::{
    Derivation, DerivationError, DerivationSettings, KeyFormat, ScopeBasis, derivation_of,
};

/// How an identity is used: it is reserved only if it already has a record, or always. See [`super`]. Ordered from
/// the weakest strategy to the strongest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Strategy {
    LookFirst(RecordFilter),
    Reserve,
}

/// Which records under an identity belong to the request. Other requests may use that identity
/// today. If an identity is listed with two filters, the later variant applies.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum RecordFilter {
    /// A record of 0.1.0, whose owner token has no mark.
    Unmarked,
    /// A record that is not marked as that of a derived key. An unmarked record counts, because
    /// executing twice is worse than refusing.
    NotDerived,
    /// A record from before the plugin got its `optional_scope`.
    Uncorrected,
    /// A record whose execution has no other one under a longer name of the signing key.
    NotNarrowed,
    /// The record of a credential, unless a user holds it.
    NotOfUser,
    Any,
    /// A [misfiled](super::old_records) record whose execution has no other one under the correct identity. It
    /// overrides `Any`, because a plugin's earlier output can have the same identity as its misfiled one.
    Misfiled,
}

/// The derivation of one plugin output in one format.
pub(super) struct FormatDerivation {
    pub(super) format: KeyFormat,
    pub(super) derivation: Derivation,
    pub(super) strategy: Strategy,
    /// What the format itself means for it. See [`super::unverified::access`] for the rest.
    pub(super) access: Access,
}

impl RecordFilter {
    /// Whether such a record counts only if the request has none of its own. It may be a later record of another
    /// request, which has this identity today.
    pub(super) fn yields_to_own_record(self) -> bool {
        matches!(self, Self::Misfiled | Self::NotNarrowed)
    }

    /// Whether `record` belongs to the request, on the route with this guard and operation.
    pub(super) fn admits(self, record: &Record, guard: &Guard, operation: &Operation) -> bool {
        let token = &record.claim.owner;
        let former = guard.overlap.rules().iter().map(|old| &old.operation);
        match self {
            Self::Unmarked => !former.chain([operation]).any(|name| owner::is_of(token, name)),
            Self::NotDerived => !owner::is_derived(token),
            Self::Uncorrected | Self::Misfiled => !owner::is_by_corrected_rule(token),
            Self::NotNarrowed => !owner::is_narrowed(token),
            Self::NotOfUser => !owner::is_superseded(token),
            Self::Any => true,
        }
    }
}

/// The derivations of one plugin output in each format that differs, in the order of reservation.
pub(super) fn derivations_by_format(
    settings: DerivationSettings<'_>,
    rule_output: &RuleOutput<'_>,
) -> Vec<Result<FormatDerivation, DerivationError>> {
    let RuleOutput { rule, output, source } = rule_output;
    let derive = |format| derivation_of(settings, *rule, output, format);
    if *source != Source::Frozen {
        return with_other_formats(settings, rule_output, derive(KeyFormat::Current));
    }
    let format = KeyFormat::V0_1;
    let access = Access::Owner;
    let strategy = Strategy::LookFirst(RecordFilter::Unmarked);
    vec![derive(format).map(|derivation| FormatDerivation { format, derivation, strategy, access })]
}

/// Adds the derivations in the other formats to `current`. The record of the whole credential
/// comes first, because its response can always be replayed.
pub(super) fn with_other_formats(
    settings: DerivationSettings<'_>,
    rule_output: &RuleOutput<'_>,
    current: Result<Derivation, DerivationError>,
) -> Vec<Result<FormatDerivation, DerivationError>> {
    let RuleOutput { rule, output, source } = rule_output;
    let derive_as = |format, strategy, access| {
        let derivation = derivation_of(settings, *rule, output, format)?;
        Ok(FormatDerivation { format, derivation, strategy, access })
    };
    let look_first = Strategy::LookFirst(RecordFilter::Any);
    let strategy = match source {
        Source::Plugins
        | Source::HeldWithoutOptionalScope
        | Source::EarlierTenant
        | Source::Credential
        | Source::OwnFallback => Strategy::Reserve,
        Source::Alternative | Source::Frozen => look_first,
        Source::UnknownCredential => Strategy::LookFirst(RecordFilter::NotOfUser),
        Source::Misfiled => Strategy::LookFirst(RecordFilter::Misfiled),
        Source::WithoutOptionalScope => Strategy::LookFirst(RecordFilter::Uncorrected),
    };
    let format = KeyFormat::Current;
    let access = Access::Owner;
    let today = match current {
        Ok(derivation) => FormatDerivation { format, derivation, strategy, access },
        // 0.1.0 accepted credentials that are refused today.
        Err(why) => return vec![Err(why), derive_as(KeyFormat::V0_1, look_first, access)],
    };
    let Derivation {
        identity,
        basis,
        imitates_derived,
        differs_with_whole_credential,
        differs_with_cut_key_name,
        differs_from_receipt_id,
        ..
    } = today.derivation;

    let mut per_format = Vec::new();
    if differs_with_whole_credential {
        let strategy = if imitates_derived {
            // 0.1.0 gave such a sent key the identity of the derived key.
            Strategy::LookFirst(RecordFilter::NotDerived)
        } else if basis == ScopeBasis::Secret && differs_with_cut_key_name {
            // 0.2.0 has written no other record whose response this caller can get.
            if source.is_reserved() { look_first } else { strategy }
        } else if basis == ScopeBasis::Secret {
            // Today's record can be replayed too. Later releases have written both.
            Strategy::LookFirst(RecordFilter::Unmarked)
        } else {
            strategy
        };
        let earlier = derive_as(KeyFormat::WholeCredential, strategy, Access::Owner).ok();
        per_format
            .extend(earlier.filter(|earlier| earlier.derivation.identity != identity).map(Ok));
    }
    per_format.push(Ok(today));
    if differs_with_cut_key_name && basis == ScopeBasis::UncertainName {
        // The rest of the name may change with each attempt. A retry then finds only this record.
        per_format.push(derive_as(KeyFormat::CutKeyName, strategy, Access::UncertainName));
    } else if differs_with_cut_key_name {
        let strategy = Strategy::LookFirst(RecordFilter::NotNarrowed);
        per_format.push(derive_as(KeyFormat::CutKeyName, strategy, Access::SharedName));
    }
    if differs_from_receipt_id {
        per_format.push(derive_as(KeyFormat::ReceiptId, strategy, Access::Owner));
    }
    per_format
}
