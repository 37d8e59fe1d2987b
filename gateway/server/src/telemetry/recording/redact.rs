//! Redacts the requests and responses that `oncegate record` captures for plugin authors.
//!
//! Each secret is replaced by a *placeholder*, a made-up value of the same format. Secrets are credentials, cookies
//! and keys, which are recognised by their names, and whatever the policy declares confidential.

use std::collections::HashSet;

use http::{HeaderMap, HeaderName, header};
use oncegate_core::Key;
use oncegate_policy::definitions::AuthMethod;
use oncegate_policy::process::Confidential;
use oncegate_policy::routes::Route;
use oncegate_policy::values::JsonPointer;
use serde_json::Value;
use serde_json::value::RawValue;
use sha2::{Digest, Sha256};

use super::placeholders::Placeholders;
use crate::base::json_text;
use crate::generation::Generation;

/// A name that contains one of these holds a secret: `X-Api-Key`, `access_token`, `passwordHash`.
const WORDS: [&str; 14] = [
    "auth",
    "cookie",
    "credential",
    "cvc",
    "cvv",
    "dpop",
    "key",
    "otp",
    "pass",
    "secret",
    "session",
    "signature",
    "token",
    "wsse",
];

/// JSON that is nested deeper is replaced as a whole.
const DEPTH_MAX: usize = 64;

/// Redacts one request and its responses.
pub(super) struct Redactor<'a> {
    /// Further names that hold a secret according to the policy, in lower case.
    names: HashSet<String>,
    /// The positions in a JSON body that the policy declares confidential.
    pointers: Vec<&'a JsonPointer>,
    /// The request's key, which is replaced wherever it occurs.
    key: Option<&'a str>,
    placeholders: &'a mut Placeholders,
}

impl<'a> Redactor<'a> {
    pub(super) fn of(
        generation: &'a Generation,
        route: &Route,
        key: Option<&'a Key>,
        placeholders: &'a mut Placeholders,
    ) -> Self {
        let mut names = HashSet::new();
        let mut pointers = Vec::new();
        for confidential in &generation.recording.confidential {
            match confidential {
                Confidential::Name(name) => drop(names.insert(name.clone())),
                Confidential::Pointer(pointer) => pointers.push(pointer),
            }
        }
        for auth in generation.policy.auths.values() {
            match &auth.proof {
                AuthMethod::ApiKey(keys) => drop(names.insert(keys.header.clone())),
                AuthMethod::Forward(forward) => names.extend(forward.headers.iter().cloned()),
                AuthMethod::Jwt(_) | AuthMethod::ClientCertificate(_) => {}
            }
        }
        if let Some(guard) = &route.guard {
            names.extend(guard.forward_as.as_ref().map(ToString::to_string));
            let scopes = [&guard.scope].into_iter().chain(guard.fallback_sources());
            names.extend(scopes.filter_map(|scope| scope.header()).map(str::to_owned));
        }
        Self { names, pointers, key: key.map(Key::expose), placeholders }
    }

    /// Whether a header, parameter or JSON field with this name holds a secret.
    fn is_name(&self, name: &str) -> bool {
        let name = name.to_lowercase();
        // A percent-encoded name could hide one of the words.
        name.contains('%')
            || self.names.contains(&name)
            || WORDS.iter().any(|word| name.contains(word))
    }

    /// Whether `value` is the request's idempotency key, with or without quotes.
    fn is_key(&self, value: &str) -> bool {
        self.key.is_some_and(|key| key == value.trim_matches('"'))
    }

    pub(super) fn principal(&mut self, principal: &str) -> String {
        self.placeholders.of(principal)
    }

    pub(super) fn key(&mut self) -> Option<String> {
        self.key.map(|key| self.placeholders.of(key))
    }

    /// All headers but `Content-Length`.
    pub(super) fn headers(&mut self, headers: &HeaderMap) -> Vec<(String, String)> {
        let recorded = headers.iter().filter(|(name, _)| **name != header::CONTENT_LENGTH);
        recorded
            .map(|(name, value)| {
                let value = String::from_utf8_lossy(value.as_bytes());
                (name.to_string(), self.header(name, &value))
            })
            .collect()
    }

    pub(super) fn header(&mut self, name: &HeaderName, value: &str) -> String {
        if *name == header::COOKIE || *name == header::SET_COOKIE {
            let pairs = value.split("; ").enumerate().map(|(position, pair)| {
                self.cookie(pair, *name == header::SET_COOKIE && position > 0)
            });
            pairs.collect::<Vec<_>>().join("; ")
        } else if self.is_name(name.as_str()) {
            match split_scheme(name, value) {
                Some((scheme, rest)) => format!("{scheme} {}", self.quoted(rest)),
                None => self.quoted(value),
            }
        } else if self.is_key(value) {
            self.quoted(value)
        } else if let Some((url, query)) = value.split_once('?') {
            format!("{url}?{}", self.query(query))
        } else {
            value.to_owned()
        }
    }

    /// A cookie can be a value without a name. An attribute without a value, such as `HttpOnly`, is no secret.
    fn cookie(&mut self, pair: &str, is_attribute: bool) -> String {
        match pair.split_once('=') {
            Some((name, value)) => format!("{name}={}", self.quoted(value)),
            None if is_attribute => pair.to_owned(),
            None => self.quoted(pair),
        }
    }

    /// Replaces a value, and keeps any quotes around it.
    fn quoted(&mut self, value: &str) -> String {
        match value.strip_prefix('"').and_then(|rest| rest.strip_suffix('"')) {
            Some(inner) => format!("\"{}\"", self.placeholders.of(inner)),
            None => self.placeholders.of(value),
        }
    }

    /// Redacts a query or a form body.
    pub(super) fn query(&mut self, query: &str) -> String {
        let mut pairs = query.split('&').map(|pair| match pair.split_once('=') {
            Some((name, value)) if self.is_name(name) || self.is_key(value) => {
                format!("{name}={}", self.placeholders.of(value))
            }
            Some(_) | None => pair.to_owned(),
        });
        let first = pairs.next().unwrap_or_default();
        pairs.fold(first, |joined, pair| joined + "&" + pair.as_str())
    }

    /// Redacts a path and its parameters.
    pub(super) fn path(
        &mut self,
        path: &str,
        params: &[(String, String)],
    ) -> (String, Vec<(String, String)>) {
        let mut segments: Vec<String> = path.split('/').map(str::to_owned).collect();
        let mut redacted_params = Vec::new();
        for (name, value) in params {
            let mut shown = value.clone();
            if self.is_name(name) || self.is_key(value) {
                shown = self.placeholders.of(value);
                segments
                    .iter_mut()
                    .filter(|part| *part == value)
                    .for_each(|part| part.clone_from(&shown));
            }
            redacted_params.push((name.clone(), shown));
        }
        (segments.join("/"), redacted_params)
    }

    /// Replaces the secrets in JSON or a form. `None` for any other body, in which they cannot be found.
    pub(super) fn body(&mut self, headers: &HeaderMap, body: &[u8]) -> Option<String> {
        let text = std::str::from_utf8(body).ok()?;
        if let Ok(json) = serde_json::from_str::<&RawValue>(text) {
            return self.json(json.get(), &mut Vec::new(), false).ok();
        }
        let media = headers.get(header::CONTENT_TYPE)?.to_str().ok()?;
        media.starts_with("application/x-www-form-urlencoded").then(|| self.query(text))
    }

    /// One placeholder for a whole body.
    pub(super) fn whole_body(&mut self, body: &[u8]) -> String {
        match std::str::from_utf8(body) {
            Ok(text) => self.placeholders.of(text),
            Err(_) => self.placeholders.of(&oncegate_core::hex(&Sha256::digest(body))),
        }
    }

    /// Redacts JSON, and keeps the spelling of all other values. `path` is the position of `text` in the body.
    /// `is_secret` says that `text` is the value of a secret field, or is inside one.
    fn json(
        &mut self,
        text: &str,
        path: &mut Vec<String>,
        is_secret: bool,
    ) -> Result<String, serde_json::Error> {
        let is_secret =
            is_secret || self.pointers.iter().any(|pointer| pointer.steps() == path.as_slice());
        if path.len() > DEPTH_MAX {
            return Ok(serde_json::json!(self.placeholders.of(text)).to_string());
        }
        Ok(match text.as_bytes().first() {
            Some(&opener @ (b'{' | b'[')) => {
                let mut redacted = String::from(char::from(opener));
                let mut count = 0_usize;
                let is_object = opener == b'{';
                json_text::children(text, |name, value| {
                    if count > 0 {
                        redacted.push(',');
                    }
                    if is_object {
                        redacted.push_str(&Value::from(name).to_string());
                        redacted.push(':');
                    }
                    let is_secret = is_secret || is_object && self.is_name(name);
                    path.push(if is_object { name.to_owned() } else { count.to_string() });
                    redacted.push_str(&self.json(value, path, is_secret)?);
                    path.pop();
                    count += 1;
                    Ok(())
                })?;
                redacted.push(if is_object { '}' } else { ']' });
                redacted
            }
            Some(b'"') => {
                let value: String = serde_json::from_str(text)?;
                match is_secret || self.is_key(&value) {
                    true => Value::from(self.placeholders.of(&value)).to_string(),
                    false => text.to_owned(),
                }
            }
            Some(b'-' | b'0'..=b'9') if is_secret => self.placeholders.of(text),
            Some(_) | None => text.to_owned(),
        })
    }
}

/// Splits a credential into its scheme, such as `Bearer`, and the secret. Only the standard headers always begin with a
/// scheme. In any other header, an unknown first word may be a part of the secret.
fn split_scheme<'a>(name: &HeaderName, value: &'a str) -> Option<(&'a str, &'a str)> {
    const USUAL_SCHEMES: [&str; 3] = ["Basic", "Bearer", "Token"];
    let (scheme, secret) = value.split_once(' ')?;
    let is_scheme = match *name == header::AUTHORIZATION || *name == header::PROXY_AUTHORIZATION {
        true => scheme.chars().all(|character| character.is_ascii_alphanumeric()),
        false => USUAL_SCHEMES.iter().any(|usual| usual.eq_ignore_ascii_case(scheme)),
    };
    is_scheme.then_some((scheme, secret))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn body_of(redactor: &mut Redactor<'_>, headers: &HeaderMap, body: &[u8]) -> String {
        redactor.body(headers, body).unwrap_or_else(|| redactor.whole_body(body))
    }

    /// Runs `check` with secrets by these names and pointers, and the key `k-17`.
    fn check(check: impl FnOnce(&mut Redactor<'_>)) {
        let pointer = JsonPointer::parse("/card/number").expect("a pointer");
        check(&mut Redactor {
            names: HashSet::from(["email".to_owned()]),
            pointers: vec![&pointer],
            key: Some("k-17"),
            placeholders: &mut Placeholders::new(usize::MAX),
        });
    }

    #[test]
    fn secrets_in_headers_are_replaced_and_the_rest_stays() {
        check(|redactor| {
            let mut redacted = |name: &'static str, value: &str| {
                redactor.header(&HeaderName::from_static(name), value)
            };
            let bearer = redacted("authorization", "Bearer s3cret");
            assert!(bearer.starts_with("Bearer ") && !bearer.contains("s3cret"), "{bearer}");
            let cookies = redacted("cookie", "session=s3cret; theme=dark");
            assert!(cookies.starts_with("session=") && cookies.contains("; theme="), "{cookies}");
            assert!(!cookies.contains("s3cret") && !cookies.contains("dark"), "{cookies}");
            assert_eq!(bearer.split_once(' ').expect("two").1, &cookies[8..14], "equal values");
            let key = redacted("idempotency-key", "\"k-17\"");
            assert!(key.len() == 6 && key.starts_with('"') && key != "\"k-17\"", "{key}");
            assert_eq!(redacted("x-request", "k-17"), key.trim_matches('"'));
            let location = redacted("location", "/a?token=s3cret&b=1");
            assert!(!location.contains("s3cret") && location.ends_with("&b=1"), "{location}");
            assert_eq!(
                redacted("content-type", "text/plain; charset=utf-8"),
                "text/plain; charset=utf-8"
            );
        });
    }

    #[test]
    fn no_word_of_a_secret_is_mistaken_for_a_scheme_or_an_attribute() {
        check(|redactor| {
            let mut redacted = |name: &'static str, value: &str| {
                redactor.header(&HeaderName::from_static(name), value)
            };
            assert!(!redacted("x-password", "correct horse").contains("correct"));
            assert!(redacted("x-auth", "bearer s3cret").starts_with("bearer "));
            assert!(!redacted("cookie", "theme=dark; s3cret").contains("s3cret"));
            let set = redacted("set-cookie", "s3cret; HttpOnly");
            assert!(!set.contains("s3cret") && set.ends_with("; HttpOnly"), "{set}");
        });
    }

    #[test]
    fn json_is_unchanged_except_for_its_secrets() {
        check(|redactor| {
            let plain = r#"{"a":1.50,"a":9007199254740993,"b":["x",null,{"c":"\u00e9"}]}"#;
            assert_eq!(body_of(redactor, &HeaderMap::new(), plain.as_bytes()), plain);
            let body = r#"{"card":{"number":"4111222233334444","holder":"ada"},"Email":["a@b.c"],"password":12345,"id":"k-17"}"#;
            let redacted = body_of(redactor, &HeaderMap::new(), body.as_bytes());
            for secret in ["4111222233334444", "a@b.c", "12345", "k-17"] {
                assert!(!redacted.contains(secret), "{secret}: {redacted}");
            }
            assert!(redacted.contains(r#""holder":"ada""#), "{redacted}");
            assert!(serde_json::from_str::<Value>(&redacted).is_ok(), "{redacted}");
        });
    }

    #[test]
    fn an_unparsable_body_is_replaced_as_a_whole() {
        check(|redactor| {
            let deep = "[".repeat(90) + "\"4111222233334444\"" + &"]".repeat(90);
            for body in ["number: 4111222233334444", deep.as_str(), "<a>4111222233334444</a>"] {
                let redacted = body_of(redactor, &HeaderMap::new(), body.as_bytes());
                assert!(!redacted.contains("4111222233334444"), "{redacted}");
            }
            assert_eq!(body_of(redactor, &HeaderMap::new(), &[0xff, 0]).len(), 64);
            let mut form = HeaderMap::new();
            let media = "application/x-www-form-urlencoded".parse().expect("a value");
            form.insert(header::CONTENT_TYPE, media);
            let redacted = body_of(redactor, &form, b"email=ada.lovelace%40b.c&amount=5");
            assert!(
                !redacted.contains("lovelace") && redacted.ends_with("&amount=5"),
                "{redacted}"
            );
        });
    }
}
