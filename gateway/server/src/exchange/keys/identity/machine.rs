//! Separates the records of the *guests* for whom a *machine* acts. For example, a storefront (the machine) sends
//! its own JWT together with each guest's cookie.
//!
//! For a machine token, the entries of `scope_fallback` other than `Authorization` become part of the identity, as
//! a tenant does for a user. They never become part of a user's identity, because a user's cookies may change
//! between two attempts. A machine whose token has `sub` is in between: the entries count only for keys that are
//! derived from content, because it chooses its own keys as a user does.
//!
//! Release 0.6.0 has one *common* record for all guests, and so has 0.7.0 for a machine with `sub`. An execution
//! also reserves the common record, and marks its owner token. Those releases then replay it, while this one
//! ignores it for the next guest. A request without any of those entries gets a separate identity too. Otherwise
//! it would leave the common record unmarked, and every guest would get its response.

use oncegate_core::Framer;
use oncegate_plugin_host as plugin_host;
use oncegate_policy::definitions::{AuthMethod, KeyKind};
use oncegate_policy::routes::{Guard, KeyRule, OldKeys, PolicySet};

use super::format::KeyFormat;
use super::scope::scope_of;
use crate::auth::{MACHINE_PREFIX, is_machine_with_subject};

/// The guest's part of an identity. `None` unless the caller is a machine, and the rule lists other credentials.
/// **This is a stored format.**
pub(crate) fn guest_of(
    policy: &PolicySet,
    rule: KeyRule<'_>,
    view: &plugin_host::Request,
    key: KeyKind,
) -> Option<Vec<u8>> {
    let has_subject = !view.principal.as_ref()?.starts_with(MACHINE_PREFIX);
    if (has_subject && key != KeyKind::Content)
        || !matches!(policy.auths.get(rule.scope.auth()?)?.proof, AuthMethod::Jwt(_))
    {
        return None;
    }
    let listed = rule
        .old
        .map(OldKeys::fallback)
        .or_else(|| policy.guard_of(rule.operation).map(Guard::fallback_sources))?;
    let mut others =
        listed.iter().filter(|source| source.header() != Some("authorization")).peekable();
    others.peek()?;
    if has_subject && !is_machine_with_subject(&view.headers) {
        return None;
    }
    // A credential that is missing, or new in each request, adds nothing.
    let sent = others.filter_map(|source| scope_of(source, view, KeyFormat::Current).ok());
    let credentials: Vec<u8> = sent.flat_map(|scope| scope.framed).collect();
    let mut framed = Vec::new();
    Framer::new(|bytes| framed.extend_from_slice(bytes)).part("machine/guest", Some(&credentials));
    Some(framed)
}
