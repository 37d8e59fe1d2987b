//! `Authorization` schemes that sign each attempt again.

use oncegate_test_support::world::{KEY, by_authorization, payment};
use oncegate_test_support::{StoreKind, World, case};

/// `Authorization` in each scheme: two attempts of one caller, and one of another caller.
const SIGNATURES: [[&str; 3]; 8] = [
    [
        "AWS4-HMAC-SHA256 Credential=AKIDONE/20261218/eu-west-1/execute-api/aws4_request, SignedHeaders=host;x-amz-date, Signature=0a",
        "AWS4-HMAC-SHA256 Credential=AKIDONE/20261219/eu-west-1/execute-api/aws4_request, SignedHeaders=host;x-amz-date, Signature=1b",
        "AWS4-HMAC-SHA256 Credential=AKIDTWO/20261219/eu-west-1/execute-api/aws4_request, SignedHeaders=host;x-amz-date, Signature=2c",
    ],
    [
        "AWS4-ECDSA-P256-SHA256 Credential=AKIDONE/20261218/s3/aws4_request, SignedHeaders=host, Signature=0a",
        "AWS4-ECDSA-P256-SHA256 Credential=AKIDONE/20261218/s3/aws4_request, SignedHeaders=host, Signature=1b",
        "AWS4-ECDSA-P256-SHA256 Credential=AKIDTWO/20261218/s3/aws4_request, SignedHeaders=host, Signature=2c",
    ],
    [
        r#"OAuth oauth_consumer_key="app", oauth_token="one", oauth_timestamp="1", oauth_nonce="a", oauth_signature="x%3D""#,
        r#"OAuth oauth_consumer_key="app", oauth_token="one", oauth_timestamp="2", oauth_nonce="b", oauth_signature="y%3D""#,
        r#"OAuth oauth_consumer_key="app", oauth_token="two", oauth_timestamp="2", oauth_nonce="c", oauth_signature="z%3D""#,
    ],
    [
        r#"Digest username="one", realm="r", nonce="n", uri="/", nc=00000001, cnonce="a", response="0a""#,
        r#"Digest username="one", realm="r", nonce="n", uri="/", nc=00000002, cnonce="b", response="1b""#,
        r#"Digest username="two", realm="r", nonce="n", uri="/", nc=00000001, cnonce="c", response="2c""#,
    ],
    [
        r#"Hawk id="one", ts="1", nonce="a", mac="x=""#,
        r#"Hawk id="one", ts="2", nonce="b", mac="y=""#,
        r#"Hawk id="two", ts="2", nonce="c", mac="z=""#,
    ],
    [
        r#"Signature keyId="one",algorithm="hs2019",headers="date",signature="x=""#,
        r#"Signature keyId="one",algorithm="hs2019",headers="date",signature="y=""#,
        r#"Signature keyId="two",algorithm="hs2019",headers="date",signature="z=""#,
    ],
    ["SharedKey one:eA==", "SharedKey one:eQ==", "SharedKey two:eg=="],
    [
        "GOOG4-HMAC-SHA256 Credential=GOOGONE/20261218/auto/storage/goog4_request, SignedHeaders=host, Signature=0a",
        "GOOG4-HMAC-SHA256 Credential=GOOGONE/20261218/auto/storage/goog4_request, SignedHeaders=host, Signature=1b",
        "GOOG4-HMAC-SHA256 Credential=GOOGTWO/20261218/auto/storage/goog4_request, SignedHeaders=host, Signature=2c",
    ],
];

case!(on all,
    async fn a_retry_with_a_new_signature_has_the_same_scope(store) {
        let world = World::start(store, by_authorization).await;
        for (at, [first, again, other]) in SIGNATURES.into_iter().enumerate() {
            let send = |authorization: &str| {
                let key = format!("\"8e03978e-40d5-43e8-bc93-{at:012}\"");
                world.send(payment(key).header("Authorization", authorization))
            };
            let response = send(first).await;
            response.is_fresh(201);
            send(again).await.is_replay_of(&response);
            // The same bytes, as a proxy sends them again.
            send(first).await.is_replay_of(&response);
            send(other).await.is_fresh(201);
            assert_eq!(world.upstream.runs(), 2 * (at + 1), "{first}");
        }
    }
);

/// A retry could not be recognised, so nothing runs.
#[tokio::test]
async fn a_credential_without_a_stable_part_is_refused() {
    let world = World::start(StoreKind::Embedded, by_authorization).await;
    for authorization in ["Negotiate YIIB", "NTLM TlRM", "Acme id=7, nonce=8, signature=9"] {
        let response = world.send(payment(KEY).header("Authorization", authorization)).await;
        response.is_problem(401, "scope-missing", "same-key");
        assert!(response.text().contains("made anew for each request"), "{}", response.text());
    }
    assert_eq!(world.upstream.runs(), 0);
}

/// The id of a temporary key is no secret. Its session token is.
#[tokio::test]
async fn an_aws_key_id_without_its_session_token_gets_no_replay() {
    let world = World::start(StoreKind::Embedded, by_authorization).await;
    let [signed, signed_again, _] = SIGNATURES[0];
    let send = |authorization: &str, token: &str| {
        let signed = payment(KEY).header("Authorization", authorization);
        world.send(signed.header("X-Amz-Security-Token", token))
    };
    let first = send(signed, "session").await;
    first.is_fresh(201);
    send(signed_again, "guess").await.is_fresh(201);
    let signed_later = signed_again.replace("Signature=1b", "Signature=3d");
    send(&signed_later, "session").await.is_replay_of(&first);
}
