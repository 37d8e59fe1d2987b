//! Extracts the *inline values* of a mutation: the literals in its text, such as the 2 in `adjust(delta: 2)`.
//! They are part of its key, like the values in `variables`.
//!
//! Only the outermost arguments count. Those below a field that has arguments only shape the response. White
//! space, commas, comments and the order of arguments and object fields are ignored, so that a rebuilt client
//! keeps its keys. Fragments are not read.
//!
//! What is ignored here cannot make a mutation run twice. If two different texts get the same key, their
//! fingerprints differ, and the second is refused with 422.

use std::iter::Peekable;

use crate::document::string_length;

/// The longest operation that is read.
const OPERATION_BYTES_MAX: usize = 256 << 10;

/// The deepest nesting of lists and objects in one value.
const DEPTH_MAX: usize = 32;

/// What distinguishes a mutation from others that have the same name and variables.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Inline {
    /// The literal keys of its `@idempotent` directives.
    Keys(String),
    /// Its arguments and the defaults of its variables, in canonical form.
    Values(String),
}

/// Reads the inline values. `operation` is the document's text after the keyword `mutation`. Returns `None` if
/// the operation has no literal value, is too long, or cannot be parsed.
pub(crate) fn read(operation: &str) -> Option<Inline> {
    if operation.len() > OPERATION_BYTES_MAX {
        return None;
    }
    let mut reader = Reader { tokens: Tokens(operation).peekable(), has_literal: false };
    let (mut values, mut keys) = (String::new(), String::new());
    // `depth` counts the open `{`. `has_arguments` says whether the latest field had arguments.
    let (mut depth, mut has_arguments) = (0_usize, false);
    // The latest name, to which a following `(` belongs, and whether it came after `@`.
    let (mut name, mut is_directive) = ("", false);
    loop {
        match reader.tokens.next()? {
            "@" => (name, is_directive) = (reader.tokens.next()?, true),
            // Before the operation's body, parentheses hold the definitions of its variables.
            "(" if depth == 0 && !is_directive => values += &reader.defaults()?,
            "(" => {
                let arguments = reader.members(")", 0)?;
                if is_directive && name == "idempotent" {
                    keys.extend(arguments.iter().filter_map(literal_key));
                }
                has_arguments |= !is_directive;
                values += &format!("{}({})", core::mem::take(&mut name), joined(&arguments));
            }
            // The selection below a field with arguments only shapes the response.
            "{" if has_arguments => reader.skip_selection()?,
            "{" => depth += 1,
            // The end of the operation.
            "}" if depth <= 1 => break,
            "}" => depth -= 1,
            other => (name, is_directive, has_arguments) = (other, false, false),
        }
    }
    match keys.is_empty() {
        true => reader.has_literal.then_some(Inline::Values(values)),
        false => Some(Inline::Keys(keys)),
    }
}

/// The value of an argument of `@idempotent`, with its quotes, if the argument is `key` and a non-empty string.
fn literal_key<'a>((name, value): &'a (&str, String)) -> Option<&'a str> {
    let is_text = value.starts_with('"') && !value.trim_matches('"').is_empty();
    (*name == "key" && is_text).then_some(value)
}

fn joined(members: &[(&str, String)]) -> String {
    members.iter().flat_map(|(name, value)| [name, ":", value, ","]).collect()
}

struct Reader<'a> {
    tokens: Peekable<Tokens<'a>>,
    /// Whether any value so far contained a literal, and not only variables.
    has_literal: bool,
}

impl<'a> Reader<'a> {
    /// Reads the definitions of variables, and returns their defaults.
    fn defaults(&mut self) -> Option<String> {
        let (mut defaults, mut variable) = (Vec::new(), "");
        loop {
            match self.tokens.next()? {
                "$" => variable = self.tokens.next()?,
                "=" => defaults.push((variable, self.value(0)?)),
                // Skip the arguments of a directive on a variable.
                "(" => drop(self.members(")", 0)?),
                ")" => break,
                _ => {}
            }
        }
        defaults.sort_unstable();
        Some(joined(&defaults))
    }

    /// Reads pairs `name: value` up to the token `end`, and returns them sorted.
    fn members(&mut self, end: &str, depth: usize) -> Option<Vec<(&'a str, String)>> {
        let mut members = Vec::new();
        while self.tokens.next_if_eq(&end).is_none() {
            let name = self.tokens.next()?;
            self.tokens.next_if_eq(&":")?;
            members.push((name, self.value(depth)?));
        }
        members.sort_unstable();
        Some(members)
    }

    /// Reads one value, and returns its canonical text. `depth` counts the lists and objects around it.
    fn value(&mut self, depth: usize) -> Option<String> {
        if depth > DEPTH_MAX {
            return None;
        }
        Some(match self.tokens.next()? {
            "$" => format!("${}", self.tokens.next()?),
            "{" => format!("{{{}}}", joined(&self.members("}", depth + 1)?)),
            "[" => {
                let mut list = String::from("[");
                while self.tokens.next_if_eq(&"]").is_none() {
                    list += &self.value(depth + 1)?;
                    list.push(',');
                }
                list + "]"
            }
            literal => {
                self.has_literal = true;
                literal.to_owned()
            }
        })
    }

    /// Skips to the end of the selection that has just begun.
    fn skip_selection(&mut self) -> Option<()> {
        let mut depth = 1_usize;
        while depth > 0 {
            match self.tokens.next()? {
                "{" => depth += 1,
                "}" => depth -= 1,
                _ => {}
            }
        }
        Some(())
    }
}

/// Splits the remaining text into names, numbers, strings and punctuation. It skips what GraphQL ignores: white
/// space, commas, comments and byte order marks.
struct Tokens<'a>(&'a str);

impl<'a> Iterator for Tokens<'a> {
    type Item = &'a str;

    fn next(&mut self) -> Option<&'a str> {
        let is_of_word = |c: char| c.is_ascii_alphanumeric() || matches!(c, '_' | '-' | '+' | '.');
        loop {
            let rest = self.0.trim_start_matches([' ', '\t', '\n', '\r', ',', '\u{feff}']);
            let length = match rest.chars().next()? {
                '#' => rest.find(['\n', '\r']).unwrap_or(rest.len()),
                '"' => string_length(rest),
                first if is_of_word(first) => rest.find(|c| !is_of_word(c)).unwrap_or(rest.len()),
                first => first.len_utf8(),
            };
            let (token, after) = rest.split_at(length);
            self.0 = after;
            if !token.starts_with('#') {
                return Some(token);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn variables_and_the_arguments_of_the_answer_are_no_inline_values() {
        for operation in [
            "Pay { pay }",
            "Pay($a: In!) { pay(input: {a: $a, b: [$a]}) { image(size: 5) } }",
            "Pay($k: ID) { pay(a: $a) @idempotent(key: $k) { id } }",
            "Pay { pay } mutation Other { pay(a: 1) }",
            "Pay { pay(a: 1",
        ] {
            assert_eq!(read(operation), None, "{operation}");
        }
        let nested = format!("{}1{}", "[".repeat(DEPTH_MAX + 1), "]".repeat(DEPTH_MAX + 1));
        assert_eq!(read(&format!("{{ pay(a: {nested}) }}")), None);
    }

    #[test]
    fn other_values_differ_and_another_layout_does_not() {
        let all = [
            "{ pay(a: 1) }",
            "{ pay(a: -1) }",
            "{ pay(b: 1) }",
            "{ refund(a: 1) }",
            "{ pay(a: [1, 2]) }",
            "{ pay(a: [12]) }",
            r#"{ pay(a: "1 2") }"#,
            r#"{ pay(a: "12") }"#,
            "{ cart { pay(a: 2) } }",
            "{ pay(a: 1) { id } pay(a: 2) }",
            "($a: Int = 1) { pay(a: $a) }",
            "($a: Int = 2) { pay(a: $a) }",
        ]
        .map(|operation| read(operation).expect(operation));
        for (index, one) in all.iter().enumerate() {
            assert!(!all[..index].contains(one), "{one:?}");
        }
        assert_eq!(
            read("P{pay(a:1,b:{c:X,d:2}){id}}"),
            read("P { # )\n paid: pay(b: {d: 2 c: X} a: 1) { id image(size: 5) } __typename }")
        );
    }

    #[test]
    fn a_literal_key_stands_for_all_values() {
        let key = Some(Inline::Keys(r#""k""#.into()));
        assert_eq!(read(r#"P { pay(a: 1) @idempotent(key: "k") { id } }"#), key);
        assert_eq!(read(r#"@idempotent(key: "k") { pay(a: 2) }"#), key);
        let empty = read(r#"P { pay(a: 1) @idempotent(key: "") }"#);
        assert!(matches!(empty, Some(Inline::Values(_))), "{empty:?}");
    }

    proptest! {
        #[test]
        fn fuzz_what_graphql_ignores_does_not_count(
            tokens in proptest::collection::vec(r#"[(){}\[\]@$:=aé1]|"[a #]"|key|idempotent"#, 0..24),
            text in r#"[(){}\[\]@$:="\\#aé1 ]{0,24}"#,
        ) {
            let operation = |gap: &str| format!("{{ pay(a: {}) }}", tokens.join(gap));
            prop_assert_eq!(read(&operation(" ")), read(&operation(",\t# }\n")));
            prop_assert!(read(&text).is_none() || text.contains('}'), "no end");
        }
    }
}
