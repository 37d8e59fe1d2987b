//! Finds values in JSON text without copying them.
//!
//! A parser that builds a tree is not suitable here. JSON-RPC ids must be kept byte for byte, a replay needs
//! their offsets to replace them, and a body of a megabyte must be read within a plugin's time limit. This
//! reader checks only the arrays and objects that it is asked to open. The gateway validates a request in full.

use std::borrow::Cow;
use std::ops::Range;

use crate::json_scanner::{Scanner, Span, is_space};

/// One value, as it is written in its document.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Json<'a> {
    /// Not empty, and without white space around it.
    pub(crate) text: &'a [u8],
    /// Its offset in the document.
    start: usize,
}

/// The members of an object that were asked for.
pub(crate) struct Members<'a, const N: usize> {
    /// One entry for each name, in the order of the names. `None` if the object lacks that field.
    pub(crate) values: [Option<Json<'a>>; N],
    /// One of the names is repeated, or occurs in another letter case. Parsers disagree on such
    /// members: Go's ignores the case.
    pub(crate) is_ambiguous: bool,
}

impl<'a, const N: usize> Members<'a, N> {
    const NONE: Self = Self { values: [None; N], is_ambiguous: false };

    /// Takes note of one member of the object, if `names` has its name.
    fn add(&mut self, names: [&str; N], name: Option<Json<'a>>, value: Json<'a>) {
        let Some(name) = name.and_then(Json::string) else { return };
        for (wanted, found) in names.into_iter().zip(&mut self.values) {
            if name == wanted {
                // If a value was found before, the name is repeated.
                self.is_ambiguous |= found.replace(value).is_some();
            } else {
                self.is_ambiguous |= name.chars().map(fold).eq(wanted.chars().map(fold));
            }
        }
    }
}

/// A lookup met a member on which parsers disagree; see [`Members::is_ambiguous`].
#[derive(Debug)]
pub(crate) struct Ambiguous;

impl<'a> Json<'a> {
    /// The outermost value; `None` if there is only white space.
    pub(crate) fn of(document: &'a [u8]) -> Option<Self> {
        let start = document.iter().position(|byte| !is_space(byte))?;
        let text = document[start..].trim_ascii_end();
        (!text.is_empty()).then_some(Self { text, start })
    }

    /// Its place in the document.
    pub(crate) fn range(self) -> Range<usize> {
        self.start..self.start + self.text.len()
    }

    pub(crate) fn is_null(self) -> bool {
        self.text == b"null"
    }

    pub(crate) fn is_array(self) -> bool {
        self.text.starts_with(b"[")
    }

    pub(crate) fn is_number(self) -> bool {
        matches!(self.text.first(), Some(b'-' | b'0'..=b'9'))
    }

    pub(crate) fn is_string(self) -> bool {
        self.text.starts_with(b"\"")
    }

    /// The content of a string, with its escapes decoded. `None` for any other value.
    pub(crate) fn string(self) -> Option<Cow<'a, str>> {
        let text = str::from_utf8(self.text).ok()?;
        let content = text.strip_prefix('"')?.strip_suffix('"')?;
        if !content.contains('\\') {
            return Some(content.into());
        }
        let Ok(serde_json::Value::String(content)) = serde_json::from_str(text) else {
            return None;
        };
        Some(content.into())
    }

    pub(crate) fn integer(self) -> Option<i64> {
        str::from_utf8(self.text).ok()?.parse().ok()
    }

    /// Looks up the fields with these names. `None` if this value is not a well-formed object.
    pub(crate) fn members<const N: usize>(self, names: [&str; N]) -> Option<Members<'a, N>> {
        let mut members = Members::NONE;
        self.visit(b'{', &mut |name, value| members.add(names, name, value))?;
        Some(members)
    }

    /// As [`Self::members`], and also looks up `inner_names` in the field `outer`. That takes one pass over the
    /// text instead of two. The second result is `None` if that field is not a well-formed object.
    pub(crate) fn nested_members<const N: usize, const M: usize>(
        self,
        names: [&str; N],
        outer: &str,
        inner_names: [&str; M],
    ) -> Option<(Members<'a, N>, Option<Members<'a, M>>)> {
        self.text.starts_with(b"{").then_some(())?;
        let mut members = Members::NONE;
        let mut inner = None;

        let mut scanner = Scanner::new(self.text);
        scanner.open(&mut |name, scanner| {
            let name = name.map(|name| self.child(name));
            let mut value = None;
            if name.and_then(Self::string).as_deref() == Some(outer) {
                (value, inner) = self.next_object(scanner, inner_names).unzip();
            }
            let value = value.or_else(|| scanner.unchecked_value())?;
            members.add(names, name, self.child(value));
            Some(())
        })?;
        scanner.peek().is_none().then_some((members, inner))
    }

    /// The first `count_max` elements of an array; `None` for any other value.
    pub(crate) fn elements(self, count_max: usize) -> Option<Vec<Self>> {
        let mut elements = Vec::new();
        self.visit(b'[', &mut |_, element| {
            if elements.len() < count_max {
                elements.push(element);
            }
        })?;
        Some(elements)
    }

    /// The value at the end of a path of field names and array indices. `Ok(None)` if there is no such value.
    pub(crate) fn at(self, path: &[impl AsRef<str>]) -> Result<Option<Self>, Ambiguous> {
        let mut value = self;
        for step in path.iter().map(AsRef::as_ref) {
            let child = match (value.is_array(), step.parse::<usize>()) {
                (true, Ok(index)) => value
                    .elements(index.saturating_add(1))
                    .and_then(|elements| elements.get(index).copied()),
                _ => match value.members([step]) {
                    Some(members) if members.is_ambiguous => return Err(Ambiguous),
                    members => members.and_then(|members| members.values[0]),
                },
            };
            let Some(child) = child else { return Ok(None) };
            value = child;
        }
        Ok(Some(value))
    }

    /// Skips the next value if it is a well-formed object, and returns its span and its fields with these names.
    /// `scanner` reads the text of `self`.
    fn next_object<const N: usize>(
        self,
        scanner: &mut Scanner<'a>,
        names: [&str; N],
    ) -> Option<(Span, Members<'a, N>)> {
        (scanner.peek()? == b'{').then_some(())?;
        let mut members = Members::NONE;
        let mut ahead = scanner.clone();
        let span = ahead.children(&mut |name, value| {
            members.add(names, name.map(|name| self.child(name)), self.child(value));
        })?;
        *scanner = ahead;
        Some((span, members))
    }

    /// Calls `each` with the name and the value of each child; the elements of an array have no name. `opener`
    /// is `[` or `{`. Returns `None` if the value does not begin with it, or is malformed.
    fn visit(self, opener: u8, each: &mut dyn FnMut(Option<Self>, Self)) -> Option<()> {
        (self.text.first() == Some(&opener)).then_some(())?;
        let mut scanner = Scanner::new(self.text);
        scanner.children(&mut |name, value| {
            each(name.map(|name| self.child(name)), self.child(value))
        })?;
        // Nothing may follow the closing bracket.
        scanner.peek().is_none().then_some(())
    }

    fn child(self, span: Span) -> Self {
        Self { start: self.start + span.start, text: &self.text[span] }
    }
}

/// Appends `text` as a JSON string.
pub(crate) fn write_string(text: &str, out: &mut Vec<u8>) {
    out.extend(serde_json::Value::from(text).to_string().into_bytes());
}

/// Unicode's simple case folding, for the characters that it maps to ASCII. Besides `A` to `Z`, these are the
/// long s (U+017F) and the Kelvin sign (U+212A).
fn fold(character: char) -> char {
    match character {
        '\u{17f}' => 's',
        '\u{212a}' => 'k',
        other => other.to_ascii_lowercase(),
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::{btree_map, vec};
    use proptest::prelude::*;
    use serde_json::Value;

    use super::*;

    fn json(text: &str) -> Json<'_> {
        Json::of(text.as_bytes()).expect("a value")
    }

    #[test]
    fn a_member_in_another_case_or_twice_is_ambiguous() {
        let is_ambiguous = |text| json(text).members(["params"]).expect("an object").is_ambiguous;
        for text in [r#"{"Params":1}"#, r#"{"paramſ":1}"#, r#"{"params":1,"p\u0061rams":2}"#] {
            assert!(is_ambiguous(text), "{text}");
        }
        assert!(!is_ambiguous(r#"{"params":{"Params":1},"param":2,"A":3,"a":4}"#));
    }

    #[test]
    fn a_malformed_object_has_no_members() {
        for text in ["{", "}", r#"{"a":1,}"#, r#"{"a" 1}"#, r#"{"a":[1}"#, r#"{"a":1} {}"#, "{a:1}"]
        {
            assert!(json(text).members(["a"]).is_none(), "{text}");
        }
    }

    fn any_json() -> impl Strategy<Value = Value> {
        let text = || "[a-c\"\\\\{}\\[\\],: \né]{0,5}(x{40}[\"\\\\]?)?";
        let leaf = prop_oneof![
            Just(Value::Null),
            any::<bool>().prop_map(Value::from),
            any::<i64>().prop_map(Value::from),
            text().prop_map(Value::from),
        ];
        leaf.prop_recursive(4, 32, 4, move |inner| {
            prop_oneof![
                vec(inner.clone(), 0..4).prop_map(Value::from),
                btree_map(text(), inner, 0..4).prop_map(Value::from_iter),
            ]
        })
    }

    fn assert_same(document: &[u8], found: Json<'_>, expected: &Value) {
        assert_eq!(&document[found.range()], found.text);
        assert_eq!(&serde_json::from_slice::<Value>(found.text).expect("JSON"), expected);
        assert_eq!(found.string().as_deref(), expected.as_str());
        let members = expected.as_object().into_iter().flatten();
        let elements = expected.as_array().into_iter().flatten().enumerate();
        let children = members.map(|(name, child)| (name.clone(), child));
        for (step, child) in children.chain(elements.map(|(at, child)| (at.to_string(), child))) {
            assert_same(document, found.at(&[step]).expect("one member").expect("found"), child);
        }
    }

    proptest! {
        #[test]
        fn fuzz_every_value_is_found_as_serde_json_reads_it(value in any_json(), pretty: bool) {
            let text = if pretty { format!(" {value:#}\n") } else { value.to_string() };
            assert_same(text.as_bytes(), json(&text), &value);
        }

        #[test]
        fn fuzz_one_pass_finds_what_two_find(
            text in r#"\{("[aAb]":(1|\[1\]|\{("[aAb]":(1|\{\}|\[\}),){0,2}("b":2)?[}\]]),){0,3}"c":1\}"#,
        ) {
            fn shown(members: Members<'_, 1>) -> (Option<Range<usize>>, bool) {
                (members.values[0].map(Json::range), members.is_ambiguous)
            }
            let in_one = json(&text).nested_members(["a"], "a", ["b"]);
            let in_two = json(&text).members(["a"]).map(|outer| {
                let inner = outer.values[0].and_then(|value| value.members(["b"]));
                (shown(outer), inner.map(shown))
            });
            prop_assert_eq!(in_one.map(|(outer, inner)| (shown(outer), inner.map(shown))), in_two);
        }

        #[test]
        fn fuzz_values_of_malformed_text_lie_inside_it(text in "[\\[{][a1\"\\\\{}\\[\\],: ]{0,16}[\\]}]") {
            let root = json(&text);
            let members = root.members(["a"]).and_then(|members| members.values[0]);
            for value in root.elements(8).into_iter().flatten().chain(members) {
                prop_assert_eq!(&text.as_bytes()[value.range()], value.text);
            }
        }
    }
}
