//! Lists the operations in a GraphQL document, with their kinds and names.
//!
//! This is not a full parser. It skips the body of each operation, and knows only names, strings, comments and
//! brackets (GraphQL specification of October 2021, section 2).

/// What an operation does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Query,
    Mutation,
    Subscription,
}

/// One operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Operation<'a> {
    pub(crate) kind: Kind,
    pub(crate) name: Option<&'a str>,
    /// The rest of the document after its keyword.
    pub(crate) rest: &'a str,
}

/// The operations of a document, in order. The syntax is not validated: for an invalid document, this returns
/// whatever looks like an operation.
pub(crate) fn operations(document: &str) -> Vec<Operation<'_>> {
    let mut found: Vec<Operation<'_>> = Vec::new();
    // `is_name_next`: an operation's keyword was just read, so a name that follows is the operation's name.
    // `has_head`: a definition has begun with a keyword, such as `mutation` or `fragment`, and the `{` of its
    // body has not been read yet.
    let (mut is_name_next, mut has_head) = (false, false);
    let mut depth = 0_usize;
    let mut rest = document;
    while let Some(first) = rest.chars().next() {
        // The length of the next token: a comment, a string, a name, or any single character.
        let length = match first {
            '#' => rest.find(['\n', '\r']).unwrap_or(rest.len()),
            '"' => string_length(rest),
            '_' | 'a'..='z' | 'A'..='Z' => {
                let is_other = |c: char| !c.is_ascii_alphanumeric() && c != '_';
                rest.find(is_other).unwrap_or(rest.len())
            }
            _ => first.len_utf8(),
        };
        let (token, after) = rest.split_at(length);
        rest = after;
        match first {
            '{' | '(' | '[' => {
                // A body without a keyword before it is the short form of a query: `{ user { id } }`.
                if depth == 0 && first == '{' && !std::mem::take(&mut has_head) {
                    found.push(Operation { kind: Kind::Query, name: None, rest });
                }
                is_name_next = false;
                depth += 1;
            }
            '}' | ')' | ']' => depth = depth.saturating_sub(1),
            '_' | 'a'..='z' | 'A'..='Z' if depth == 0 => {
                if std::mem::take(&mut is_name_next) {
                    if let Some(last) = found.last_mut() {
                        last.name = Some(token);
                    }
                } else if !has_head {
                    has_head = true;
                    if let Some(kind) = kind(token) {
                        found.push(Operation { kind, name: None, rest });
                        is_name_next = true;
                    }
                }
            }
            _ => {}
        }
    }
    found
}

fn kind(word: &str) -> Option<Kind> {
    match word {
        "query" => Some(Kind::Query),
        "mutation" => Some(Kind::Mutation),
        "subscription" => Some(Kind::Subscription),
        _ => None,
    }
}

/// The length in bytes of the string at the start of `text`, including its quotes. An unterminated string
/// extends to the end of `text`.
pub(crate) fn string_length(text: &str) -> usize {
    // In a block string (`"""`), the only escape is `\"""`. In an ordinary string, `\` escapes any character.
    let (quote, escape) = match text.starts_with("\"\"\"") {
        true => ("\"\"\"", "\\\"\"\""),
        false => ("\"", "\\"),
    };
    let mut at = quote.len();
    while let Some(rest) = text.get(at..).filter(|rest| !rest.is_empty()) {
        if rest.starts_with(quote) {
            return at + quote.len();
        }
        let escaped = rest.starts_with(escape);
        at += if escaped { escape.len() } else { 0 };
        // Skip one character: an ordinary one, or the one after a `\`. The escape `\"""` is already complete.
        let skips_character = !escaped || escape.len() == 1;
        let next = text.get(at..).and_then(|rest| rest.chars().next());
        at += next.filter(|_| skips_character).map_or(0, char::len_utf8);
    }
    text.len()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(document: &str, expected: &[(Kind, Option<&str>)]) {
        let found: Vec<_> = operations(document).iter().map(|o| (o.kind, o.name)).collect();
        assert_eq!(found, expected, "{document}");
    }

    #[test]
    fn operations_are_found_by_kind_and_name() {
        use Kind::{Mutation, Query, Subscription};
        check("{ a }", &[(Query, None)]);
        check("query { a }", &[(Query, None)]);
        check("query query { a }", &[(Query, Some("query"))]);
        check("mutation Pay($a: In = {b: [1]}) @x(y: {z: 1}) { pay }", &[(Mutation, Some("Pay"))]);
        check(
            "# mutation No { a }\nfragment mutation on M { query } subscription S { a } mutation T{b}",
            &[(Subscription, Some("S")), (Mutation, Some("T"))],
        );
    }

    #[test]
    fn strings_hide_what_is_in_them() {
        use Kind::Mutation;
        check(r#"mutation A { a(t: "} query B { \" ") }"#, &[(Mutation, Some("A"))]);
        check(
            "mutation A { a(t: \"\"\"} \\\"\"\" query B {\"\"\") } mutation C { d }",
            &[(Mutation, Some("A")), (Mutation, Some("C"))],
        );
    }

    #[test]
    fn anything_else_ends_without_a_panic() {
        for document in
            ["", "}", "\"", "\"\\", "\"\"\"", "\"\"\"\\\"\"\"", "ü { é", "mutation", "((("]
        {
            operations(document);
        }
        check("}}} mutation A { a }", &[(Kind::Mutation, Some("A"))]);
    }
}
