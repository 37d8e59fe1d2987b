//! Chooses the parts of a request that go into its fingerprint, unless the plugin names them.
//!
//! The *fingerprint* is a hash of the request. A request with a known key and another fingerprint is a *mismatch*,
//! and is refused.
//!
//! If a plugin derives the key from the body, the body is compared as the plugin read it. Otherwise
//! a retry with the same key could be a mismatch: for a value that the key ignores, for other
//! whitespace, or for a new multipart boundary.

use http::header::CONTENT_ENCODING;
use oncegate_plugin_host::{
    self as plugin_host, Entries, JsonList, KeySource, Part, PartError, as_read_by_0_3,
    is_read_leniently,
};
use oncegate_policy::routes::{BodyComparison, FingerprintRule};
use oncegate_policy::values::JsonPointer;

use super::derivation::PluginOutput;
use super::format::KeyFormat;
use super::media_type::{Format, is_plain_form};
use crate::base::key_shape::is_random;

/// The parts from which `format` makes the fingerprint. A compressed body is compared by its
/// content if that has at most `limit` bytes.
pub(crate) fn compared_parts(
    rule: &FingerprintRule,
    output: &PluginOutput,
    limit: usize,
    format: KeyFormat,
) -> Result<Entries, PartError> {
    let mut entries = request_parts(rule, output, limit, format)?;
    if rule.accounts {
        append_account(&mut entries, output)?;
    }
    Ok(entries)
}

/// Appends what `fingerprint.accounts` compares.
pub(crate) fn append_account(
    entries: &mut Entries,
    output: &PluginOutput,
) -> Result<(), PartError> {
    // Two accounts do not choose the same random key, so a retry with one may go to another host.
    let has_host = match &output.tracking.key {
        KeySource::Client(key) => !is_random(key.expose().as_bytes()),
        KeySource::Derived(_) => true,
    };
    // With the constant, a request for an account never matches the record of one without an account by the
    // fingerprint of an overlap, which does not compare accounts.
    entries.append(&[Part::Text("accounts".into()), Part::Account { has_host }], &output.view)
}

/// The parts that the plugin names, or else those of the route's `mode` and `headers`.
fn request_parts(
    rule: &FingerprintRule,
    output: &PluginOutput,
    limit: usize,
    format: KeyFormat,
) -> Result<Entries, PartError> {
    let PluginOutput { tracking, view, .. } = output;
    let compressed = format.reads_body_as_sent().then(|| view.as_sent()).flatten();
    let view = compressed.as_ref().unwrap_or(view);
    if !tracking.fingerprint.is_empty() {
        let strict = strict_view(output, &tracking.fingerprint, view);
        return Entries::of(&tracking.fingerprint, strict.as_ref().unwrap_or(view));
    }
    let by_route = match &rule.body {
        BodyComparison::Raw => Part::BodyBytes,
        BodyComparison::Json { ignore } => json_part(ignore),
        BodyComparison::Multipart => Part::BodyMultipart,
        // No earlier release has this mode, so all identities get the same fingerprint.
        BodyComparison::MediaType { ignore } => return by_media_type(rule, ignore, output, limit),
    };
    if format.compares_body_by_route() {
        let body = [by_route];
        let strict = strict_view(output, &body, view);
        return resolve(rule, &body, view, strict.as_ref().unwrap_or(view));
    }
    let body = body_parts(by_route, &tracking.key);
    let unpacked = match body.iter().any(reads_json) {
        true => view.decompressed(limit),
        false => None,
    };
    let body_of = unpacked.map_or(view, |unpacked| unpacked);
    let strict = strict_view(output, &body, body_of);
    resolve(rule, &body, view, strict.as_ref().unwrap_or(body_of))
}

/// The parts for `fingerprint.mode = "media-type"`, where `Content-Type` decides how the body is compared.
fn by_media_type(
    rule: &FingerprintRule,
    ignore: &[JsonPointer],
    output: &PluginOutput,
    limit: usize,
) -> Result<Entries, PartError> {
    let PluginOutput { tracking, view, .. } = output;
    let format = Format::of(&view.headers);
    let content = format.and_then(|_| view.decompressed(limit)).unwrap_or(view);
    let is_encoded = content.headers.contains_key(CONTENT_ENCODING);
    let by_route = match format.filter(|_| !is_encoded) {
        Some(Format::Json) => json_part(ignore),
        Some(Format::Multipart) => Part::BodyMultipart,
        Some(Format::UrlEncoded) if is_plain_form(&content.body) => Part::FormWithout(Vec::new()),
        Some(Format::UrlEncoded) | None => Part::BodyBytes,
    };
    let mut body = body_parts(by_route, &tracking.key);
    if is_encoded {
        // The same bytes have another content in another coding.
        body.push(Part::Header(CONTENT_ENCODING.to_string()));
    }
    resolve(rule, &body, view, content)
}

fn reads_json(part: &Part) -> bool {
    matches!(part, Part::BodyJson | Part::JsonWithout(_) | Part::JsonList(_))
}

/// Returns `view` with the stricter parsers of release 0.3.0, if those cannot read `parts` but are enough for the
/// key. Earlier releases then use the same record, so the fingerprint must be computed as they do. Otherwise they
/// would refuse a retry as a mismatch.
fn strict_view(
    output: &PluginOutput,
    parts: &[Part],
    view: &plugin_host::Request,
) -> Option<plugin_host::Request> {
    let is_lenient = parts.iter().any(|part| is_read_leniently(part, view));
    (is_lenient && !output.is_filed_leniently()).then(|| as_read_by_0_3(view))
}

impl PluginOutput {
    /// Whether its key or scope is made from a body that 0.3.0 could not parse.
    pub(crate) fn is_filed_leniently(&self) -> bool {
        let key = match &self.tracking.key {
            KeySource::Derived(parts) => parts.as_slice(),
            KeySource::Client(_) => &[],
        };
        key.iter().chain(&self.tracking.scope).any(|part| is_read_leniently(part, &self.view))
    }
}

/// Reads the values of the fingerprint. The parts in `body` come from `body_of`, which may be decompressed or
/// parsed differently. All others come from `head_of`.
fn resolve(
    rule: &FingerprintRule,
    body: &[Part],
    head_of: &plugin_host::Request,
    body_of: &plugin_host::Request,
) -> Result<Entries, PartError> {
    let head = [Part::Method, Part::Path, Part::Query, Part::MediaType];
    let mut parts = Entries::of(&head, head_of)?;
    parts.append(body, body_of)?;
    let headers: Vec<Part> = rule.headers.iter().cloned().map(Part::Header).collect();
    parts.append(&headers, head_of)?;
    Ok(parts)
}

fn json_part(ignore: &[JsonPointer]) -> Part {
    match ignore.is_empty() {
        true => Part::BodyJson,
        false => Part::JsonWithout(ignore.iter().map(|at| at.as_str().to_owned()).collect()),
    }
}

/// How the body is compared, if the route reads it as `by_route`.
fn body_parts(by_route: Part, key: &KeySource) -> Vec<Part> {
    match key {
        KeySource::Derived(key) => body_parts_for_key(&by_route, key),
        KeySource::Client(_) => vec![by_route],
    }
}

/// How the body is compared if the key is derived from the parts in `key`.
fn body_parts_for_key(by_route: &Part, key: &[Part]) -> Vec<Part> {
    let is_whole_body = |part: &&Part| {
        matches!(
            part,
            Part::BodyBytes
                | Part::BodyJson
                | Part::JsonWithout(_)
                | Part::BodyMultipart
                | Part::FormWithout(_)
        )
    };
    let bodies: Vec<Part> = key.iter().filter(is_whole_body).cloned().collect();
    if bodies.iter().any(|part| implies(part, by_route)) {
        return vec![by_route.clone()];
    }
    if !bodies.is_empty() {
        return bodies;
    }
    if let Some(parts) = unordered_list_parts(by_route, key) {
        return parts;
    }
    // The key uses only some values. The rest of the body must be equal too, in the same format.
    let has = |wanted: fn(&Part) -> bool| key.iter().any(wanted);
    if *by_route != Part::BodyBytes {
        vec![by_route.clone()]
    } else if has(|part| matches!(part, Part::JsonPointer(_) | Part::JsonList(_))) {
        vec![Part::BodyJson]
    } else if has(|part| matches!(part, Part::FormField(_))) {
        vec![Part::FormWithout(Vec::new())]
    } else {
        vec![Part::BodyBytes]
    }
}

/// If the key ignores the order of a list, so does the fingerprint. `None` if the key has no such
/// list, or the route reads the body as another format.
fn unordered_list_parts(by_route: &Part, key: &[Part]) -> Option<Vec<Part>> {
    let mut ignored = if let Part::JsonWithout(ignored) = by_route {
        ignored.clone()
    } else if matches!(by_route, Part::BodyBytes | Part::BodyJson) {
        Vec::new()
    } else {
        return None;
    };
    let lists = key.iter().filter_map(|part| {
        if let Part::JsonList(list) = part { (!list.ordered).then_some(&list.at) } else { None }
    });
    let mut parts: Vec<Part> = Vec::new();
    for at in lists {
        ignored.push(at.clone());
        let whole = JsonList { at: at.clone(), each: Vec::new(), ordered: false };
        parts.push(Part::JsonList(whole));
    }
    // If the list is the whole body, nothing else is left to compare.
    let is_whole = ignored.iter().any(String::is_empty);
    if !parts.is_empty() && !is_whole {
        parts.push(Part::JsonWithout(ignored));
    }
    (!parts.is_empty()).then_some(parts)
}

/// Whether bodies that are equal by `one` are always equal by `other`.
fn implies(one: &Part, other: &Part) -> bool {
    match (one, other) {
        (Part::BodyBytes, _) | (Part::BodyJson, Part::JsonWithout(_)) => true,
        (Part::JsonWithout(fewer), Part::JsonWithout(more)) => {
            fewer.iter().all(|pointer| more.contains(pointer))
        }
        _ => one == other,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn without(pointers: &[&str]) -> Part {
        Part::JsonWithout(pointers.iter().map(|pointer| (*pointer).to_owned()).collect())
    }

    #[test]
    fn the_body_is_compared_as_the_key_reads_it() {
        let pointer = || Part::JsonPointer("/id".into());
        let field = || Part::FormField("id".into());
        let form = || Part::FormWithout(Vec::new());
        let bytes = || Part::BodyBytes;
        let json = || Part::BodyJson;
        let cases = [
            // The route's mode, the key's parts, the expected part.
            (bytes(), vec![Part::Method, bytes()], bytes()),
            (bytes(), vec![Part::Method, json()], json()),
            (bytes(), vec![without(&["/at"])], without(&["/at"])),
            (bytes(), vec![Part::BodyMultipart], Part::BodyMultipart),
            (bytes(), vec![form()], form()),
            (bytes(), vec![pointer()], json()),
            (bytes(), vec![field()], form()),
            (bytes(), vec![Part::Header("x-id".into())], bytes()),
            (bytes(), vec![Part::Text("worked out".into())], bytes()),
            (json(), vec![bytes()], json()),
            (json(), vec![without(&["/at"])], without(&["/at"])),
            (json(), vec![pointer()], json()),
            (without(&["/at"]), vec![json()], without(&["/at"])),
            (without(&["/at", "/by"]), vec![without(&["/at"])], without(&["/at", "/by"])),
            (without(&["/by"]), vec![without(&["/at"])], without(&["/at"])),
            (Part::BodyMultipart, vec![field()], Part::BodyMultipart),
        ];
        for (by_route, key, expected) in cases {
            assert_eq!(body_parts_for_key(&by_route, &key), [expected], "{by_route:?} {key:?}");
        }
    }

    #[test]
    fn an_unordered_list_is_compared_in_any_order() {
        let set = |at: &str, each: &[&str]| {
            let each = each.iter().map(|pointer| (*pointer).to_owned()).collect();
            Part::JsonList(JsonList { at: at.to_owned(), each, ordered: false })
        };
        let check = |by_route: Part, key: Part, expected: &[Part]| {
            assert_eq!(body_parts_for_key(&by_route, &[Part::Method, key]), expected);
        };
        let key = || set("/lines", &["/sku"]);
        check(Part::BodyBytes, key(), &[set("/lines", &[]), without(&["/lines"])]);
        check(without(&["/at"]), key(), &[set("/lines", &[]), without(&["/at", "/lines"])]);
        check(Part::BodyJson, set("", &[]), &[set("", &[])]);
        check(Part::BodyMultipart, key(), &[Part::BodyMultipart]);
        let list = JsonList { at: "/lines".to_owned(), each: Vec::new(), ordered: true };
        check(Part::BodyBytes, Part::JsonList(list), &[Part::BodyJson]);
    }
}
