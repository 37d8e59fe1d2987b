//! Identities and fingerprints as literal digests. If one changes, retries across an upgrade
//! execute again.

use std::sync::Arc;

use http::HeaderName;
use oncegate_config::layers::Environment;
use oncegate_core::{Fingerprint, Key, hex};
use oncegate_plugin_host::{self as plugin_host, KeySource, Part, Tracking};
use oncegate_policy::loading::{LoadedConfig, Quick};
use oncegate_policy::routes::{BodyComparison, FingerprintRule, KeyRule, ScopeSource};
use oncegate_policy::values::JsonPointer;

use super::*;
use crate::base::fingerprint::{LargeValues, fingerprint_of};

const UPSTREAM: &str = "http://127.0.0.1:9001";
const BODY: &str = r#"{"amount": 5.0, "to": "ü", "sent_at": 1}"#;

/// The policy of a gateway without a policy file. Its scope is the `Authorization` header.
fn policy() -> LoadedConfig {
    let quick = Quick { upstream: UPSTREAM.to_owned(), ..Quick::default() };
    oncegate_policy::loading::quick(&quick, &Environment::default()).expect("a policy")
}

fn request(headers: &[(&str, &str)], body: &[u8]) -> plugin_host::Request {
    let mut request = plugin_host::Request {
        method: "POST".into(),
        route: "any".into(),
        path: "/v1/payments".into(),
        query: Some("a=1".into()),
        principal: Some("alice".into()),
        body: bytes::Bytes::copy_from_slice(body),
        ..plugin_host::Request::default()
    };
    request.headers.insert("content-type", "application/json".parse().expect("a value"));
    for (name, value) in headers {
        let name: HeaderName = name.parse().expect("a name");
        request.headers.append(name, value.parse().expect("a value"));
    }
    request
}

fn tracking(key: KeySource) -> Tracking {
    Tracking {
        key,
        fingerprint: Vec::new(),
        scope: Vec::new(),
        retention: None,
        attributes: Vec::new(),
        other: None,
    }
}

fn sent(key: &str) -> Tracking {
    tracking(KeySource::Client(Key::parse(key).expect("a key")))
}

fn derive_with(
    format: KeyFormat,
    scope: &ScopeSource,
    body: &BodyComparison,
    tracking: &Tracking,
    view: plugin_host::Request,
) -> (Derivation, Fingerprint) {
    let policy = policy().policy;
    let route = &policy.routes[0];
    let rule = KeyRule { scope, ..route.key_rule().expect("a guarded route") };
    let guard = route.guard.as_ref().expect("a guarded route");
    let settings = DerivationSettings { namespace: "oncegate", policy: &policy, secret: None };
    let output = PluginOutput::new(0, tracking.clone(), Arc::new(view));
    let comparison = &FingerprintRule {
        body: body.clone(),
        headers: vec!["x-version".to_owned()],
        accounts: false,
    };
    let parts = compared_parts(comparison, &output, guard.max_body, format).expect("parts");
    let derivation = derivation_of(settings, rule, &output, format).expect("a derivation");
    (derivation, fingerprint_of(&parts, None, LargeValues::Shortened))
}

#[test]
fn identities_of_ordinary_requests_never_change() {
    let authorization = ScopeSource::Header("authorization".into());
    let principal = ScopeSource::Principal { auth: "customers".into(), of: "sub of i".into() };
    let key = sent("8e03978e-40d5-43dd-bc93-6894a57f9324");
    let derived = tracking(KeySource::Derived(vec![Part::Method, Part::BodyJson]));
    let narrowed = Tracking { scope: vec![Part::Header("x-tenant".into())], ..key.clone() };
    let cases: [(&ScopeSource, &str, &str, &Tracking, &str); 12] = [
        (
            &authorization,
            "authorization",
            "Bearer eyJhbGciOiJub25lIn0.e30.",
            &key,
            "5453b84f9d8544b77de60324a37a075b573eff65dd2ee2b2b07612125becd359",
        ),
        (
            &authorization,
            "authorization",
            "Basic dXNlcjpwYXNzd29yZA==",
            &key,
            "baf42b7fd6db122da3fca77a3bed5e9f68cc03c61e58dbd40803853f844056b2",
        ),
        (
            &authorization,
            "authorization",
            "Token token=\"abc\", id=\"7\"",
            &key,
            "bcfb5c0dd371cd468113b752ee6116fdc355d564343c5e3f8f33bd6df6082e97",
        ),
        (
            &authorization,
            "authorization",
            "DPoP eyJhbGciOiJub25lIn0.e30.",
            &key,
            "4b8ee2ab203f4914c28d41ebb56f7972e5f47991f740bda9d8b181a1e927fbce",
        ),
        (
            &authorization,
            "authorization",
            "OAuth 00Dx0000000BV7z!AR8AQP0",
            &key,
            "11c73845bd314c772a834570718493250f5194dcd8778cb470e4878a7cca3ff8",
        ),
        (
            &authorization,
            "authorization",
            "sk_live_5f2c",
            &key,
            "23ec1b8e5503fd75f7b19e144b48df0da55c1cfb8ee94538f78084f50a1c174c",
        ),
        (
            &authorization,
            "authorization",
            "Bearer abc",
            &derived,
            "f89a1d0698b642d5f1294a4711572e2a217d14b96164ebc3c8a57002c91dbc6c",
        ),
        (
            &authorization,
            "authorization",
            "Bearer abc",
            &sent("derived:7"),
            "8a534c695d926b164a8081d2acd84b63bacda5e3546bf06c4a1dad6c7a505ee2",
        ),
        (
            &ScopeSource::Header("x-api-key".into()),
            "x-api-key",
            "k",
            &key,
            "195a2bfd87a7fb219dafb9e31b55ae0ba027d1c20ecccc60007f49c51c6f7b31",
        ),
        (
            &ScopeSource::Shared,
            "x-tenant",
            "t",
            &narrowed,
            "1448ef3c39f746d2b05338dfd021d08af048786deb8b7b77bafa5abf3056d59f",
        ),
        (
            &ScopeSource::Shared,
            "x-tenant",
            "t",
            &derived,
            "1f20965875214c826c7db86756ed4ae5632c18994fc435794eac290fb1111f81",
        ),
        (
            &principal,
            "x-tenant",
            "t",
            &key,
            "43d9e78b461ceb34af6d57492e9a7acda179d2d6ff8aab3ba647be41e150169e",
        ),
    ];
    for (scope, name, value, tracking, identity) in cases {
        let view = request(&[(name, value)], BODY.as_bytes());
        let (found, _) =
            derive_with(KeyFormat::Current, scope, &BodyComparison::Raw, tracking, view);
        assert_eq!(hex(&found.identity.0), identity, "{scope:?} {value}");
    }
}

#[test]
fn fingerprints_of_ordinary_requests_never_change() {
    let json = |ignore: &[&str]| BodyComparison::Json {
        ignore: ignore.iter().map(|text| JsonPointer::parse(text).expect("a pointer")).collect(),
    };
    let form = "--b\r\nContent-Disposition: form-data; name=\"a\"\r\n\r\n1\r\n--b--\r\n";
    let cases = [
        (
            BodyComparison::Raw,
            BODY,
            "781597b84544b0b7c02030bc0ed073158388cd98f21f263a0d9e9adf6b154814",
        ),
        (
            BodyComparison::Raw,
            "",
            "ef29358cc890e720e24a88b002ab9c91d89bc7b769311a861d7e731cbb08209f",
        ),
        (json(&[]), BODY, "7a7acb9bb13be9dc81487b7d0c6a7e0a128275fe500e176150bc9ef714623763"),
        (
            json(&["/sent_at"]),
            BODY,
            "dc87e9b07454fd219ade5e05b9e27b584715f325b5dd33bae8ed021058dcd4f9",
        ),
        (json(&[]), "not json", "0adddd5798841f2b83b430981004dee3016da7a6d15442e6d50f11f58325ad4e"),
        (
            BodyComparison::Multipart,
            form,
            "ab73d94118280b04d4e64707b429bd2d32afc9f02947ecf2cdc4bdeba7b82985",
        ),
    ];
    for (mode, body, fingerprint) in cases {
        let view = request(&[("x-version", "2")], body.as_bytes());
        let (_, found) =
            derive_with(KeyFormat::Current, &ScopeSource::Shared, &mode, &sent("k"), view);
        assert_eq!(found.version, 1);
        assert_eq!(hex(&found.digest), fingerprint, "{body}");
    }
}

/// The expected digests come from `oncegate explain` of 0.1.0.
#[test]
fn identity_and_fingerprint_of_0_1_are_reproduced() {
    const SIGNED: &str = "AWS4-HMAC-SHA256 Credential=AKIDEXAMPLE/20150830/us-east-1/iam/aws4_request, SignedHeaders=host;x-amz-date, Signature=5d67";
    let body = "1f8b0800803bb16a02ffab564acccd2fcd2b51b232343235d0514a2e2d2a4acd4bae54b252720d0d52aa050031519cdf20000000";
    let body = oncegate_core::unhex(body).expect("hexadecimal");
    let headers = [("authorization", SIGNED), ("x-version", "2"), ("content-encoding", "gzip")];
    let scope = ScopeSource::Header("authorization".into());
    let json = BodyComparison::Json { ignore: Vec::new() };
    let key = sent("8e03978e-40d5-43dd-bc93-6894a57f9324");
    let by = |format| derive_with(format, &scope, &json, &key, request(&headers, &body));
    let (Derivation { identity, .. }, fingerprint) = by(KeyFormat::V0_1);
    assert_eq!(
        hex(&identity.0),
        "0f31cb9afca4b0715df6963308d7dfc316517ad30641480add0ed303022afea6"
    );
    assert_eq!(
        hex(&fingerprint.digest),
        "0fb094a0f88bfa7008dc1755d3b337f6db664544ecb6862ecfcda35cb5b050b9"
    );
    let (today, compared_today) = by(KeyFormat::Current);
    assert!(
        today.differs_with_whole_credential
            && today.identity != identity
            && compared_today != fingerprint
    );
}

#[test]
fn an_ordinary_request_has_one_identity() {
    let scope = ScopeSource::Header("authorization".into());
    let view = request(&[("authorization", "Bearer abc")], BODY.as_bytes());
    let (found, _) =
        derive_with(KeyFormat::Current, &scope, &BodyComparison::Raw, &sent("k"), view);
    assert!(!found.differs_with_whole_credential && !found.differs_with_cut_key_name);
}
