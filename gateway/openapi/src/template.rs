//! Turns the server URL and the path template of an OpenAPI operation, such as `/pets/{id}`, into the host and the
//! path pattern of a route.

use oncegate_policy::matching::{PathPattern, canonical};
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};

/// The ASCII characters that must be percent-encoded in any path that the gateway accepts.
const ENCODED: &AsciiSet = &CONTROLS.add(b' ');

/// Splits a server's URL into its host and its base path, which has no final slash.
pub(crate) fn split_server(url: &str) -> (Option<String>, String) {
    let url = url.trim();
    let absolute = url.split_once("://").map(|(_, rest)| rest).or_else(|| url.strip_prefix("//"));
    let (host, path) = match absolute {
        Some(rest) => {
            let (authority, path) = rest.split_once('/').unwrap_or((rest, ""));
            (authority.rsplit('@').next().map(str::to_owned), path)
        }
        None => (None, url),
    };
    let segments = path.split('/').filter(|segment| !["", "."].contains(segment));
    (host, segments.map(|segment| format!("/{segment}")).collect())
}

/// The narrowest pattern that matches every path of the template. A segment that mixes text and
/// parameters, such as `{id}.json`, becomes one parameter. The error is the rule that the path breaks.
pub(crate) fn pattern(template: &str) -> Result<PathPattern, String> {
    // Some documents tell operations on one path apart by a query or a fragment.
    let path = template.split(['?', '#']).next().unwrap_or_default();
    let mut names: Vec<String> = Vec::new();
    let mut text = String::new();
    // Take one segment more than a pattern may have, so that `PathPattern::parse` reports the limit.
    for segment in path.split('/').skip(1).take(oncegate_policy::matching::SEGMENTS_MAX + 1) {
        if segment.contains(['{', '}', '*']) {
            let name = parameter_name(segment, &names);
            text += &format!("/{{{name}}}");
            names.push(name);
        } else {
            let encoded = format!("/{}", utf8_percent_encode(segment, ENCODED));
            text += &canonical(&encoded).map_err(|error| error.to_string())?;
        }
    }
    PathPattern::parse(&text).map_err(|rule| format!("a path {rule}"))
}

/// A valid name that is like the segment, and not yet taken.
fn parameter_name(segment: &str, taken: &[String]) -> String {
    let words = segment
        .split(|character: char| !character.is_ascii_alphanumeric())
        .filter(|word| !word.is_empty());
    let mut name = words.collect::<Vec<_>>().join("_");
    if !name.starts_with(|character: char| character.is_ascii_alphabetic()) {
        name.insert(0, 'p');
    }
    while taken.contains(&name) {
        name.push('_');
    }
    name
}
