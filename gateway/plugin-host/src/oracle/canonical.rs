//! Test oracle (see `oracle.rs`): parses strict JSON into a tree, and writes its canonical text.
//!
//! The canonical text has no white space, sorted fields, and one spelling for each string and number. So equal JSON
//! values get equal hashes.

use std::cmp::Ordering;
use std::fmt::Write as _;

use struson::reader::{JsonReader, JsonStreamReader, ReaderError, ReaderSettings, ValueType};

pub(crate) use crate::body::canonical::{Flaw, JsonError};

/// The deepest nesting of arrays and objects that is read.
pub(crate) const DEPTH_MAX: u32 = 128;

/// A JSON value, with members sorted and numbers already in their final text.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Json {
    Null,
    Bool(bool),
    Number(Box<str>),
    String(Box<str>),
    Array(Vec<Json>),
    Object(Vec<(Box<str>, Json)>),
    /// A value without a canonical form, such as `NaN`, and the placeholder text that stands for it. Only
    /// `lenient_json` makes these, and [`Json::parse`] never does.
    Opaque(Flaw, Box<str>),
}

impl Json {
    /// Parses exactly one value.
    pub(crate) fn parse(bytes: &[u8]) -> Result<Self, JsonError> {
        let settings = ReaderSettings {
            max_nesting_depth: Some(DEPTH_MAX),
            track_path: false,
            // Accept every number that JSON can express.
            restrict_number_values: false,
            ..ReaderSettings::default()
        };
        let mut reader = JsonStreamReader::new_custom(bytes, settings);
        let value = read(&mut reader)?;
        reader.consume_trailing_whitespace()?;
        Ok(value)
    }

    /// The canonical text.
    pub(crate) fn to_text(&self) -> String {
        let mut out = String::new();
        self.write(&mut out);
        out
    }

    /// The most serious flaw of this value and of those in it.
    pub(crate) fn flaw(&self) -> Option<Flaw> {
        match self {
            Self::Opaque(flaw, _) => Some(*flaw),
            Self::Array(items) => items.iter().filter_map(Self::flaw).max(),
            Self::Object(members) => members.iter().filter_map(|(_, member)| member.flaw()).max(),
            Self::Null | Self::Bool(_) | Self::Number(_) | Self::String(_) => None,
        }
    }

    /// The value at a pointer, or the opaque value that may hide it.
    pub(crate) fn at(&self, pointer: &Pointer) -> Option<&Self> {
        pointer.0.iter().try_fold(self, |value, step| match value {
            Self::Object(members) => {
                members.iter().find(|(name, _)| **name == **step).map(|(_, member)| member)
            }
            Self::Array(items) => items.get(array_index(step)?),
            Self::Opaque(Flaw::TooDeep | Flaw::Repeated, _) => Some(value),
            Self::Opaque(Flaw::Unwritable | Flaw::NotJson, _) => None,
            Self::Null | Self::Bool(_) | Self::Number(_) | Self::String(_) => None,
        })
    }

    /// A copy without the values at these pointers. All pointers refer to the original value:
    /// removing the first item of an array does not shift the second.
    pub(crate) fn without(&self, pointers: &[Pointer]) -> Self {
        let paths: Vec<&[Box<str>]> = pointers.iter().map(|pointer| &*pointer.0).collect();
        self.pruned(&paths)
    }

    fn pruned(&self, paths: &[&[Box<str>]]) -> Self {
        if paths.is_empty() {
            return self.clone();
        }
        match self {
            Self::Object(members) => Self::Object(
                members
                    .iter()
                    .filter_map(|(name, member)| {
                        Some((name.clone(), pruned_child(member, paths, |step| step == &**name)?))
                    })
                    .collect(),
            ),
            Self::Array(items) => Self::Array(
                items
                    .iter()
                    .enumerate()
                    .filter_map(|(index, item)| {
                        pruned_child(item, paths, |step| array_index(step) == Some(index))
                    })
                    .collect(),
            ),
            Self::Null | Self::Bool(_) | Self::Number(_) | Self::String(_) | Self::Opaque(..) => {
                self.clone()
            }
        }
    }

    fn write(&self, out: &mut String) {
        match self {
            Self::Null => out.push_str("null"),
            Self::Bool(true) => out.push_str("true"),
            Self::Bool(false) => out.push_str("false"),
            Self::Number(text) | Self::Opaque(_, text) => out.push_str(text),
            Self::String(text) => write_string(text, out),
            Self::Array(items) => {
                out.push('[');
                for (index, item) in items.iter().enumerate() {
                    if index > 0 {
                        out.push(',');
                    }
                    item.write(out);
                }
                out.push(']');
            }
            Self::Object(members) => {
                out.push('{');
                for (index, (name, member)) in members.iter().enumerate() {
                    if index > 0 {
                        out.push(',');
                    }
                    write_string(name, out);
                    out.push(':');
                    member.write(out);
                }
                out.push('}');
            }
        }
    }
}

/// Prunes a child with the paths that lead into it; `None` when a path ends at the child.
fn pruned_child(
    child: &Json,
    paths: &[&[Box<str>]],
    leads_here: impl Fn(&str) -> bool,
) -> Option<Json> {
    let mut deeper = Vec::new();
    for path in paths {
        match path.split_first() {
            Some((step, [])) if leads_here(step) => return None,
            Some((step, rest)) if leads_here(step) => deeper.push(rest),
            _ => {}
        }
    }
    Some(child.pruned(&deeper))
}

fn read(reader: &mut JsonStreamReader<&[u8]>) -> Result<Json, JsonError> {
    Ok(match reader.peek()? {
        ValueType::Null => {
            reader.next_null()?;
            Json::Null
        }
        ValueType::Boolean => Json::Bool(reader.next_bool()?),
        ValueType::Number => Json::Number(number(reader.next_number_as_str()?)?.into()),
        ValueType::String => Json::String(reader.next_string()?.into()),
        ValueType::Array => {
            let mut items = Vec::new();
            reader.begin_array()?;
            while reader.has_next()? {
                items.push(read(reader)?);
            }
            reader.end_array()?;
            Json::Array(items)
        }
        ValueType::Object => {
            let mut members = Vec::new();
            reader.begin_object()?;
            while reader.has_next()? {
                let name = reader.next_name_owned()?.into_boxed_str();
                members.push((name, read(reader)?));
            }
            reader.end_object()?;
            Json::Object(sorted(members)?)
        }
    })
}

/// The order of members: by UTF-16 code units, as ECMAScript compares strings.
pub(crate) fn by_utf_16(left: &str, right: &str) -> Ordering {
    left.encode_utf16().cmp(right.encode_utf16())
}

fn sorted(mut members: Vec<(Box<str>, Json)>) -> Result<Vec<(Box<str>, Json)>, JsonError> {
    members.sort_by(|(left, _), (right, _)| by_utf_16(left, right));
    if members.windows(2).any(|pair| pair[0].0 == pair[1].0) {
        return Err(JsonError::DuplicateName);
    }
    Ok(members)
}

impl From<ReaderError> for JsonError {
    fn from(error: ReaderError) -> Self {
        let too_deep = matches!(error, ReaderError::MaxNestingDepthExceeded { .. });
        if too_deep { Self::TooDeep } else { Self::NotJson }
    }
}

fn write_string(text: &str, out: &mut String) {
    // Unlike `any`, this never ends early, so the compiler can test many bytes at a time.
    let is_special = |byte| matches!(byte, b'"' | b'\\' | ..b' ');
    let has_special = text.bytes().fold(false, |found, byte| found | is_special(byte));
    out.push('"');
    if has_special {
        write_escaped(text, out);
    } else {
        out.push_str(text);
    }
    out.push('"');
}

fn write_escaped(text: &str, out: &mut String) {
    for character in text.chars() {
        match character {
            '"' => out.push_str("\\\""),
            '\\' => out.push_str("\\\\"),
            '\u{8}' => out.push_str("\\b"),
            '\t' => out.push_str("\\t"),
            '\n' => out.push_str("\\n"),
            '\u{c}' => out.push_str("\\f"),
            '\r' => out.push_str("\\r"),
            control @ '\0'..'\u{20}' => {
                // Writing to a string does not fail.
                let _ = write!(out, "\\u{:04x}", u32::from(control));
            }
            other => out.push(other),
        }
    }
}

/// The canonical text of a number. It is written as ECMAScript writes a double if that keeps the exact value, and
/// otherwise with all its digits.
pub(crate) fn number(token: &str) -> Result<String, JsonError> {
    let exact = Decimal::parse(token).ok_or(JsonError::NotJson)?;
    if exact.digits.is_empty() {
        return Ok("0".into());
    }
    let double: f64 = token.parse().map_err(|_| JsonError::NotJson)?;
    if double.is_finite() {
        let mut buffer = ryu_js::Buffer::new();
        let text = buffer.format_finite(double);
        if Decimal::parse(text).as_ref() == Some(&exact) {
            return Ok(text.into());
        }
    }
    Ok(exact.to_text())
}

/// A normalised decimal number: `digits` (no zero at either end) times ten to the power of
/// `exponent`. Zero has no digits and no sign.
#[derive(Debug, PartialEq, Eq)]
struct Decimal {
    negative: bool,
    digits: String,
    exponent: i64,
}

impl Decimal {
    /// Reads a JSON number. `None` for anything else and for exponents that do not fit.
    fn parse(token: &str) -> Option<Self> {
        let (mantissa, exponent) = match token.split_once(['e', 'E']) {
            Some((mantissa, exponent)) => (mantissa, exponent.parse::<i64>().ok()?),
            None => (token, 0),
        };
        let (negative, mantissa) = match mantissa.strip_prefix('-') {
            Some(rest) => (true, rest),
            None => (false, mantissa),
        };
        let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
        let all_digits = [whole, fraction].concat();
        if all_digits.is_empty() || !all_digits.bytes().all(|byte| byte.is_ascii_digit()) {
            return None;
        }
        let significant = all_digits.trim_end_matches('0');
        let trailing_zeros = all_digits.len() - significant.len();
        let exponent = exponent
            .checked_sub(i64::try_from(fraction.len()).ok()?)?
            .checked_add(i64::try_from(trailing_zeros).ok()?)?;
        let digits = significant.trim_start_matches('0').to_owned();
        if digits.is_empty() {
            return Some(Self { negative: false, digits, exponent: 0 });
        }
        Some(Self { negative, digits, exponent })
    }

    /// Formats it as a JSON number. Two different values never get the same text, whether it comes
    /// from here or from a double, because a text has only one value.
    fn to_text(&self) -> String {
        let sign = if self.negative { "-" } else { "" };
        match self.exponent {
            0 => format!("{sign}{}", self.digits),
            exponent => format!("{sign}{}e{exponent}", self.digits),
        }
    }
}

/// A JSON pointer (RFC 6901): where in a document. The empty one is the whole document.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Pointer(Vec<Box<str>>);

impl Pointer {
    /// `None` when the text is not a pointer.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        if text.is_empty() {
            return Some(Self(Vec::new()));
        }
        text.strip_prefix('/')?.split('/').map(unescape).collect::<Option<_>>().map(Self)
    }

    /// Its member names and indices, without escapes.
    pub(crate) fn steps(&self) -> impl Iterator<Item = &str> {
        self.0.iter().map(|step| &**step)
    }
}

fn unescape(step: &str) -> Option<Box<str>> {
    let valid = step.split('~').skip(1).all(|rest| rest.starts_with(['0', '1']));
    valid.then(|| step.replace("~1", "/").replace("~0", "~").into())
}

/// Digits without a leading zero; `01` and `-` are not indices.
pub(crate) fn array_index(step: &str) -> Option<usize> {
    let canonical = step == "0" || !step.starts_with(['0', '+']);
    canonical.then(|| step.parse().ok()).flatten()
}
