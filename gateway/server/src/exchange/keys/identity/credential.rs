//! Finds the part of a credential that is the same in every retry. That part becomes the *scope*, which says whose
//! idempotency key it is.
//!
//! A password or token is resent unchanged. Other schemes sign each request with a timestamp or
//! nonce, so the whole credential would give each retry a new scope. Only the name of the key or
//! user is stable there, and that name is no secret: see [`ScopeBasis`].

use http::{HeaderMap, HeaderName, HeaderValue};

use super::format::KeyFormat;

/// AWS sends this with temporary keys. It is valid as long as they are.
const SESSION_TOKEN: HeaderName = HeaderName::from_static("x-amz-security-token");

/// How a value of the scope header identifies the caller.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Credential {
    /// The value seems to be the same in every request.
    Constant,
    /// Used like `Constant`, but it contains a signature that may change with each request.
    MaybeSigned,
    /// The value changes with each request, but these named parts do not.
    Stable(Vec<(&'static str, Vec<u8>)>, ScopeBasis),
    /// The value changes with each request, and no part is known to be stable.
    Changing,
}

/// How well a scope proves the caller, from the strongest to the weakest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum ScopeBasis {
    /// It contains a secret or an authenticated caller, or it is shared by all callers.
    Secret,
    /// It is only a name. The gateway checks no signature, so anybody can send it.
    Name,
    /// It is only a name, and the end of the name is uncertain.
    UncertainName,
}

/// Parameters that change with each request in every scheme.
const CHANGING: [&str; 4] = ["nonce", "cnonce", "timestamp", "ts"];

/// Parameters that change with each request if a timestamp is signed too.
const SIGNATURES: [&str; 4] = ["signature", "sig", "mac", "hmac"];

/// Classifies one value of the route's scope header.
pub(super) fn read(
    name: &str,
    value: &HeaderValue,
    headers: &HeaderMap,
    format: KeyFormat,
) -> Credential {
    if format == KeyFormat::WholeCredential {
        return Credential::Constant;
    }
    let is_authorization = name.ends_with("authorization");
    if !is_authorization && !["dpop", "signature", "signature-input", "x-wsse"].contains(&name) {
        return Credential::Constant;
    }
    let Ok(text) = value.to_str() else { return Credential::Constant };
    match name {
        // HTTP Message Signatures (RFC 9421).
        "signature-input" => stable_parameters(text, &["keyid"], &[]),
        // The drafts before RFC 9421. In the RFC this header has only the signature.
        "signature" => stable_parameters(text, &["keyid"], &[]),
        "x-wsse" => stable_parameters(text, &["username"], &[]),
        // A DPoP proof is valid for one request.
        "dpop" => Credential::Changing,
        _ => authorization(text, headers, format),
    }
}

/// Returns `Changing`, which refuses the request, only if the credential clearly changes each time.
/// Any other unknown format is used whole.
fn authorization(text: &str, headers: &HeaderMap, format: KeyFormat) -> Credential {
    let (scheme, rest) = text.trim().split_once([' ', '\t']).unwrap_or((text, ""));
    let scheme = scheme.to_ascii_lowercase();
    match scheme.as_str() {
        // The usual schemes.
        "bearer" | "basic" | "dpop" => Credential::Constant,
        // Azure: signed once, and valid for many requests.
        "sharedaccesssignature" => Credential::Constant,
        "digest" if has(rest, "username*") => stable_parameters(rest, &["username*"], &["realm"]),
        "digest" => stable_parameters(rest, &["username"], &["realm"]),
        // OAuth 1 (RFC 5849). Some services accept OAuth 2 tokens under the same scheme.
        "oauth" if has(rest, "oauth_nonce") || has(rest, "oauth_timestamp") => oauth(rest, format),
        "hawk" | "mac" => stable_parameters(rest, &["id"], &[]),
        "signature" => stable_parameters(rest, &["keyid"], &[]),
        // AWS before version 4, Google's copy of it, and Azure Storage: `NAME:SIGNATURE`.
        "aws" | "goog1" | "sharedkey" | "sharedkeylite" => match rest.trim().rsplit_once(':') {
            Some((id, _)) if !id.is_empty() => {
                Credential::Stable(vec![("id", id.into())], ScopeBasis::Name)
            }
            _ => Credential::MaybeSigned,
        },
        // Each message belongs to one connection or one challenge.
        "ntlm" | "negotiate" | "mutual" | "hoba" | "privatetoken" => Credential::Changing,
        _ if scheme.starts_with("scram-") => Credential::Changing,
        // AWS Signature Version 4 and 4a, Google Cloud Storage, Azure, and schemes that copy them.
        _ if ["hmac-", "ecdsa-", "rsa-"].iter().any(|kind| scheme.contains(kind)) => {
            match has(rest, "credential") || has_any(rest, &SIGNATURES) {
                true => signed_by_key(rest, headers, format),
                false => Credential::MaybeSigned,
            }
        }
        _ => match (has_any(rest, &CHANGING), has_any(rest, &SIGNATURES)) {
            (true, true) => Credential::Changing,
            (true, false) | (false, true) => Credential::MaybeSigned,
            (false, false) => Credential::Constant,
        },
    }
}

/// With the method `PLAINTEXT` the signature is the secret itself, and the same in every request.
fn oauth(rest: &str, format: KeyFormat) -> Credential {
    let is_plain = |method: &str| method.eq_ignore_ascii_case("plaintext");
    let has_secret = matches!(format, KeyFormat::ReceiptId | KeyFormat::Current)
        && values(rest, "oauth_signature_method").any(is_plain)
        && values(rest, "oauth_signature").any(|secret| !secret.is_empty());
    if !has_secret {
        return stable_parameters(rest, &["oauth_consumer_key"], &["oauth_token"]);
    }
    match stable_parameters(rest, &["oauth_consumer_key", "oauth_signature"], &["oauth_token"]) {
        Credential::Stable(parts, _) => Credential::Stable(parts, ScopeBasis::Secret),
        other @ (Credential::Constant | Credential::MaybeSigned | Credential::Changing) => other,
    }
}

/// Extracts KEY from `Credential=KEY/DATE/REGION/SERVICE/…` or `Credential=KEY`.
fn signed_by_key(rest: &str, headers: &HeaderMap, format: KeyFormat) -> Credential {
    let mut credentials = values(rest, "credential");
    let (Some(value), None) = (credentials.next(), credentials.next()) else {
        return Credential::Changing;
    };
    let first_segment = value.split('/').next().unwrap_or_default();
    if first_segment.is_empty() {
        return Credential::Changing;
    }
    let (name, basis) = match name_before_date(rest).filter(|name| name.starts_with(first_segment))
    {
        _ if format == KeyFormat::CutKeyName => (first_segment, ScopeBasis::Name),
        Some(name) => (name, ScopeBasis::Name),
        None if value == first_segment => (value, ScopeBasis::Name),
        None => (value, ScopeBasis::UncertainName),
    };
    let token =
        headers.get_all(SESSION_TOKEN).iter().map(|token| ("session", token.as_bytes().into()));
    Credential::Stable([("credential", name.into())].into_iter().chain(token).collect(), basis)
}

/// The text between `Credential=` and the last segment that is a date. MinIO allows slashes in the
/// name of a key, and every separator except `,` and `=`.
fn name_before_date(rest: &str) -> Option<&str> {
    const PARAMETER: &str = "credential=";
    let start = rest.to_ascii_lowercase().find(PARAMETER)? + PARAMETER.len();
    let mut before = rest[start..].trim_start_matches('"').split([',', '=']).next()?;
    // Tencent writes the date with dashes.
    let is_date = |segment: &str| {
        let digits = segment.bytes().filter(|byte| *byte != b'-');
        digits.clone().count() == 8 && digits.clone().all(|byte| byte.is_ascii_digit())
    };
    loop {
        let (name, segment) = before.rsplit_once('/')?;
        if is_date(segment) {
            return Some(name);
        }
        before = name;
    }
}

/// Extracts the `needed` parameters, and the `optional` ones that are present. A missing or
/// repeated parameter gives `Changing`: a repeated one could be read in two ways.
fn stable_parameters(text: &str, needed: &[&'static str], optional: &[&'static str]) -> Credential {
    let mut parts = Vec::new();
    for name in needed.iter().chain(optional) {
        let values: Vec<&str> = values(text, name).collect();
        match values.as_slice() {
            [only] if !only.is_empty() => parts.push((*name, only.as_bytes().to_vec())),
            [] if optional.contains(name) => {}
            _ => return Credential::Changing,
        }
    }
    Credential::Stable(parts, ScopeBasis::Name)
}

fn has_any(text: &str, names: &[&str]) -> bool {
    names.iter().any(|name| has(text, name))
}

fn has(text: &str, name: &str) -> bool {
    values(text, name).next().is_some()
}

/// The values of a parameter, without quotes. Schemes separate parameters by `,`, `;`, `&` or a
/// space.
fn values<'a>(text: &'a str, name: &'a str) -> impl Iterator<Item = &'a str> {
    let mut is_quoted = false;
    let pieces = text.split(move |letter: char| {
        is_quoted ^= letter == '"';
        !is_quoted && matches!(letter, ',' | ';' | '&' | ' ' | '\t')
    });
    pieces.filter_map(move |piece| {
        let (found, value) = piece.split_once('=')?;
        found.eq_ignore_ascii_case(name).then(|| value.trim_matches('"'))
    })
}

#[cfg(test)]
mod tests {
    use oncegate_fuzz::damaged;
    use proptest::prelude::*;

    use super::*;

    fn read_as(name: &str, text: &str) -> Credential {
        let value = HeaderValue::from_str(text).expect("a value");
        read(name, &value, &HeaderMap::new(), KeyFormat::Current)
    }

    /// `expected` are the stable parts, as `name=value`.
    fn check(name: &str, text: &str, expected: &[&str]) {
        let Credential::Stable(parts, _) = read_as(name, text) else {
            panic!("{text}: nothing stays")
        };
        let parts: Vec<String> = parts
            .into_iter()
            .map(|(name, value)| format!("{name}={}", String::from_utf8(value).expect("text")))
            .collect();
        assert_eq!(parts, expected, "{text}");
    }

    #[test]
    fn the_key_name_is_the_stable_part_of_a_signed_credential() {
        let authorization = |text, expected: &[&str]| check("authorization", text, expected);
        authorization(
            "AWS4-HMAC-SHA256 Credential=AKIDEXAMPLE/20150830/us-east-1/iam/aws4_request, SignedHeaders=host;x-amz-date, Signature=5d67",
            &["credential=AKIDEXAMPLE"],
        );
        authorization(
            "AWS4-ECDSA-P256-SHA256 Credential=AKIDEXAMPLE/20150830/iam/aws4_request,SignedHeaders=host,Signature=3045",
            &["credential=AKIDEXAMPLE"],
        );
        authorization(
            "GOOG4-HMAC-SHA256 Credential=GOOGEXAMPLE/20190301/us/storage/goog4_request,SignedHeaders=host,Signature=56",
            &["credential=GOOGEXAMPLE"],
        );
        authorization(
            "HMAC-SHA256 Credential=id-1&SignedHeaders=x-ms-date;host&Signature=ab=",
            &["credential=id-1"],
        );
        authorization("AWS AKIDEXAMPLE:frJIUN8DYpKDtOLCwo//yllqDzg=", &["id=AKIDEXAMPLE"]);
        authorization(
            "SharedKey myaccount:ctzMq410TV3wS7upTBcunJTDLEJwMAZuFPfr0mrrA08=",
            &["id=myaccount"],
        );
        authorization(
            r#"OAuth realm="Photos", oauth_consumer_key="dpf43f3p2l4k3l03", oauth_token="nnch734d00sl2jdk", oauth_timestamp="137131202", oauth_nonce="chapoH", oauth_signature="MdpQcU8iPSUjWoN%2FUDMsK2sui9I%3D""#,
            &["oauth_consumer_key=dpf43f3p2l4k3l03", "oauth_token=nnch734d00sl2jdk"],
        );
        authorization(
            r#"Digest username="Mufasa, the king", realm="http-auth@example.org", uri="/a?username=x", nonce="7ypf", nc=00000001, cnonce="f2/w", response="8ca5""#,
            &["username=Mufasa, the king", "realm=http-auth@example.org"],
        );
        authorization(
            r#"Hawk id="dh37fgj492je", ts="1353832234", nonce="j4h3g2", mac="6R4r""#,
            &["id=dh37fgj492je"],
        );
        authorization(
            r#"Signature keyId="rsa-key-1",algorithm="hs2019",headers="(request-target)",signature="Hx=""#,
            &["keyid=rsa-key-1"],
        );
        check(
            "signature-input",
            r#"sig1=("@method" "@authority");created=1618884473;keyid="test-key";nonce="b3k2pp5k7z-50gnwp.yemd""#,
            &["keyid=test-key"],
        );
        check(
            "x-wsse",
            r#"UsernameToken Username="bob", PasswordDigest="qu=", Nonce="d3=", Created="2003""#,
            &["username=bob"],
        );
    }

    #[test]
    fn the_token_of_temporary_keys_counts_too() {
        let value =
            "AWS4-HMAC-SHA256 Credential=ASIAEXAMPLE/20150830/a/b/aws4_request, Signature=5d";
        let value = HeaderValue::from_static(value);
        let mut all = HeaderMap::new();
        all.insert(SESSION_TOKEN, HeaderValue::from_static("secret"));
        let session = ("session", b"secret".to_vec());
        let parts = vec![("credential", b"ASIAEXAMPLE".to_vec()), session];
        assert_eq!(
            read("authorization", &value, &all, KeyFormat::Current),
            Credential::Stable(parts, ScopeBasis::Name)
        );
    }

    #[test]
    fn the_name_of_a_key_ends_at_the_date() {
        for (credential, name, basis) in [
            ("team/one/20261226/eu/s3/aws4_request", "team/one", ScopeBasis::Name),
            ("team/20260101/x/20261226/s3/aws4_request", "team/20260101/x", ScopeBasis::Name),
            ("r&d;lab one/20261226/eu/s3/aws4_request", "r&d;lab one", ScopeBasis::Name),
            ("AKID/2026-12-26/cvm/tc3_request", "AKID", ScopeBasis::Name),
            ("id-1", "id-1", ScopeBasis::Name),
            ("ab/cd", "ab/cd", ScopeBasis::UncertainName),
        ] {
            let text = format!(
                "AWS4-HMAC-SHA256 Credential={credential}, SignedHeaders=host, Signature=5d"
            );
            let expected = Credential::Stable(vec![("credential", name.into())], basis);
            assert_eq!(read_as("authorization", &text), expected);
        }
    }

    #[test]
    fn a_plaintext_secret_is_part_of_the_scope() {
        let text = r#"OAuth oauth_consumer_key="app", oauth_signature_method="PLAINTEXT", oauth_nonce="1", oauth_signature="s%26""#;
        check("authorization", text, &["oauth_consumer_key=app", "oauth_signature=s%26"]);
    }

    #[test]
    fn a_credential_that_may_change_counts_whole() {
        for text in [
            "SharedKey abc",
            "HMAC-SHA256 key1:c2ln",
            r#"Token token="abc", nonce="def""#,
            "Acme key=7, signature=9",
        ] {
            assert_eq!(read_as("authorization", text), Credential::MaybeSigned, "{text}");
        }
    }

    #[test]
    fn a_token_or_password_counts_whole() {
        for text in [
            "Bearer eyJhbGciOiJub25lIn0.e30.",
            "bearer nonce=1",
            "Basic dXNlcjpwYXNzd29yZA==",
            "DPoP eyJhbGciOiJub25lIn0.e30.",
            "OAuth 00Dx0000000BV7z!AR8AQP0",
            r#"OAuth oauth_consumer_key="k", oauth_signature_method="PLAINTEXT", oauth_signature="s&t""#,
            "Token token=\"abc\", id=\"7\"",
            "SharedAccessSignature sr=a&sig=b&se=1&skn=c",
            "sk_live_5f2c",
            "",
        ] {
            assert_eq!(read_as("authorization", text), Credential::Constant, "{text}");
        }
        assert_eq!(read_as("x-api-key", "Hawk id=\"1\""), Credential::Constant);
    }

    #[test]
    fn a_credential_without_a_stable_part_is_changing() {
        for text in [
            "NTLM TlRMTVNTUAADAAAA",
            "Negotiate YIIB",
            "SCRAM-SHA-256 sid=AAAABBBB,data=biws",
            "HMAC-SHA256 SignedHeaders=x-ms-date;host&Signature=ab",
            "Acme key=7, nonce=8, signature=9",
            "Acme key=7;timestamp=8;signature=9",
            "AWS4-HMAC-SHA256 Credential=A/1, Credential=B/1, Signature=5d",
            "Hawk ts=\"1353832234\"",
            "AWS4-HMAC-SHA256 Credential=/20150830/a/b/aws4_request, Signature=5d",
        ] {
            assert_eq!(read_as("authorization", text), Credential::Changing, "{text}");
        }
        assert_eq!(read_as("dpop", "eyJ0eXAiOiJkcG9wK2p3dCJ9.e30.x"), Credential::Changing);
        assert_eq!(
            read_as("signature", "sig1=:wqcAqbmYJ2ji2glfAMaRy4gruYYnx2nEFN2HN6jrnDnQ:"),
            Credential::Changing
        );
    }

    proptest! {
        /// Every extracted part occurs in the credential, and there is at least one.
        #[test]
        fn fuzz_credentials(line in damaged(vec![
            b"AWS4-HMAC-SHA256 Credential=A/1/b/c/aws4_request, SignedHeaders=host, Signature=0".into(),
            br#"Digest username="a", realm="b", nonce="c", uri="/", response="d""#.into(),
            br#"OAuth oauth_consumer_key="a", oauth_nonce="b", oauth_signature="c%3D""#.into(),
            b"SharedKey a:b".into(),
        ])) {
            let Ok(value) = HeaderValue::from_bytes(&line) else { return Ok(()) };
            if let Credential::Stable(parts, _) = read("authorization", &value, &HeaderMap::new(), KeyFormat::Current) {
                prop_assert!(!parts.is_empty());
                for (_, part) in parts {
                    prop_assert!(line.windows(part.len().max(1)).any(|there| there == part));
                }
            }
        }
    }
}
