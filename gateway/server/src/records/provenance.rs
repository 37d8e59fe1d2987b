//! The *provenance* of a record: how the gateway that wrote it has understood the request. It is part of the
//! [label](super::label) while a route has old rules, which may give one record to requests that the present
//! rules keep apart. `exchange/keys/lookup/old_rules.rs` compares it.

use crate::generation::digests::ShortDigest;

/// The route that a request had, and what the route's own rule found in it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Provenance {
    /// All routes of the policy.
    pub(crate) routing: ShortDigest,
    /// The operation of the request's route.
    pub(crate) operation: ShortDigest,
    /// `None` if the rule found no key or no caller.
    pub(crate) reading: Option<Reading>,
}

/// What one rule finds in a request. Only readings by the same rule can be compared.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Reading {
    pub(crate) rule: ShortDigest,
    /// The scope, with the tenant. An unverified JWT counts by its subject.
    pub(crate) caller: ShortDigest,
    /// The plugin that found the key.
    pub(crate) plugin: ShortDigest,
    /// What that plugin adds to the scope, such as an account, the guest of a machine, and the account that
    /// `fingerprint.accounts` compares.
    pub(crate) account: ShortDigest,
    pub(crate) key: ShortDigest,
}

impl Provenance {
    /// Appends the stored form: the digests in the order of the fields.
    pub(super) fn write(&self, bytes: &mut Vec<u8>) {
        bytes.extend([self.routing, self.operation].as_flattened());
        bytes.push(u8::from(self.reading.is_some()));
        if let Some(Reading { rule, caller, plugin, account, key }) = self.reading {
            bytes.extend([rule, caller, plugin, account, key].as_flattened());
        }
    }

    /// Ignores further bytes.
    pub(super) fn parse(bytes: &[u8]) -> Option<Self> {
        let (routing, rest) = bytes.split_first_chunk()?;
        let (operation, rest) = rest.split_first_chunk()?;
        let reading = match rest.split_first()? {
            (0, _) => None,
            (1, digests) => {
                let [rule, caller, plugin, account, key] = *digests.as_chunks().0.first_chunk()?;
                Some(Reading { rule, caller, plugin, account, key })
            }
            _ => return None,
        };
        Some(Self { routing: *routing, operation: *operation, reading })
    }
}
