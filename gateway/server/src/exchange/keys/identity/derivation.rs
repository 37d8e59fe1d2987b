//! Turns a plugin's output into a key and an *identity*, the hash under which the record is stored.
//!
//! A plugin returns the client's key, or names the *parts* of the request to derive one from, such as a header or
//! a JSON field. This file reads those parts, frames them (writes each with a tag and a length), and hashes them.

use std::sync::Arc;

use oncegate_core::identity::frame_identity;
use oncegate_core::{Framer, Identity, Key, Operation};
use oncegate_plugin_host::{self as plugin_host, Entries, KeySource, Part, Tracking};
use oncegate_policy::definitions::KeyKind;
use oncegate_policy::routes::{KeyRule, PolicySet};
use sha2::{Digest, Sha256};

use super::credential::ScopeBasis;
use super::format::KeyFormat;
use super::machine::guest_of;
use super::placeholder;
use super::scope::{FramedScope, UNUSABLE, scope_by_credentials, scope_of, scope_or_fallback};
use crate::auth::Tenant;
use crate::records::overload::{ScopeDigest, scope_digest};

/// The result of the plugin that found a key.
#[derive(Clone)]
pub(crate) struct PluginOutput {
    /// The plugin's position in the rule's list.
    pub(crate) plugin: usize,
    pub(crate) tracking: Tracking,
    /// The request as the plugin saw it. Its parts are resolved against this.
    pub(crate) view: Arc<plugin_host::Request>,
    /// The caller's tenant. Plugins do not see it.
    pub(crate) tenant: Tenant,
    /// Whether that is the tenant by an earlier setting of the authenticator.
    pub(crate) has_earlier_tenant: bool,
}

impl PluginOutput {
    /// An output for a caller without a tenant.
    pub(crate) fn new(plugin: usize, tracking: Tracking, view: Arc<plugin_host::Request>) -> Self {
        Self { plugin, tracking, view, tenant: Tenant::default(), has_earlier_tenant: false }
    }

    /// Whether a plugin made the key, and not the client.
    pub(crate) fn is_derived(&self) -> bool {
        matches!(self.tracking.key, KeySource::Derived(_))
    }

    /// Whether the client has chosen the key. A plugin may have derived one from that choice, as for GraphQL's
    /// `@idempotent(key: "…")`.
    pub(crate) fn is_chosen_by_client(&self, policy: &PolicySet, rule: KeyRule<'_>) -> bool {
        let KeySource::Derived(parts) = &self.tracking.key else { return true };
        let Some(prefix) = policy.properties_of(&rule.plugins[self.plugin]).id_prefix else {
            return false;
        };
        let mut parts = parts.iter();
        prefix
            .iter()
            .all(|constant| matches!(parts.next(), Some(Part::Text(text)) if text == constant))
    }

    /// Whether the key is made from the request's content, and is not the id of one operation.
    pub(crate) fn is_by_content(&self, policy: &PolicySet, rule: KeyRule<'_>) -> bool {
        !self.is_chosen_by_client(policy, rule)
            && policy.properties_of(&rule.plugins[self.plugin]).derived_keys == KeyKind::Content
    }

    /// The scope of the route, and the parts that the plugin adds to it.
    pub(crate) fn scope(
        &self,
        settings: DerivationSettings<'_>,
        rule: KeyRule<'_>,
    ) -> Result<(FramedScope, Entries), DerivationError> {
        let narrowed = Entries::of(&self.tracking.scope, &self.view)?;
        Ok((scope_under(settings.policy, rule, &self.view, KeyFormat::Current)?, narrowed))
    }

    /// See [`guest_of`].
    pub(crate) fn guest(&self, policy: &PolicySet, rule: KeyRule<'_>) -> Option<Vec<u8>> {
        // Most requests have no principal, and end here.
        self.view.principal.as_ref()?;
        let key = if self.is_by_content(policy, rule) { KeyKind::Content } else { KeyKind::Id };
        guest_of(policy, rule, &self.view, key)
    }
}

/// The key and the identity of one request by one rule.
pub(crate) struct Derivation {
    pub(crate) key: Key,
    pub(crate) identity: Identity,
    pub(crate) scope: ScopeDigest,
    /// How well the scope proves the caller.
    pub(crate) basis: ScopeBasis,
    /// Whether all credentials of the scope are [placeholders](super::placeholder).
    pub(crate) is_placeholder: bool,
    /// Whether the identity has a tenant or a guest.
    pub(crate) has_tenant_or_guest: bool,
    /// Whether the scope has a token that looks like a JWT.
    pub(crate) may_have_jwt: bool,
    /// The client sent a key in the format of a derived key. It gets a separate identity.
    pub(crate) imitates_derived: bool,
    /// Whether [`KeyFormat::WholeCredential`] may give another identity.
    pub(crate) differs_with_whole_credential: bool,
    /// Whether [`KeyFormat::CutKeyName`] gives another identity.
    pub(crate) differs_with_cut_key_name: bool,
    /// Whether [`KeyFormat::ReceiptId`] gives another identity.
    pub(crate) differs_from_receipt_id: bool,
}

/// Why a plugin's output gives no identity.
#[derive(Debug, thiserror::Error)]
pub(crate) enum DerivationError {
    /// The request lacks the source of the scope. Holds its name.
    #[error("the scope source is absent: {0}")]
    NoScope(String),
    /// A part that the plugin named does not resolve.
    #[error("a part does not resolve: {0}")]
    BadPart(#[from] plugin_host::PartError),
}

impl DerivationError {
    /// Whether the request names no caller. One whose credential cannot be a scope is never forwarded as
    /// anonymous: no request of that API would be protected.
    pub(crate) fn lacks_scope(&self) -> bool {
        matches!(self, Self::NoScope(source) if !source.starts_with(UNUSABLE))
    }
}

/// The inputs that are the same for all requests of a generation.
#[derive(Clone, Copy)]
pub(crate) struct DerivationSettings<'a> {
    pub(crate) namespace: &'a str,
    pub(crate) policy: &'a PolicySet,
    /// The secret for fingerprints and derived keys.
    pub(crate) secret: Option<&'a [u8]>,
}

/// Derives the key and identity by `rule`, in this `format`.
pub(crate) fn derivation_of(
    settings: DerivationSettings<'_>,
    rule: KeyRule<'_>,
    output: &PluginOutput,
    format: KeyFormat,
) -> Result<Derivation, DerivationError> {
    let compressed = format.reads_body_as_sent().then(|| output.view.as_sent()).flatten();
    let view = compressed.as_ref().unwrap_or(&output.view);
    let key = match &output.tracking.key {
        KeySource::Client(key) => key.clone(),
        KeySource::Derived(parts) => Entries::of(parts, view)?.derived_key(settings.secret),
    };
    // A plugin's parts narrow the route's scope and never replace it.
    let narrowed = Entries::of(&output.tracking.scope, view)?;
    let scope = scope_under(settings.policy, rule, view, format)?;
    // Visitors who send a placeholder such as `Bearer null` would share records. This applies to every format,
    // because an earlier record may be another visitor's too.
    if scope.is_placeholder && output.is_by_content(settings.policy, rule) {
        return Err(DerivationError::NoScope(placeholder::MISSING.to_owned()));
    }
    let guest = output.guest(settings.policy, rule).filter(|_| format != KeyFormat::ReceiptId);
    // This digest leaves out tenant and guest, so that an erasure and a quota reach all records of a user.
    let caller_digest = scope_digest(&scope.framed, &narrowed);
    let imitates_derived = format.separates_sent_keys()
        && !output.is_derived()
        && has_derived_form(&key)
        && may_derive(settings.policy, rule.plugins);
    let framed = |sink: &mut dyn FnMut(&[u8])| {
        sink(&scope.framed);
        output.tenant.frame(sink);
        if let Some(guest) = &guest {
            sink(guest);
        }
        narrowed.frame(&mut *sink);
        if imitates_derived {
            Framer::new(sink).part("key", Some(b"sent"));
        }
    };
    let is_decompressed = output.is_derived() && view.packed.is_some();
    Ok(Derivation {
        identity: identity_of(settings.namespace, rule.operation, framed, &key),
        key,
        scope: caller_digest,
        basis: scope.basis,
        is_placeholder: scope.is_placeholder,
        has_tenant_or_guest: !output.tenant.is_empty() || guest.is_some(),
        may_have_jwt: scope.may_have_jwt,
        imitates_derived,
        differs_with_whole_credential: scope.differs_with_whole_credential
            || imitates_derived
            || is_decompressed,
        differs_with_cut_key_name: scope.differs_with_cut_key_name,
        differs_from_receipt_id: guest.is_some(),
    })
}

/// The scope of a request by `rule`, or by that rule's `scope_fallback`.
fn scope_under(
    policy: &PolicySet,
    rule: KeyRule<'_>,
    view: &plugin_host::Request,
    format: KeyFormat,
) -> Result<FramedScope, DerivationError> {
    let scope = scope_of(rule.scope, view, format).or_else(|missing| {
        if let Some(old) = rule.old {
            return scope_by_credentials(old.fallback(), rule.scope, view, format);
        }
        let guard = policy.guard_of(rule.operation).ok_or(missing)?;
        scope_or_fallback(guard, rule.scope, view, format)
    });
    scope.map_err(DerivationError::NoScope)
}

/// The digest under which the record is stored.
pub(crate) fn identity_of(
    namespace: &str,
    operation: &Operation,
    scope: impl Fn(&mut dyn FnMut(&[u8])),
    key: &Key,
) -> Identity {
    let mut hasher = Sha256::new();
    frame_identity(namespace, operation, scope, key, |bytes| hasher.update(bytes));
    Identity(hasher.finalize().into())
}

/// Whether the key looks like a derived one: `derived:` and 64 hexadecimal digits.
fn has_derived_form(key: &Key) -> bool {
    let digits = key.expose().strip_prefix("derived:");
    let is_digit = |byte: u8| matches!(byte, b'0'..=b'9' | b'a'..=b'f');
    digits.is_some_and(|digits| digits.len() == 64 && digits.bytes().all(is_digit))
}

/// Whether one of these plugins can derive a key. If none can, a sent key cannot collide with a
/// derived one, whatever its format.
fn may_derive(policy: &PolicySet, plugins: &[String]) -> bool {
    plugins.iter().any(|name| policy.properties_of(name).may_derive)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_exact_format_counts_as_a_derived_key() {
        let hex = "9897ffc351827fb4de1928864b2de328d0c978df48eadf2448a485123b6d7e41";
        let check = |text: &str, expected: bool| {
            let key = Key::parse(text).expect("a key");
            assert_eq!(has_derived_form(&key), expected, "{text}");
        };
        check(&format!("derived:{hex}"), true);
        check(&format!("derived:{}", hex.to_uppercase()), false);
        check(&format!("derived:{}", &hex[1..]), false);
        check(&format!("derived:{hex}0"), false);
        check(&format!("Derived:{hex}"), false);
        check(hex, false);
        check("derived:order-7", false);
    }
}
