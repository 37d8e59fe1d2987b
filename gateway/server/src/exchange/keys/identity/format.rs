//! Lists the ways in which an identity and a fingerprint can be computed from one request.
//!
//! The derivation asks here what a format does, and `lookup::formats` decides how the records of that format are used.

use std::sync::Arc;

use oncegate_plugin_host::Plugin;

use crate::generation::Generation;

/// A way to compute identities and fingerprints. None of them ever changes, because stores have their records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum KeyFormat {
    /// The format of a request's own record.
    Current,
    /// The whole credential is the scope. A signed request also has this record, which gives the response to an
    /// identical retry.
    WholeCredential,
    /// All guests of a machine have one identity, which is also the id of their receipt. See [`super::machine`].
    /// Releases 0.4.0 to 0.6.0 have stored every record in this format.
    ReceiptId,
    /// The name of a signing key ends at its first separator, and the scope lacks the secret of OAuth 1 `PLAINTEXT`.
    /// So several callers may share a scope. Release 0.2.0 has stored every record in this format.
    CutKeyName,
    /// The format of 0.3.0, which found no key in flawed JSON or forms.
    StrictParsers,
}

impl KeyFormat {
    /// Release 0.1.0 has stored every record under the whole credential. Its built-in plugins may find another key,
    /// or a key where the current ones find none.
    pub(crate) const V0_1: Self = Self::WholeCredential;
    /// One format for each way of making a fingerprint.
    pub(crate) const FINGERPRINTS: [Self; 2] = [Self::Current, Self::V0_1];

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

    /// The version of a built-in plugin that has made the old records of this format, if the plugin has changed since.
    pub(crate) fn plugin<'a>(
        self,
        generation: &'a Generation,
        name: &str,
    ) -> Option<&'a Arc<Plugin>> {
        match self {
            Self::WholeCredential => generation.frozen_plugin(name),
            Self::CutKeyName => generation.plugin_of_0_2(name),
            Self::StrictParsers => generation.plugin_of_0_3(name),
            Self::ReceiptId | Self::Current => None,
        }
    }
}
