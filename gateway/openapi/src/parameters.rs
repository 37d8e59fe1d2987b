//! Lists the parameters of an OpenAPI operation, and recognises by their names the headers that carry an
//! idempotency key.

use oncegate_config::format::SyntaxError;

use crate::document::{Document, Operation};
use crate::tree::Cursor;

/// Key headers without `idempoten` in their name. `X-Request-Id` is not one: several writes may share its value.
const OTHER_KEY_HEADERS: [&str; 2] = ["paypal-request-id", "repeatability-request-id"];
/// How the name of a key header ends. This excludes headers such as `Idempotency-Expires`. If that were mistaken
/// for the key, different requests would count as duplicates.
const KEY_ENDINGS: [&str; 5] = ["key", "token", "id", "idempotency", "idempotence"];
/// The limit for a name in a policy. It applies because `init` names a plugin after the header.
const NAME_BYTES_MAX: usize = 64;

/// The headers in which the operation takes an idempotency key, by their names. Parameters that cannot be
/// read are left out.
pub fn key_headers(document: &Document, operation: &Operation) -> Vec<String> {
    let name = |parameter: &Cursor<'_>| {
        let parameter = parameter.resolve().ok()??;
        let name = parameter.text_of("name").ok()??;
        (parameter.text_of("in").ok()? == Some("header") && is_key(name)).then(|| name.to_owned())
    };
    of(&document.tree.root(), operation).unwrap_or_default().iter().filter_map(name).collect()
}

/// All parameters of an operation: first those of its path items, and then its own.
pub(crate) fn of<'a>(
    root: &Cursor<'a>,
    operation: &Operation,
) -> Result<Vec<Cursor<'a>>, SyntaxError> {
    let mut parameters = Vec::new();
    for location in operation.items.iter().rev().chain([&operation.location]) {
        if let Some(parent) = root.find(location)? {
            parameters.extend(parent.items_of("parameters")?);
        }
    }
    Ok(parameters)
}

fn is_key(header: &str) -> bool {
    let name = header.to_ascii_lowercase();
    OTHER_KEY_HEADERS.contains(&name.as_str())
        || name.contains("idempoten")
            && KEY_ENDINGS.iter().any(|ending| name.ends_with(ending))
            && name.len() <= NAME_BYTES_MAX
            && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte))
}
