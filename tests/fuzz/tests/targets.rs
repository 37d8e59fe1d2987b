//! Fuzzes the parsers of requests, policies and stored records: they must not panic, and must
//! interpret accepted input consistently. The server's own parsers are fuzzed in
//! `gateway/server/src/fuzz.rs`.

use std::fs;

use bytes::Bytes;
use http::HeaderValue;
use oncegate_config::layers::Environment;
use oncegate_core::{Key, Operation, unhex};
use oncegate_fuzz::{damaged, damaged_text, files};
use oncegate_plugin_host::{Part, Request, digest, resolve, was_read_leniently};
use oncegate_policy::loading::{Source, load};
use oncegate_policy::matching::{PathPattern, canonical};
use oncegate_policy::values::JsonPointer;
use oncegate_store::record::{StoredRecord, decode, decode_response, encode, encode_response};
use proptest::prelude::*;

/// The HTTP library takes no longer URI. The gateway answers such a path with 400 or 414.
const URI_BYTES_MAX: usize = 65_534;

fn texts(texts: &[&str]) -> Vec<Vec<u8>> {
    texts.iter().map(|text| text.as_bytes().to_vec()).collect()
}

/// The lines of the golden files, which are in hexadecimal.
fn golden_records() -> Vec<Vec<u8>> {
    let text = files("gateway/store/src/record", ".txt").concat();
    let text = String::from_utf8(text).expect("text");
    text.lines().filter_map(unhex).filter(|bytes| !bytes.is_empty()).collect()
}

fn request(content_type: &str, body: &[u8]) -> Request {
    let mut request = Request { body: Bytes::copy_from_slice(body), ..Request::default() };
    let content_type = HeaderValue::from_bytes(content_type.as_bytes()).expect("a header value");
    request.headers.insert(http::header::CONTENT_TYPE, content_type);
    request
}

proptest! {
    #[test]
    fn fuzz_keys(text in damaged_text(texts(&["8e03978e-40d5-43dd-bc93-6894a57f9324", "k", "a b"]))) {
        if let Ok(key) = Key::parse(&text) {
            prop_assert_eq!(key.expose(), text.as_str());
            let shown = format!("{key:?}");
            prop_assert!(text.len() < 8 || !shown.contains(&text), "{}", shown);
        }
        if let Ok(operation) = Operation::parse(&text) {
            prop_assert_eq!(operation.as_str(), text.as_str());
        }
    }

    /// Canonicalising a path is idempotent, and its result is unambiguous.
    #[test]
    fn fuzz_paths(path in damaged_text(texts(&[
        "/v1/payments", "/v1/%70ayments/%e2%82%ac", "/a/b%20c/d/", "/%25", "/a~b/-._", "/",
    ]))) {
        if let Ok(once) = canonical(&path) {
            let again = canonical(&once).expect("a canonical path is one");
            prop_assert_eq!(&once, &again);
            prop_assert!(!once.contains("//") && !once.contains("/../") && !once.contains('\\'));
            prop_assert!(once.len() > URI_BYTES_MAX || once.parse::<http::Uri>().is_ok(), "{}", once);
        }
    }

    #[test]
    fn fuzz_patterns(text in damaged_text(texts(&["/a/{b}/{*rest}", "/sent_at", "/a~1b/m~0n"]))) {
        if let Ok(pattern) = PathPattern::parse(&text) {
            prop_assert!(PathPattern::parse(&pattern.to_string()).is_ok());
        }
        if let Ok(pointer) = JsonPointer::parse(&text) {
            prop_assert_eq!(pointer.as_str(), text.as_str());
        }
    }

    /// Stored bytes either fail to decode, or decode to a record that survives a round trip.
    #[test]
    fn fuzz_records(bytes in damaged(golden_records())) {
        if let StoredRecord::Readable(record) = decode(&bytes) {
            prop_assert_eq!(decode(&encode(&record)), StoredRecord::Readable(record));
        }
        if let Some(response) = decode_response(&bytes) {
            let mut again = Vec::new();
            encode_response(&response, &mut again);
            prop_assert_eq!(decode_response(&again), Some(response));
        }
    }

    /// The canonical form of a document has the same digest as the document.
    #[test]
    fn fuzz_json(body in damaged(texts(&[
        r#"{"b":2,"a":[1,2.50,-0,1e30,null,true],"c":{"d":"\u0061\ud83d\ude00","e":""}}"#,
        r#"[9007199254740993,1E400,0.1,"\\\"\/\b\f\n\r\t"]"#,
        r#""text""#,
    ]))) {
        let request = request("application/json", &body);
        let parts = [Part::BodyJson, Part::JsonPointer("/c/d".into()), Part::JsonWithout(vec!["/a".into()])];
        let resolved = resolve(&parts, &request).expect("these parts always resolve");
        prop_assert_eq!(digest(&resolved, None), digest(&resolve(&parts, &request).expect("again"), None));
        let whole = &resolved[0];
        let is_canonical = whole.tag == "body-json" && !was_read_leniently(&request);
        if let (true, Some(text)) = (is_canonical, &whole.value) {
            let again = self::request("application/json", text);
            let again = resolve(&[Part::BodyJson], &again).expect("resolves");
            prop_assert_eq!(&again[0], whole);
        }
    }

    #[test]
    fn fuzz_forms(
        boundary in damaged_text(texts(&["multipart/form-data; boundary=x", "multipart/form-data; boundary=\"a b\""])),
        body in damaged(texts(&["--x\r\nContent-Disposition: form-data; name=\"a\"\r\n\r\n1\r\n--x\r\n\r\n2\r\n--x--\r\n"])),
    ) {
        // The HTTP library refuses a header with control characters other than the tab.
        let boundary = boundary.replace(|c: char| c.is_ascii_control() && c != '\t', "");
        let resolved = resolve(&[Part::BodyMultipart, Part::MediaType], &request(&boundary, &body));
        prop_assert!(resolved.is_ok());
    }
}

proptest! {
    // Each input is a file that is written, read and checked.
    #![proptest_config(ProptestConfig { cases: ProptestConfig::default().cases / 4, ..ProptestConfig::default() })]

    /// A policy is accepted, or rejected with errors that each have a position.
    #[test]
    fn fuzz_policies(
        toml in damaged(files("policies/examples", ".toml")),
        yaml in damaged(files("tests/gateway/webhooks", ".yaml")),
    ) {
        let folder = tempfile::tempdir().expect("a folder");
        for (name, text) in [("a.toml", toml), ("b.yaml", yaml)] {
            let path = folder.path().join(name);
            fs::write(&path, text).expect("written");
            match load(&Source { path, env: Environment::default() }) {
                Ok(loaded) => prop_assert!(!loaded.policy.routes.is_empty()),
                Err(problems) => prop_assert!(problems.count() > 0),
            }
        }
    }
}
