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

/// The operation with this name, or without a name the first one. The syntax is not validated: for an invalid
/// document, this returns whatever looks like an operation.
pub(crate) fn find<'a>(document: &'a str, name: Option<&str>) -> Option<Operation<'a>> {
    let is_wanted = |operation: &Operation<'_>| name.is_none() || operation.name == name;
    operations(document, is_wanted).into_iter().find(is_wanted)
}

/// The operations of a document, in order. It stops before the body of one that `is_last`, which may be long.
fn operations(document: &str, is_last: impl Fn(&Operation<'_>) -> bool) -> Vec<Operation<'_>> {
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
                if found.last().is_some_and(&is_last) {
                    break;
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
    // An ordinary escape includes the byte after its backslash.
    let escape_bytes = escape.len().max(2);

    let mut at = quote.len();
    while let Some(rest) = text.as_bytes().get(at..).filter(|rest| !rest.is_empty()) {
        match rest[0] {
            b'"' if rest.starts_with(quote.as_bytes()) => return at + quote.len(),
            b'\\' if rest.starts_with(escape.as_bytes()) => at += escape_bytes,
            _ => at += 1,
        }
    }
    text.len()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(document: &str, expected: &[(Kind, Option<&str>)]) {
        let found: Vec<_> =
            operations(document, |_| false).iter().map(|o| (o.kind, o.name)).collect();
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
    fn the_wanted_operation_is_found_among_others() {
        let document = "fragment F on M { a } query A($b: B) { a } mutation C { c } query C { d }";
        let kind = |name| find(document, name).map(|operation| operation.kind);
        assert_eq!([None, Some("A")].map(kind), [Some(Kind::Query); 2]);
        assert_eq!([Some("C"), Some("F")].map(kind), [Some(Kind::Mutation), None]);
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
            operations(document, |_| false);
        }
        check("}}} mutation A { a }", &[(Kind::Mutation, Some("A"))]);
    }
}
