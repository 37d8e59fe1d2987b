//! Two fast paths that decide by one header, without running the plugin.
//!
//! With the manifest attribute `key-header`, a plugin declares that a *plain* value of that header is the key. A
//! plain value is one header line of visible ASCII, bare or in quotes, without escapes or separators. The host
//! reads such values itself, and calls the plugin for all others. With `passes-without-header`, a plugin declares
//! that it finds no key in a request that lacks that header.
//!
//! That host and plugin agree is checked at load, and later for a small share of requests
//! (`Limits::recheck_one_in`).

use std::sync::Arc;

use http::{HeaderMap, HeaderName, HeaderValue};
use oncegate_core::Key;

use crate::base::error::LoadError;
use crate::base::manifest::Manifest;
use crate::output::decision::{Decision, KeySource, Tracking};
use crate::request::Request;

/// The attribute of a manifest that names the header.
const KEY_HEADER: &str = "key-header";

/// The attribute that names a header without which the plugin returns `pass`.
const PASSES_WITHOUT_HEADER: &str = "passes-without-header";

/// The header that holds the key.
pub(crate) struct PlainKey(HeaderName);

impl PlainKey {
    /// `None` if the manifest names no header.
    pub(crate) fn declared(manifest: &Manifest) -> Result<Option<Self>, LoadError> {
        Ok(header_in(manifest, KEY_HEADER)?.map(Self))
    }

    /// The decision for a request with a plain key. `None` if the plugin must be called.
    pub(crate) fn decide(&self, headers: &HeaderMap) -> Option<Decision> {
        let mut lines = headers.get_all(&self.0).iter();
        let line = lines.next().filter(|_| lines.next().is_none())?;
        let key = Key::parse(plain(line.as_bytes())?).ok()?;
        Some(Decision::Track(Tracking {
            key: KeySource::Client(key),
            fingerprint: Vec::new(),
            scope: Vec::new(),
            retention: None,
            attributes: Vec::new(),
            other: None,
        }))
    }

    /// Sample requests with a plain key, for the check at load.
    pub(crate) fn samples(&self) -> [(&'static str, Arc<Request>); 2] {
        let with = |value| {
            let headers = HeaderMap::from_iter([(self.0.clone(), HeaderValue::from_static(value))]);
            Arc::new(Request { method: "POST".into(), headers, ..Request::default() })
        };
        [
            ("a plain key in the declared header", with("order_2024/17.a~b=")),
            (
                "a quoted key in the declared header",
                with("\"8e03978e-40d5-43dd-bc93-6894a57f9324\""),
            ),
        ]
    }
}

/// The header without which the plugin returns `pass`, if the manifest names one.
pub(crate) fn needed_header(manifest: &Manifest) -> Result<Option<HeaderName>, LoadError> {
    header_in(manifest, PASSES_WITHOUT_HEADER)
}

/// The header that this attribute of the manifest names.
fn header_in(manifest: &Manifest, attribute: &str) -> Result<Option<HeaderName>, LoadError> {
    let mut declared = manifest.attributes.iter().filter(|(name, _)| name == attribute);
    let Some((_, header)) = declared.next() else { return Ok(None) };
    match header.parse() {
        Ok(header) if declared.next().is_none() => Ok(Some(header)),
        Ok(_) | Err(_) => {
            let rule =
                format!("the manifest's attribute `{attribute}` must be exactly one header name");
            Err(LoadError::failed("in `configure`", crate::DeriveError::InvalidOutput(rule)))
        }
    }
}

/// The key in a bare or quoted value: visible ASCII without `"`, `\`, `,` and `;`.
fn plain(line: &[u8]) -> Option<&str> {
    let inner = line.strip_prefix(b"\"").and_then(|rest| rest.strip_suffix(b"\""));
    let key = inner.unwrap_or(line);
    let is_plain = |byte: &u8| byte.is_ascii_graphic() && !b"\"\\,;".contains(byte);
    if key.iter().all(is_plain) { std::str::from_utf8(key).ok() } else { None }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_plain_value_is_the_key_and_other_values_go_to_the_plugin() {
        let check = |lines: &[&'static str], expected: Option<&str>| {
            let name = HeaderName::from_static("x-key");
            let mut headers = HeaderMap::new();
            for line in lines {
                headers.append(&name, HeaderValue::from_static(line));
            }
            let key = PlainKey(name).decide(&headers).map(|decision| match decision {
                Decision::Track(Tracking { key: KeySource::Client(key), .. }) => {
                    key.expose().to_owned()
                }
                other @ (Decision::Track(_)
                | Decision::Pass
                | Decision::Bypass(_)
                | Decision::Reject(_)) => panic!("{other:?}"),
            });
            assert_eq!(key.as_deref(), expected, "{lines:?}");
        };
        check(&["abc-1"], Some("abc-1"));
        check(&["\"abc-1\""], Some("abc-1"));
        for others in [
            &[][..],
            &[""],
            &["\"\""],
            &["\""],
            &["a", "a"],
            &["a, b"],
            &["a;b"],
            &["\"a b\""],
            &["\"a\\\"b\""],
            &["\"a\";v=1"],
            &["\"a"],
            &["a\""],
        ] {
            check(others, None);
        }
    }
}
