//! Fixed signatures that the senders' own libraries made or accepted. `make neighbours` asks them anew.

use std::time::UNIX_EPOCH;

use oncegate_config::secret::Secret;

use super::*;

const SECRET: &str = "whsec_dGhlIGN1cnJlbnQgdGVzdCBzZWNyZXQ=";
const OTHER: &str = "whsec_b3RoZXI=";
const BODY: &str = "{\n  \"id\": \"evt_1\",\n  \"event_id\": \"evt_1\",\n  \"object\": \"event\",\n  \"note\": \"Grüße ✓\"\n}\n";
const SIGNED_AT: u64 = 1_700_000_000;
const TOLERANCE: u64 = 300;

const STANDARD_LINES: &str = "webhook-id: evt_1\nwebhook-timestamp: 1700000000\n\
    webhook-signature: v1,6svcNns1d3n0uEoHzUjxMHv8ZzkaqGlG5pcnCFN/2oc=";
const STRIPE_LINE: &str = "stripe-signature: t=1700000000,\
    v1=ebbd11450bf2429636140aa4beffb01f79adff6df76dfa694d706fe8961351ec";

/// For each sender, the header lines of [`BODY`] signed with [`SECRET`].
fn vectors() -> Vec<(SignatureScheme, String)> {
    let vectors = [
        (SignatureScheme::Standard, STANDARD_LINES),
        (SignatureScheme::Standard, &STANDARD_LINES.replace("webhook-", "svix-")),
        (SignatureScheme::Stripe, STRIPE_LINE),
        (
            SignatureScheme::GitHub,
            "x-hub-signature-256: sha256=e4aefac6737509699301326460cff7c3a625cb9e61211f06b4dfc8cf7a407fe1",
        ),
        (
            SignatureScheme::Shopify,
            "x-shopify-hmac-sha256: 5K76xnN1CWmTATJkYM/3w6Yly55hIR8GtN/Iz3pAf+E=",
        ),
        (
            SignatureScheme::Shopify,
            "shopify-hmac-sha256: 5K76xnN1CWmTATJkYM/3w6Yly55hIR8GtN/Iz3pAf+E=",
        ),
        (
            SignatureScheme::Slack,
            "x-slack-request-timestamp: 1700000000\n\
             x-slack-signature: v0=0d4693eb7caaaafd0ecdc0f3a655a5ca7176daed307457263d086af3d9937bba",
        ),
        (
            SignatureScheme::Square { url: "https://hooks.example.com/hooks".into() },
            "x-square-hmacsha256-signature: TbfkTRGyIZSYWu1k3gxfdVf49EqP48bQKaqJXCa5sVs=",
        ),
    ];
    vectors.into_iter().map(|(scheme, lines)| (scheme, lines.to_owned())).collect()
}

fn load(scheme: &SignatureScheme, values: &[&str]) -> Result<Verifier, (usize, &'static str)> {
    let named = values.iter().enumerate();
    let named = named.map(|(index, value)| (index.to_string(), Secret::new((*value).to_owned())));
    let secrets = Secrets { named: named.collect(), ..Secrets::default() };
    let verify = Verify {
        scheme: scheme.clone(),
        secrets: (0..values.len()).map(|index| index.to_string()).collect(),
        tolerance: Duration::from_secs(TOLERANCE),
    };
    Verifier::load(&verify, &secrets)
}

fn check_with(
    scheme: &SignatureScheme,
    secrets: &[&str],
    lines: &str,
    body: &str,
    now: u64,
) -> Result<(), &'static str> {
    let header = |line: &str| {
        let (name, value) = line.split_once(": ").expect("a header line");
        (name.parse().expect("a name"), value.parse().expect("a value"))
    };
    let headers: HeaderMap = lines.lines().map(header).collect();
    let now = UNIX_EPOCH + Duration::from_secs(now);
    load(scheme, secrets).expect("usable secrets").check(&headers, body.as_bytes(), now)
}

fn check(scheme: &SignatureScheme, lines: &str) -> Result<(), &'static str> {
    check_with(scheme, &[SECRET], lines, BODY, SIGNED_AT)
}

#[test]
fn a_signature_counts_with_either_secret_and_for_its_body_alone() {
    for (scheme, lines) in vectors() {
        let check = |secrets: &[&str], body| check_with(&scheme, secrets, &lines, body, SIGNED_AT);
        for secrets in [&[SECRET][..], &[SECRET, OTHER], &[OTHER, SECRET]] {
            assert_eq!(check(secrets, BODY), Ok(()), "{lines}");
        }
        assert_eq!(check(&[OTHER], BODY), Err(MISMATCH), "{lines}");
        assert_eq!(check(&[SECRET], BODY.trim_end()), Err(MISMATCH), "{lines}");
    }
}

#[test]
fn each_header_of_a_signature_is_needed_exactly_once() {
    for (scheme, lines) in vectors() {
        for line in lines.lines() {
            let others: Vec<&str> = lines.lines().filter(|other| *other != line).collect();
            assert_eq!(check(&scheme, &others.join("\n")), Err(MISSING), "{line}");
            assert_eq!(check(&scheme, &format!("{lines}\n{line}")), Err(MISSING), "{line}");
        }
    }
}

#[test]
fn no_shortened_signature_is_accepted() {
    for (scheme, lines) in vectors() {
        let value_begins = lines.rfind(": ").expect("a header line") + 2;
        for end in value_begins..lines.len() {
            assert!(check(&scheme, &lines[..end]).is_err(), "{}", &lines[..end]);
        }
    }
}

#[test]
fn a_signed_timestamp_must_be_near_and_cannot_be_changed() {
    for (scheme, lines) in vectors() {
        let at = |now| check_with(&scheme, &[SECRET], &lines, BODY, now);
        let has_timestamp = lines.contains("1700000000");
        let beyond = if has_timestamp { Err(STALE) } else { Ok(()) };
        assert_eq!([at(SIGNED_AT - TOLERANCE), at(SIGNED_AT + TOLERANCE)], [Ok(()); 2], "{lines}");
        let far = [at(SIGNED_AT - TOLERANCE - 1), at(SIGNED_AT + TOLERANCE + 1)];
        assert_eq!(far, [beyond; 2], "{lines}");
        if has_timestamp {
            let with = |time: &str| check(&scheme, &lines.replace("1700000000", time));
            assert_eq!(with("1700000001"), Err(MISMATCH), "{lines}");
            for wrong in ["", "-1", "soon", "99999999999999999999"] {
                assert_eq!(with(wrong), Err(MALFORMED), "{lines}");
            }
        }
    }
}

/// While a sender rotates its secret, it signs with both.
#[test]
fn one_matching_signature_of_the_known_version_is_enough() {
    let standard = SignatureScheme::Standard;
    let stripe = SignatureScheme::Stripe;
    assert_eq!(check(&standard, &STANDARD_LINES.replace("v1,", "v1,AAAA v1a,AAAA v1,")), Ok(()));
    assert_eq!(check(&stripe, &STRIPE_LINE.replace("v1=", "v1=00,v0=00,v1=")), Ok(()));
    assert_eq!(check(&standard, &STANDARD_LINES.replace("v1,", "v2,")), Err(MALFORMED));
    assert_eq!(check(&stripe, &STRIPE_LINE.replace("v1=", "v0=")), Err(MALFORMED));
}

#[test]
fn a_signature_for_one_id_does_not_cover_another() {
    let scheme = SignatureScheme::Standard;
    assert_eq!(check(&scheme, &STANDARD_LINES.replace("evt_1", "evt_2")), Err(MISMATCH));
    // The plugin would take `webhook-id` for the key.
    let beside = format!("{}\nwebhook-id: evt_2", STANDARD_LINES.replace("webhook-", "svix-"));
    assert_eq!(check(&scheme, &beside), Err(MISSING));
}

#[test]
fn a_secret_that_cannot_work_is_refused_when_it_is_loaded() {
    let scheme = SignatureScheme::Standard;
    for wrong in ["whsec_", "whsec_not base64", "whsec_b3RoZXI=\n"] {
        assert!(matches!(load(&scheme, &[SECRET, wrong]), Err((1, _))), "{wrong}");
    }
    assert!(load(&SignatureScheme::GitHub, &["from a file\n"]).is_err());
    let bare = SECRET.trim_start_matches("whsec_").trim_end_matches('=');
    assert_eq!(check_with(&scheme, &[bare], STANDARD_LINES, BODY, SIGNED_AT), Ok(()));
}
