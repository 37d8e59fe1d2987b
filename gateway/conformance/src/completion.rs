//! Validates the user's `Description` of the server under test, fills in its defaults, and replaces `${NAME}` in
//! its headers with environment variables.

use std::env;

use anyhow::{Context as _, Result, anyhow, ensure};

use crate::cases;
use crate::description::{Description, Headers, url_without_marks};
use crate::http1::Server;

impl Description {
    /// Checks every field and fills in the environment.
    pub fn complete(mut self) -> Result<Self> {
        ensure!(!self.target.is_empty(), "target: say which server to test, with --target URL");
        let (_, path) = Server::parse(&self.target).map_err(|why| anyhow!("target: {why}"))?;
        if self.create.path.is_empty() {
            self.create.path = path;
        }
        let is_json = self.create.body.starts_with(['{', '[']);
        let has_type = |headers: &Headers| {
            headers.keys().any(|name| name.eq_ignore_ascii_case("content-type"))
        };
        if is_json && !has_type(&self.create.headers) {
            let json = "application/json".to_owned();
            self.create.headers.insert("Content-Type".to_owned(), json);
        }
        self.check_requests()?;
        for (field, headers) in self.all_headers() {
            complete(headers).with_context(|| format!("{field}.headers"))?;
        }
        for name in self.does_not_apply.keys() {
            let known = cases::all().any(|case| case.id == name || case.group.name() == name);
            ensure!(known, "does_not_apply.{name}: there is no such case or group");
        }
        Ok(self)
    }

    fn check_requests(&self) -> Result<()> {
        check_token("create.method", &self.create.method)?;
        check_token("key.header", &self.key.header)?;
        check_path("create.path", &self.create.path)?;
        for (field, change) in
            [("slow", &self.slow), ("fails", &self.fails), ("elsewhere", &self.elsewhere)]
        {
            if let Some(path) = change.as_ref().and_then(|change| change.path.as_ref()) {
                check_path(&format!("{field}.path"), path)?;
            }
        }
        let Some(count) = &self.count else { return Ok(()) };
        if count.path.starts_with('/') {
            check_path("count.path", &count.path)?;
        } else {
            Server::parse(&url_without_marks(&count.path))
                .map_err(|why| anyhow!("count.path: a path such as /payments, or a URL: {why}"))?;
        }
        let at = &count.at;
        ensure!(at.is_empty() || at.starts_with('/'), "count.at: {at:?} must begin with a slash");
        Ok(())
    }

    fn all_headers(&mut self) -> Vec<(&'static str, &mut Headers)> {
        let mut by_section =
            vec![("create", &mut self.create.headers), ("client", &mut self.client.headers)];
        by_section.extend(
            self.other_client.as_mut().map(|section| ("other_client", &mut section.headers)),
        );
        by_section.extend(self.slow.as_mut().map(|section| ("slow", &mut section.headers)));
        by_section.extend(self.fails.as_mut().map(|section| ("fails", &mut section.headers)));
        by_section
            .extend(self.elsewhere.as_mut().map(|section| ("elsewhere", &mut section.headers)));
        by_section
    }
}

fn check_token(field: &str, text: &str) -> Result<()> {
    let is_token = http::HeaderName::from_bytes(text.as_bytes()).is_ok();
    ensure!(is_token, "{field}: {text:?} must be one word of letters, digits and hyphens");
    Ok(())
}

pub(crate) fn check_path(field: &str, path: &str) -> Result<()> {
    let is_path = path.starts_with('/') && path.bytes().all(|byte| byte.is_ascii_graphic());
    ensure!(is_path, "{field}: {path:?} must begin with a slash and have no spaces");
    Ok(())
}

/// Validates headers, and replaces each `${NAME}` in their values with that environment variable.
fn complete(headers: &mut Headers) -> Result<()> {
    for (name, value) in headers {
        ensure!(
            http::HeaderName::from_bytes(name.as_bytes()).is_ok(),
            "{name:?} is no header name"
        );
        *value = from_environment(value).with_context(|| name.clone())?;
        let is_line = http::HeaderValue::from_str(value).is_ok();
        ensure!(is_line, "{name}: the value has characters that no header may have");
    }
    Ok(())
}

fn from_environment(text: &str) -> Result<String> {
    let Some((before, rest)) = text.split_once("${") else { return Ok(text.to_owned()) };
    let (name, after) = rest.split_once('}').context("a `${` needs its `}`")?;
    let value = env::var(name).map_err(|_| anyhow!("${{{name}}} is not set in the environment"))?;
    Ok(format!("{before}{value}{}", from_environment(after)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refused(text: &str) -> String {
        let read = toml::from_str::<Description>(text).map_err(|error| anyhow!("{error}"));
        format!("{:#}", read.and_then(Description::complete).expect_err(text))
    }

    #[test]
    fn a_wrong_description_is_refused_with_field_and_rule() {
        for (text, parts) in [
            ("", ["target", "--target"]),
            ("target = 'api'", ["target", "http://"]),
            ("target = 'http://a'\ncreate.path = 'b'", ["create.path", "slash"]),
            ("target = 'http://a'\ncreate.methid = 'b'", ["methid", "method"]),
            ("target = 'http://a'\nkey.header = 'a b'", ["key.header", "one word"]),
            ("target = 'http://a'\nkey.retention = 'soon'", ["retention", "number"]),
            ("target = 'http://a'\ncount.path = 'b'", ["count.path", "URL"]),
            ("target = 'http://a'\ncount = { path = '/b', at = 'c' }", ["count.at", "slash"]),
            (
                "target = 'http://a'\nclient.headers = { a = \"b\\r\\nc: d\" }",
                ["client.headers", "characters"],
            ),
            (
                "target = 'http://a'\nclient.headers = { a = '${NO_SUCH}' }",
                ["client.headers", "NO_SUCH"],
            ),
            ("target = 'http://a'\ndoes_not_apply = { b = 'c' }", ["does_not_apply.b", "no such"]),
        ] {
            let told = refused(text);
            assert!(parts.iter().all(|part| told.contains(part)), "{text}: {told}");
        }
    }

    #[test]
    fn the_path_of_the_target_is_the_one_that_creates() {
        let short = Description { target: "http://a/v1/payments".into(), ..Description::default() };
        assert_eq!(short.complete().expect("complete").create.path, "/v1/payments");
    }
}
