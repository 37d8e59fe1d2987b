//! Reads a string from the JSON body that is too long for the gateway to look up.
//!
//! The body is read in chunks, and only that string is kept. The whole body, parsed, would need several times its size,
//! which is more than the plugin's memory limit.

use std::fmt;
use std::io::{self, BufReader, Read};

use oncegate_plugin_sdk::body;
use serde::de::{DeserializeSeed, Deserializer, MapAccess, SeqAccess, Visitor};

/// The most that one call of `body::read` returns.
const CHUNK_BYTES: usize = 64 << 10;

/// The string at a JSON pointer without escapes. `None` if no string is there, or the body is not JSON.
pub(crate) fn at(pointer: &str) -> Option<String> {
    find(BufReader::with_capacity(CHUNK_BYTES, Body { offset: 0 }), pointer)
}

fn find(json: impl Read, pointer: &str) -> Option<String> {
    let path: Vec<&str> = pointer.split('/').skip(1).collect();
    let mut parser = serde_json::Deserializer::from_reader(json);
    let text = Search(Some(&path)).deserialize(&mut parser).ok()?;
    parser.end().ok()?;
    text
}

struct Body {
    offset: u64,
}

impl Read for Body {
    fn read(&mut self, mut buffer: &mut [u8]) -> io::Result<usize> {
        let length = u32::try_from(buffer.len()).unwrap_or(u32::MAX);
        let chunk = body::read(self.offset, length).map_err(|_| io::ErrorKind::Other)?;
        self.offset += chunk.len() as u64;
        io::Write::write(&mut buffer, &chunk)
    }
}

/// Has the path from the current value to the wanted one. With `None`, the value is only checked.
#[derive(Clone, Copy)]
struct Search<'a>(Option<&'a [&'a str]>);

impl Search<'_> {
    /// The search in the member or element with this name.
    fn below(self, name: &str) -> Self {
        Self(self.0.and_then(|path| path.split_first()).filter(|it| *it.0 == name).map(|it| it.1))
    }
}

impl<'de> DeserializeSeed<'de> for Search<'_> {
    type Value = Option<String>;

    fn deserialize<D: Deserializer<'de>>(self, parser: D) -> Result<Self::Value, D::Error> {
        parser.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Search<'_> {
    type Value = Option<String>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("any JSON value")
    }

    fn visit_str<E>(self, text: &str) -> Result<Self::Value, E> {
        Ok(self.0.is_some_and(<[&str]>::is_empty).then(|| text.to_owned()))
    }

    /// If a name is repeated, its last value counts.
    fn visit_map<A: MapAccess<'de>>(self, mut members: A) -> Result<Self::Value, A::Error> {
        let mut found = None;
        while let Some(name) = members.next_key::<String>()? {
            let search = self.below(&name);
            let text = members.next_value_seed(search)?;
            if search.0.is_some() {
                found = text;
            }
        }
        Ok(found)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut elements: A) -> Result<Self::Value, A::Error> {
        let mut found = None;
        for index in 0_usize.. {
            let search = if self.0.is_some() { self.below(&index.to_string()) } else { self };
            let Some(text) = elements.next_element_seed(search)? else { break };
            found = found.or(text);
        }
        Ok(found)
    }

    fn visit_unit<E>(self) -> Result<Self::Value, E> {
        Ok(None)
    }

    fn visit_bool<E>(self, _: bool) -> Result<Self::Value, E> {
        Ok(None)
    }

    fn visit_i64<E>(self, _: i64) -> Result<Self::Value, E> {
        Ok(None)
    }

    fn visit_u64<E>(self, _: u64) -> Result<Self::Value, E> {
        Ok(None)
    }

    fn visit_f64<E>(self, _: f64) -> Result<Self::Value, E> {
        Ok(None)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;

    /// Keys depend on this.
    #[test]
    fn it_finds_the_same_string_as_a_parser_of_the_whole_body() {
        let bodies = [
            r#"{"variables":{"query":"inner","a":[1,-2,0.5,true,null]},"query":"a\n\"b\""}"#,
            r#"[{"query":"first"},{"query":"second"},7]"#,
            r#"{"query":"first","query":"last"}"#,
            r#"{"query":"first","query":{"query":"inner"}}"#,
            r#"{"query":"text","other":"\ud800"}"#,
            r#"{"query":"text"} more"#,
            r#"{"query":"text""#,
        ];
        for body in bodies {
            for pointer in ["/query", "/1/query", "/variables/query", "/id"] {
                let whole: Value = serde_json::from_str(body).unwrap_or_default();
                let expected = whole.pointer(pointer).and_then(Value::as_str);
                assert_eq!(find(body.as_bytes(), pointer).as_deref(), expected, "{body} {pointer}");
            }
        }
    }
}
