//! `builtin:grpc`. The tests of its protobuf reader are in `plugins/built-in/crates/grpc`.

use std::io::Write as _;

use super::*;
use crate::support::request;

const GRPC: &str = "application/grpc";

fn field(number: u8, content: &[u8]) -> Vec<u8> {
    let (mut bytes, mut length) = (vec![number << 3 | 2], content.len());
    while length >= 0x80 {
        bytes.push(length as u8 | 0x80);
        length >>= 7;
    }
    [&bytes[..], &[length as u8], content].concat()
}

fn framed(flags: u8, message: &[u8]) -> Vec<u8> {
    [&[flags][..], &(message.len() as u32).to_be_bytes(), message].concat()
}

fn sent(content_type: &str, more: &[(&'static str, &[u8])], body: Vec<u8>) -> Arc<Request> {
    let headers = [&[("content-type", content_type.as_bytes())], more].concat();
    Arc::new(Request { body: body.into(), ..request(&headers, "") })
}

fn unary(fields: &[Vec<u8>]) -> Arc<Request> {
    sent(GRPC, &[], framed(0, &fields.concat()))
}

#[tokio::test]
async fn the_key_is_a_field_or_else_metadata() {
    let grpc = Guest::load("oncegate-grpc", r#"{"field":[1,3],"header":"x-key"}"#).await;
    let nested = |key: &[u8]| field(1, &field(3, key));
    assert_eq!(grpc.file_request(&unary(&[nested(b"k")])).await.key(), "k");
    assert_eq!(grpc.file_request(&unary(&[nested(&[0, 255])])).await.key(), "hex:00ff");
    assert_eq!(grpc.file_request(&unary(&[nested(b"")])).await, Filed::NoKey);
    assert_eq!(grpc.file_request(&unary(&[nested(&[b'k'; 256])])).await, refused("key-invalid"));
    for (key, expected) in [(&b"k"[..], "k"), (b"", "h")] {
        let both = sent(GRPC, &[("x-key", b"h")], framed(0, &nested(key)));
        assert_eq!(grpc.file_request(&both).await.key(), expected);
    }
}

#[tokio::test]
async fn the_fingerprint_is_method_protocol_and_content() {
    let grpc = Guest::load("oncegate-grpc", r#"{"field":3,"ignore":[5],"unordered":[4]}"#).await;
    let [key, a, b] = [field(3, b"k"), field(4, b"a"), field(4, b"b")];
    let message = [field(1, &[7; 1 << 20]), key.clone(), a.clone(), b.clone()];
    let first = grpc.file_request(&unary(&message)).await;

    let reordered = [b, field(5, b"now"), key.clone(), a, message[0].clone()].concat();
    let mut gzip = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    gzip.write_all(&reordered).expect("in memory");
    let body = framed(1, &gzip.finish().expect("in memory"));
    let retry = sent("application/grpc+proto", &[("grpc-encoding", b"gzip")], body);
    assert_eq!(grpc.file_request(&retry).await, first);

    let mut elsewhere = Arc::into_inner(unary(&message)).expect("one owner");
    elsewhere.path = "/bank.Bank/Refund".into();
    let web = sent("application/grpc-web+proto", &[], framed(0, &message.concat()));
    for other in [unary(&[key]), Arc::new(elsewhere), web] {
        assert!(grpc.file_request(&other).await.conflicts_with(&first));
    }
}

#[tokio::test]
async fn a_message_that_cannot_be_read_is_refused_and_not_taken_for_keyless() {
    let grpc = Guest::load("oncegate-grpc", r#"{"field":3}"#).await;
    let message = field(3, b"k");
    for (request, code) in [
        (unary(&[message.clone(), vec![0x0a, 9]]), "malformed-message"),
        (sent(GRPC, &[], framed(0, &message).repeat(2)), "malformed-message"),
        (sent(GRPC, &[("grpc-encoding", b"snappy")], framed(1, &message)), "malformed-message"),
        (unary(&[vec![3 << 3, 1]]), "key-invalid"),
        (sent(JSON, &[], br#"{"requestId":"k"}"#.into()), "codec-unsupported"),
    ] {
        assert_eq!(grpc.file_request(&request).await, refused(code));
    }
    assert_eq!(grpc.file_request(&sent("application/proto", &[], message)).await.key(), "k");
}

#[tokio::test]
async fn the_json_codec_has_the_field_under_either_name() {
    let config = r#"{"field":[1,3],"json_field":"head.request_id","required":true}"#;
    let grpc = Guest::load("oncegate-grpc", config).await;
    let file = async |body: &str| grpc.file_request(&sent(JSON, &[], body.into())).await;
    assert_eq!(file(r#"{"head":{"requestId":"k"}}"#).await.key(), "k");
    assert_eq!(file(r#"{"head":{"request_id":"k"}}"#).await.key(), "k");
    assert_eq!(file(r#"{"head":{}}"#).await, refused("key-missing"));
    for malformed in [r#"{"head":{"request_id":"a","requestId":"b"}}"#, "{"] {
        assert_eq!(file(malformed).await, refused("malformed-message"));
    }
}
