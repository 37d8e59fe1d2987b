//! Lists the ways in which servers may interpret one request path. Each is a *reading*: `/a%2Fb` and `/a//b` may
//! both be read as `/a/b`. The router uses them to keep a request from bypassing a guarded route by its spelling.
//!
//! Nobody knows what the upstream and the proxies before it do, or in which order. So the readings are all results
//! of applying the rewritings below in any order, any number of times. Dot segments need no rewriting:
//! [`check_decoded`] refuses a path that has one in any reading.

use crate::matching::path::{PathError, escape_at, is_unescaped};

/// The most readings of one path. A path with one kind of ambiguity has fewer than ten.
const READINGS_MAX: usize = 128;

/// The most bytes in all readings of one path together.
const READINGS_BYTES_MAX: usize = 128 << 10;

/// How often a path may be percent-encoded.
const ENCODINGS_MAX: usize = 4;

/// One thing that a server does to a path before it picks a handler.
type Rewriting = fn(&str) -> String;

/// The changes of percent-encoding that servers may make to any path. Express makes none of them: it matches the
/// bytes as sent.
const RESPELLINGS: [Rewriting; 3] = [
    normalised,
    |path| decoded(path, |byte| byte.is_ascii_alphanumeric() || b"-._~".contains(&byte)),
    |path| path.replace('+', "%20"),
];

/// What servers may do to an *ambiguous* path, which is one without a canonical form (see `path`). Decoding `%2F`
/// is not in this list, because `of_ambiguous` adds it only on request.
const RESTRUCTURINGS: [Rewriting; 9] = [
    |path| decoded(path, |byte| byte != b'/'),
    |path| path.replace('\\', "/"),
    // Servlet containers drop the parameters of each segment. Others drop all that follows.
    |path| path.split('/').map(|segment| before(segment, &[';'])).collect::<Vec<_>>().join("/"),
    |path| before(path, &[';']).to_owned(),
    // A proxy has decoded these characters, and the next server parses the result.
    |path| before(path, &['?', '#']).to_owned(),
    |path| path.replace("//", "/"),
    // URL parsers drop tabs and line breaks, routers trim them, and C strings end at a NUL.
    |path| without_controls(path, false),
    |path| without_controls(path, true),
    // A URL parser reads `//name/rest` as a host and a path.
    |path| match path.starts_with("//") {
        true => format!("/{}", path.trim_start_matches('/').split_once('/').unwrap_or_default().1),
        false => path.to_owned(),
    },
];

/// The readings of a path that has a canonical form. `None` if they exceed the limits.
pub(crate) fn of_plain(sent: &str) -> Option<Vec<String>> {
    closure(sent, &RESPELLINGS)
}

/// The readings of an ambiguous path. `None` if they exceed the limits.
pub(crate) fn of_ambiguous(sent: &str, decodes_slashes: bool) -> Option<Vec<String>> {
    let mut rewritings = [&RESPELLINGS[..], &RESTRUCTURINGS].concat();
    if decodes_slashes {
        rewritings.push(|path| decoded(path, |_| true));
    }
    // A server may read `/pay%2F` and `/pay//` as `/pay`. A single plain final slash is kept, because it is
    // significant in every path.
    if !sent.ends_with('/') || sent.ends_with("//") {
        rewritings.push(|path| format!("/{}", path[1..].trim_end_matches('/')));
    }
    closure(sent, &rewritings)
}

/// Gives each character its canonical encoding. Delimiters stay as they are, plain or encoded. For a
/// path that has a canonical form, this is that form.
pub(crate) fn normalised(path: &str) -> String {
    let mut out = String::with_capacity(path.len());
    for (byte, is_escape) in characters(path.as_bytes()) {
        match is_unescaped(byte) || (!is_escape && b"/;\\".contains(&byte)) {
            true => out.push(char::from(byte)),
            false => push_escape(&mut out, byte),
        }
    }
    out
}

/// Refuses a path that is malformed, has an encoded NUL, or has a dot segment in any reading.
pub(crate) fn check_decoded(sent: &str) -> Result<(), PathError> {
    if !sent.starts_with('/') {
        return Err(PathError::NotAbsolute);
    }
    for (byte, _) in characters(sent.as_bytes()).filter(|(_, is_escape)| !is_escape) {
        match byte {
            b'%' => return Err(PathError::BadEncoding),
            b'?' | b'#' => return Err(PathError::DelimiterNotAllowed),
            0x21..=0x7e => {}
            _ => return Err(PathError::ByteNotAllowed),
        }
    }
    let mut path = sent.as_bytes().to_vec();
    for _ in 0..ENCODINGS_MAX {
        path = characters(&path).map(|(byte, _)| byte).collect();
    }
    // A server may end a segment at a control character, or drop that character.
    let has_dot_segment = |path: &[u8]| {
        let mut pieces = path.split(|byte| b"/\\;?#".contains(byte) || byte.is_ascii_control());
        pieces.any(|piece| piece == b"." || piece == b"..")
    };
    if characters(&path).any(|(_, is_escape)| is_escape) {
        Err(PathError::EncodedTwice)
    } else if sent.contains("%00") {
        Err(PathError::EncodedDelimiter)
    } else if has_dot_segment(&path) {
        Err(PathError::DotSegment)
    } else {
        Ok(())
    }
}

/// The path itself, and all paths that result from applying the rewritings repeatedly. `None` if they exceed the
/// limits.
fn closure(sent: &str, rewritings: &[Rewriting]) -> Option<Vec<String>> {
    let mut readings = vec![sent.to_owned()];
    let mut bytes = sent.len();
    let mut done = 0;
    while done < readings.len() {
        for rewriting in rewritings {
            let reading = rewriting(&readings[done]);
            if !readings.contains(&reading) {
                bytes += reading.len();
                readings.push(reading);
            }
            if readings.len() > READINGS_MAX || bytes > READINGS_BYTES_MAX {
                return None;
            }
        }
        done += 1;
    }
    Some(readings)
}

/// Decodes the escapes of the chosen bytes once. Bytes other than visible ASCII stay encoded, as they are in the
/// patterns of routes.
fn decoded(path: &str, is_chosen: fn(u8) -> bool) -> String {
    let mut out = String::with_capacity(path.len());
    for (byte, is_escape) in characters(path.as_bytes()) {
        match !is_escape || (byte.is_ascii_graphic() && is_chosen(byte)) {
            true => out.push(char::from(byte)),
            false => push_escape(&mut out, byte),
        }
    }
    out
}

/// Drops the encoded control characters. With `ends_there`, it also drops all that follows the first one.
fn without_controls(path: &str, ends_there: bool) -> String {
    let mut out = String::with_capacity(path.len());
    let mut at = 0;
    for (byte, is_escape) in characters(path.as_bytes()) {
        let end = at + if is_escape { 3 } else { 1 };
        match byte.is_ascii_control() {
            true if ends_there => break,
            true => {}
            false => out.push_str(path.get(at..end).unwrap_or_default()),
        }
        at = end;
    }
    out
}

/// Each byte after one decoding, and whether it was an escape.
fn characters(mut rest: &[u8]) -> impl Iterator<Item = (u8, bool)> {
    std::iter::from_fn(move || {
        let first = *rest.first()?;
        let escape = escape_at(rest, 0);
        rest = &rest[if escape.is_some() { 3 } else { 1 }..];
        Some((escape.unwrap_or(first), escape.is_some()))
    })
}

fn push_escape(out: &mut String, byte: u8) {
    let digit = |value: u8| char::from(b"0123456789ABCDEF"[usize::from(value)]);
    out.extend(['%', digit(byte >> 4), digit(byte & 15)]);
}

fn before<'a>(text: &'a str, ends: &[char]) -> &'a str {
    text.split(ends).next().unwrap_or_default()
}
