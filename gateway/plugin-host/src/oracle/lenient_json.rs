//! Test oracle (see `oracle.rs`): parses JSON that the strict parser refuses, but that common parsers accept.
//!
//! Examples are a byte order mark, `NaN` and repeated field names. A value with such a *flaw* has no canonical
//! text. It becomes an *opaque* value, which is a hash of the flaw and of the value's text.

use oncegate_core::hex;
use sha2::{Digest, Sha256};

use super::canonical::{DEPTH_MAX, Flaw, Json, by_utf_16, number};
use crate::json_scanner::Scanner;

const BYTE_ORDER_MARK: &[u8] = "\u{feff}".as_bytes();

/// What Python's `json` writes and reads for numbers that JSON lacks.
const NOT_FINITE: [&[u8]; 3] = [b"NaN", b"Infinity", b"-Infinity"];

/// Replaces a field name that has half a surrogate pair. The field's value becomes opaque, and its hash includes
/// the real name.
const UNWRITABLE_NAME: &str = "\u{fffd}";

type Member = (Box<str>, Json);

/// Parses exactly one value. `None` if the usual parsers refuse the text too.
pub(crate) fn parse(text: &[u8]) -> Option<Json> {
    let text = text.strip_prefix(BYTE_ORDER_MARK).unwrap_or(text);
    let mut reader = Reader { text, scanner: Scanner::new(text) };
    let value = reader.value(0)?;
    reader.scanner.peek().is_none().then_some(value)
}

struct Reader<'a> {
    text: &'a [u8],
    scanner: Scanner<'a>,
}

impl Reader<'_> {
    /// `depth` is the number of arrays and objects around the value.
    fn value(&mut self, depth: u32) -> Option<Json> {
        if depth < DEPTH_MAX && self.scanner.token(b'[') {
            return self.children(b']', |reader| reader.value(depth + 1)).map(Json::Array);
        }
        if depth < DEPTH_MAX && self.scanner.token(b'{') {
            let members = self.children(b'}', |reader| reader.member(depth + 1))?;
            return Some(Json::Object(each_name_once(members)));
        }
        self.scanner.peek()?;
        if let Some(word) = NOT_FINITE.iter().find(|word| self.scanner.word(word).is_some()) {
            return Some(opaque(Flaw::NotJson, word));
        }
        let written = &self.text[self.scanner.value()?];
        Some(match written.first()? {
            b'[' | b'{' => opaque(Flaw::TooDeep, written),
            b'"' => string(written)?,
            b't' => Json::Bool(true),
            b'f' => Json::Bool(false),
            b'n' => Json::Null,
            _ => match number(str::from_utf8(written).ok()?) {
                Ok(text) => Json::Number(text.into()),
                Err(_) => opaque(Flaw::Unwritable, written),
            },
        })
    }

    /// Reads what follows the opening bracket of an array or object.
    fn children<T>(
        &mut self,
        closer: u8,
        child: impl Fn(&mut Self) -> Option<T>,
    ) -> Option<Vec<T>> {
        let mut children = Vec::new();
        while !self.scanner.token(closer) {
            (children.is_empty() || self.scanner.token(b',')).then_some(())?;
            children.push(child(self)?);
        }
        Some(children)
    }

    fn member(&mut self, depth: u32) -> Option<Member> {
        let name = string(&self.text[self.scanner.name()?])?;
        let value = self.value(depth)?;
        if let Json::String(name) = &name {
            return Some((name.clone(), value));
        }
        // A name that is not UTF-8 is refused: a parser that drops invalid bytes could mistake it for the name of
        // the field that holds the key.
        (name.flaw() == Some(Flaw::Unwritable)).then_some(())?;
        let both = Json::Array(vec![name, value]).to_text();
        Some((UNWRITABLE_NAME.into(), opaque(Flaw::Unwritable, both.as_bytes())))
    }
}

/// Parses a string with its quotes. `None` for a control character or an unknown escape.
fn string(quoted: &[u8]) -> Option<Json> {
    let content = quoted.get(1..quoted.len() - 1)?;
    let mut bytes = content.iter();
    while let Some(byte) = bytes.next() {
        let is_valid = match byte {
            b'\\' => match bytes.next()? {
                b'u' => (0..4).all(|_| bytes.next().is_some_and(u8::is_ascii_hexdigit)),
                escaped => br#""\/bfnrt"#.contains(escaped),
            },
            other => *other >= b' ',
        };
        is_valid.then_some(())?;
    }
    Some(match str::from_utf8(content) {
        Err(_) => opaque(Flaw::NotJson, quoted),
        Ok(text) if !text.contains('\\') => Json::String(text.into()),
        Ok(_) => Json::parse(quoted).unwrap_or_else(|_| opaque(Flaw::Unwritable, quoted)),
    })
}

/// Sorts the members. Different values of one name become one opaque value, in which their order
/// counts: some parsers take the first, and others the last.
fn each_name_once(mut members: Vec<Member>) -> Vec<Member> {
    members.sort_by(|(left, _), (right, _)| by_utf_16(left, right));
    let mut members = members.into_iter().peekable();
    let mut unique = Vec::new();
    while let Some((name, first)) = members.next() {
        let mut others = Vec::new();
        while let Some((_, other)) = members.next_if(|(next, _)| *next == name) {
            others.push(other);
        }
        if others.iter().all(|other| *other == first) {
            unique.push((name, first));
        } else {
            others.insert(0, first);
            unique.push((name, opaque(Flaw::Repeated, Json::Array(others).to_text().as_bytes())));
        }
    }
    unique
}

/// The placeholder for a flawed value: `?` and a hash. It cannot equal a valid value, because no canonical text
/// begins with `?`.
fn opaque(flaw: Flaw, written: &[u8]) -> Json {
    let digest = Sha256::new().chain_update([flaw as u8]).chain_update(written).finalize();
    Json::Opaque(flaw, format!("?{}", hex(&digest)).into())
}
