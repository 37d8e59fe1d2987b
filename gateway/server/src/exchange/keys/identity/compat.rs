//! Lists how earlier releases of the gateway compute another identity or fingerprint for the same request. With
//! this, a retry still finds its record after an upgrade.
//!
//! The derivation asks here what a release does, and `lookup::releases` decides how that release's records are
//! used.

use std::sync::Arc;

use oncegate_plugin_host::{Plugin, Request, as_read_by_0_3, was_read_leniently};

use crate::generation::Generation;

/// The release whose derivation is used. A released derivation never changes: its records are in
/// stores, and its gateways may share a store with this one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Compat {
    V0_1,
    V0_2,
    V0_3,
    /// Also 0.4.0 and 0.5.0.
    V0_6,
    Current,
}

impl Compat {
    /// This release uses the whole credential as the scope, and so accepts some credentials that are refused
    /// today. A signed request still has this record, which gives the response to an identical retry.
    pub(crate) const WITH_WHOLE_CREDENTIALS: Self = Self::V0_1;
    /// This release cuts the name of a signing key at its first separator, and leaves the secret of OAuth 1
    /// `PLAINTEXT` out of the scope. So several callers may share a scope.
    pub(crate) const WITH_CUT_KEY_NAMES: Self = Self::V0_2;
    /// This release's built-in plugins may find another key, or a key where the current ones find none.
    pub(crate) const WITH_FROZEN_PLUGINS: Self = Self::V0_1;
    /// This release gives all guests of a machine one identity. See [`super::machine`].
    pub(crate) const WITH_MERGED_GUESTS: Self = Self::V0_6;
    /// One release for each way of making a fingerprint.
    pub(crate) const FINGERPRINTS: [Self; 2] = [Self::Current, Self::V0_1];
    /// The releases that store some requests under a wrong identity, the latest first. `lookup::misfiled` lists
    /// those requests.
    pub(crate) const SUPERSEDED: [Self; 2] = [Self::V0_3, Self::V0_2];

    /// Whether plugins, keys and fingerprints get a compressed body as it was sent.
    pub(crate) fn reads_body_as_sent(self) -> bool {
        self == Self::V0_1
    }

    /// Whether a body is compared as the route says, whatever its key was derived from.
    pub(crate) fn compares_body_by_route(self) -> bool {
        self == Self::V0_1
    }

    /// Whether a sent key that looks like a derived one has a record of its own.
    pub(crate) fn separates_sent_keys(self) -> bool {
        self != Self::V0_1
    }

    /// Whether several `Cookie` headers give the same scope as one.
    pub(crate) fn joins_cookies(self) -> bool {
        self != Self::V0_1
    }

    /// This release's version of a built-in plugin, if the plugin has changed since.
    pub(crate) fn plugin<'a>(
        self,
        generation: &'a Generation,
        name: &str,
    ) -> Option<&'a Arc<Plugin>> {
        match self {
            Self::V0_1 => generation.frozen_plugin(name),
            Self::V0_2 => generation.plugin_of_0_2(name),
            Self::V0_3 => generation.plugin_of_0_3(name),
            Self::V0_6 | Self::Current => None,
        }
    }

    /// How to recognise the requests that this release stores wrongly. `None` unless it is one of
    /// [`Self::SUPERSEDED`].
    pub(crate) fn misfiling(self) -> Option<Misfiling> {
        match self {
            Self::V0_3 => Some(Misfiling {
                corrected_in: &["0.4.0"],
                is_last_without_leniency: true,
                is_misread: was_read_leniently,
                read: as_read_by_0_3,
            }),
            Self::V0_2 => Some(Misfiling {
                corrected_in: &["0.3.0", "0.4.0"],
                is_last_without_leniency: false,
                is_misread: Request::has_form_unknown_to_0_2,
                read: Request::as_read_by_0_2,
            }),
            Self::V0_1 | Self::V0_6 | Self::Current => None,
        }
    }
}

/// Describes the requests that a release stores under another identity than the later releases.
pub(crate) struct Misfiling {
    /// The later releases in which built-in plugins have changed a key.
    pub(crate) corrected_in: &'static [&'static str],
    /// Whether the next release is the first whose lenient parsers take a key from flawed JSON or forms.
    pub(crate) is_last_without_leniency: bool,
    /// Whether the release parses this request's body differently.
    pub(crate) is_misread: fn(&Request) -> bool,
    /// Returns the request as the release parses it.
    pub(crate) read: fn(&Request) -> Request,
}
