//! One way in which a request may have been recorded: the output of a key plugin, together with the *rule* (a
//! route's current or earlier key settings) under which the plugin ran.

use oncegate_policy::routes::KeyRule;

use super::plan::Role;
use crate::exchange::keys::identity::PluginOutput;

/// One plugin output, and the rule that it belongs to.
pub(super) struct RuleOutput<'a> {
    pub(super) rule: KeyRule<'a>,
    pub(super) output: PluginOutput,
    pub(super) source: Source,
}

/// Where an output comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Source {
    /// The current plugins. Their records decide about a request.
    Plugins,
    /// The plugin reports it as its earlier output: the parts after `or`.
    Alternative,
    /// The plugins as 0.2.0 or 0.3.0 runs them. See [`super::old_records`].
    Misfiled,
    /// The plugins as 0.1.0 ran them.
    Frozen,
    /// The plugin before it got its `optional_scope`. See [`super::optional_scope`].
    WithoutOptionalScope,
    /// The same, while a gateway without that setting may be serving.
    HeldWithoutOptionalScope,
    /// The current plugins, for the caller as an earlier setting `tenant` saw it. See [`super::tenants`].
    EarlierTenant,
    /// The current plugins, for a user's credential as its own caller. See [`super::credentials`].
    Credential,
    /// The same under an old rule, whose authenticator may not have known the user at the first attempt.
    UnknownCredential,
    /// The current plugins under the route's own rule, for a caller of `scope_fallback` whom an old rule verifies. Its
    /// record is marked like that of [`Self::Credential`], unless the request passes the user's record by.
    OwnFallback,
}

impl Source {
    /// Whether gateways create records for such an output today.
    pub(super) fn is_reserved(self) -> bool {
        match self {
            Self::Plugins
            | Self::HeldWithoutOptionalScope
            | Self::EarlierTenant
            | Self::Credential
            | Self::OwnFallback => true,
            Self::Alternative
            | Self::Misfiled
            | Self::Frozen
            | Self::WithoutOptionalScope
            | Self::UnknownCredential => false,
        }
    }

    /// Whether another output tells apart requests that have this one in common.
    pub(super) fn is_superseded(self) -> bool {
        match self {
            Self::Misfiled
            | Self::WithoutOptionalScope
            | Self::HeldWithoutOptionalScope
            | Self::EarlierTenant
            | Self::Credential
            | Self::UnknownCredential
            | Self::OwnFallback => true,
            Self::Plugins | Self::Alternative | Self::Frozen => false,
        }
    }
}

impl<'a> RuleOutput<'a> {
    /// Why the request has the records of this output.
    pub(super) fn role(&self) -> Role {
        let lacks_optional_scope =
            matches!(self.source, Source::WithoutOptionalScope | Source::HeldWithoutOptionalScope);
        if self.rule.old.is_some() || self.output.has_earlier_tenant || lacks_optional_scope {
            Role::Old
        } else if matches!(self.source, Source::Plugins | Source::OwnFallback) {
            Role::Own
        } else {
            Role::Auxiliary
        }
    }

    /// This output, and after it the one that its plugin reports as its earlier output.
    pub(super) fn with_alternative(
        rule: KeyRule<'a>,
        mut output: PluginOutput,
        source: Source,
    ) -> impl Iterator<Item = Self> {
        let earlier = output.tracking.other.take().map(|tracking| Self {
            rule,
            output: PluginOutput { tracking: *tracking, ..output.clone() },
            source: Source::Alternative,
        });
        std::iter::once(Self { rule, output, source }).chain(earlier)
    }
}
