//! Authenticates callers by API keys. A file lists the SHA-256 of each key, and the name of its owner. Removing
//! a line revokes its key at the next reload.

use std::collections::HashMap;

use http::HeaderMap;
use oncegate_config::bounded::{self, DATA_BYTES_MAX};
use oncegate_core::unhex;
use oncegate_policy::definitions;
use sha2::{Digest, Sha256};

use super::request::only_value;
use crate::base::blocking_pool::read_file;
use crate::base::problem::Problem;

pub(super) struct ApiKeys {
    header: String,
    /// The principal for each digest. A timing attack on the lookup would need a key whose digest is
    /// close to a known one, which nobody can compute.
    names: HashMap<[u8; 32], String>,
}

impl ApiKeys {
    pub(super) async fn load(rule: &definitions::ApiKeys) -> Result<Self, String> {
        let file = rule.file.display();
        let text = read_file(&rule.file, DATA_BYTES_MAX).await.and_then(bounded::text);
        let text = text.map_err(|error| format!("{file} cannot be read: {error}"))?;
        let names = parse(&text).map_err(|rule| format!("{file}, {rule}"))?;
        Ok(Self { header: rule.header.clone(), names })
    }

    pub(super) fn principal(&self, headers: &HeaderMap) -> Result<String, Problem> {
        let refused = |why| Problem::Unauthenticated { why, challenges: Vec::new() };
        let key = only_value(headers, &self.header).ok_or(refused("An API key is required."))?;
        let digest: [u8; 32] = Sha256::digest(key.as_bytes()).into();
        self.names.get(&digest).cloned().ok_or(refused("The API key is not known."))
    }
}

/// Each line is `DIGEST NAME`. Empty lines and lines that begin with `#` are skipped.
fn parse(text: &str) -> Result<HashMap<[u8; 32], String>, String> {
    let mut names = HashMap::new();
    for (number, line) in text.lines().enumerate() {
        let line = line.trim();
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        let rule = |rule: &str| format!("line {}: {rule}", number + 1);
        let (digest, name) = line.split_once(char::is_whitespace).unwrap_or((line, ""));
        let digest: Option<[u8; 32]> = unhex(digest).and_then(|bytes| bytes.try_into().ok());
        // The error does not quote the line, which may hold a key in clear text.
        let digest = digest.ok_or_else(|| rule("must begin with the SHA-256 of a key"))?;
        if name.trim().is_empty() {
            return Err(rule("must say whose key it is"));
        }
        if names.insert(digest, name.trim().to_owned()).is_some() {
            return Err(rule("repeats a key"));
        }
    }
    Ok(names)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_of_keys_is_read_line_by_line() {
        let digest = "ab".repeat(32);
        let names = parse(&format!("# partners\n\n{digest}  acme ltd\n")).expect("sound");
        assert_eq!(names[&[0xab; 32]], "acme ltd");
        for (text, expected) in [
            ("hunter2 acme".to_owned(), "line 1: must begin with the SHA-256 of a key"),
            (digest.clone(), "line 1: must say whose key it is"),
            (format!("{digest} a\n{digest} b"), "line 2: repeats a key"),
        ] {
            assert_eq!(parse(&text).expect_err("refused"), expected);
        }
    }
}
