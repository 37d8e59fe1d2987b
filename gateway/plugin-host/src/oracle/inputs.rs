//! Proptest strategies for the tests that compare the current parsers with the oracle (see `oracle.rs`).
//!
//! They generate JSON bodies and forms, both valid ones and ones with every kind of flaw. Field names come from a
//! small set, so that names often repeat and generated JSON pointers often find a value.

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::{Index, select};
use proptest::string::bytes_regex;

type Generated = BoxedStrategy<Vec<u8>>;

/// A regular expression for one step of a JSON pointer. It also generates field names.
const STEP: &str = "a|b|c|0|1|2|01||é|\n|\"|😀|\u{fb33}|\u{fffd}|long-name-[ab]|~1";
/// A regular expression for a valid piece of a JSON string: plain text, or an escape.
const CHARACTER: &str = r#"[ -!#-\[\]-~]|[a-z]{7}|[é€😀\x7f\u{e000}\u{fb33}\u{fffd}]|\\["\\/bfnrt]|\\u00[0-7][0-9a-fA-F]|\\u[0ceEf][0-9a-f]{3}|\\ud83d\\uDE00"#;

pub(super) fn pointers() -> impl Strategy<Value = String> {
    vec(prop_oneof!["[ab01]", STEP], 1..4).prop_map(|steps| format!("/{}", steps.join("/")))
}

/// JSON numbers, including those at the limits of a double's precision and of a 64-bit exponent.
pub(super) fn numbers() -> Generated {
    prop_oneof![
        matching(r"-?(0|[1-9][0-9]{0,8})(\.[0-9]{1,9}0{0,3})?"),
        matching(r"-?0\.0{1,9}[0-9]{0,12}"),
        matching(r"-?[1-9][0-9]{0,18}0{0,12}(\.[09]{1,20})?"),
        matching(r"-?(0|[1-9][0-9]{0,3})(\.[0-9]{1,18})?[eE][+-]?[0-3]?[0-9]{1,2}"),
        matching(r"1e(9|10|20)|10{9,10}|10{20}"),
        matching(r"[01]0?(\.1)?e-?922337203685477580[6-9]"),
        any::<f64>().prop_map(|number| format!("{number:?}").into_bytes()),
    ]
    .boxed()
}

/// JSON text. Some of it has repeated names, invalid strings, `NaN`, or a depth near the nesting limit of 128.
pub(super) fn json() -> Generated {
    let string = matching(&format!(r#""({CHARACTER}){{0,6}}""#));
    // A string with half a surrogate pair, or with bytes that are not UTF-8.
    let flawed = matching(&format!(
        r#""({CHARACTER}){{0,5}}(\\ud83d|\\udc00|\\udbff|(?-u:\xff|\xed\xa0\x80)){{1,2}}({CHARACTER})?""#
    ));
    let name = prop_oneof![
        12 => matching(r#""([abc01]|\\u0061)""#),
        8 => STEP.prop_map(|step| serde_json::to_vec(&step).expect("a string")),
        8 => matching(r#""(a{6,8}|a{16})?(|!|#|\\u0000|\\n|\\"|\\\\|😀|\u{fb33}){2}""#),
        6 => string.clone(),
        1 => flawed.clone(),
    ];
    let leaf = prop_oneof![
        8 => matching(r"true|false|null|1|1\.0|\[ ?\]|\{ ?\}"),
        8 => numbers(),
        8 => string,
        2 => (0..3000_usize).prop_map(|length| format!("\"{}\"", "x".repeat(length)).into_bytes()),
        1 => flawed,
        1 => matching("NaN|-?Infinity"),
    ];
    let space = matching("|||[ \t\r\n]{1,2}");
    let value = leaf.prop_recursive(5, 200, 4, move |inner| {
        let spaced = joined([space.clone(), inner.clone(), space.clone()]);
        let member = joined([name.clone().boxed(), matching(" ?:"), spaced.clone()]);
        prop_oneof![
            10 => vec(spaced, 0..6).prop_map(|items| enclosed("[", &items, "]")),
            16 => vec(member.clone(), 0..6).prop_map(|members| enclosed("{", &members, "}")),
            2 => member.prop_map(|member| enclosed("{ ", &[member.clone(), member], "}")),
            1 => (inner, 124..130_usize, select(&[("[", "]"), (r#"{"b":0,"a":"#, "}")][..])).prop_map(
                |(inner, depth, (open, close))| enclosed(&open.repeat(depth), &[inner], &close.repeat(depth))
            ),
        ]
    });
    // The writer of canonical text does not use its fast paths near the end of a body, so some bodies get padding.
    damaged(
        joined([matching("[ \n\u{feff}]?|"), value.boxed(), matching("| {48}")]),
        b"\"\\[]{},:-0.e \0\x01",
    )
}

/// A `Content-Type` and a body.
pub(super) fn forms() -> impl Strategy<Value = (String, Vec<u8>)> {
    let pairs =
        matching(r"([ab]|&[ab]=|[&=+%;é]|%(61|2[bB6]|3D|C3|A9|FF|g1)|(?-u:\xff)|x{1020}){0,12}");
    let head = matching("--b(||||| )\r\n(||A: b\r\n)[Cc]ontent-Disposition: ");
    let usual = matching(r#"form-data; name="[ab]"(; filename="x?")?"#);
    let disposition = prop_oneof![3 => usual, 1 => dispositions()].boxed();
    let part = joined([head, disposition, matching("\r\n\r\n[ab\r\n-]{0,4}\r\n")]);
    let parts = vec(part, 0..4).prop_map(|parts| parts.concat()).boxed();
    let parts = joined([matching("|||text\r\n"), parts, matching("--b--(|\r\n|\r\ntext)")]);
    prop_oneof![
        (
            r"[aA]pplication/x-www-form-urlencoded(||; charset=utf-8|;;| ;a|\+x)",
            damaged(pairs, b"&=%")
        ),
        (
            r"multipart/(form-data|Form-Data|form-data\+x|mixed); boundary=b",
            damaged(parts, b"-b\r\n\";")
        ),
    ]
}

/// Values of a `Content-Disposition` header, with unusual quoting and parameters.
pub(super) fn dispositions() -> Generated {
    let value =
        r#"[aB]?|utf-8|[ -~]|(?-u:\xe2\x82)\u{a0}?|"([ab;="\\ \té]|(?-u:\xff|\xf0\x9f)){0,3}" ?"#;
    let line =
        format!("[fF]orm-data ?(; {{0,2}}(name|NAME|filename|charset|[ -~])=({value})){{0,3}};? ?");
    damaged(matching(&line), b"\";= \t")
}

/// Byte strings that match a regular expression.
fn matching(pattern: &str) -> Generated {
    bytes_regex(pattern).expect("a pattern").boxed()
}

fn joined<const N: usize>(pieces: [Generated; N]) -> Generated {
    pieces.prop_map(|pieces| pieces.concat()).boxed()
}

fn enclosed(open: &str, children: &[Vec<u8>], close: &str) -> Vec<u8> {
    [open.as_bytes(), &children.join(&b','), close.as_bytes()].concat()
}

/// In a third of the inputs, one byte is inserted, replaced or removed, or the rest is cut off. A new byte is
/// either random, or one of `likely`, which has the delimiters of the format.
fn damaged(inputs: Generated, likely: &'static [u8]) -> Generated {
    let damage = (0..12, any::<Index>(), prop_oneof![any::<u8>(), select(likely)]);
    let apply = |(mut text, (kind, place, byte)): (Vec<u8>, (i32, Index, u8))| {
        let at = place.index(text.len() + 1);
        match kind {
            0 => text.insert(at, byte),
            1 if at < text.len() => text[at] = byte,
            2 if at < text.len() => _ = text.remove(at),
            3 => text.truncate(at),
            _ => {}
        }
        text
    };
    (inputs, damage).prop_map(apply).boxed()
}
