//! Explains errors that are caused by lookalike characters, such as a curly quote or a no-break space.
//!
//! Such characters come with text that is copied from a web page, a chat or a word processor, and are hard to
//! see in an editor.

const SPACE: &str = "replace it with a plain space";
const QUOTE: &str = "replace it with a straight quote";

/// The name of a lookalike character, and how to correct it. `None` for any other character.
fn describe(character: char) -> Option<String> {
    let (name, remedy) = match character {
        '\u{a0}' | '\u{2007}' | '\u{202f}' => ("a no-break space", SPACE),
        '\u{2000}'..='\u{200a}' | '\u{205f}' | '\u{3000}' => ("a typographic space", SPACE),
        '\u{ad}' | '\u{200b}'..='\u{200f}' | '\u{2060}' | '\u{feff}' => {
            ("an invisible character", "remove it")
        }
        '\u{2018}'..='\u{201f}' | '«' | '»' => ("a curly quote", QUOTE),
        '\u{2010}'..='\u{2015}' | '\u{2212}' => ("a typographic dash", "replace it with `-`"),
        _ => return None,
    };
    Some(format!("{name} (U+{:04X}): {remedy}", u32::from(character)))
}

/// Describes a lookalike character in the line of a syntax error. A parser may report the error one line
/// late, so the line before is searched too.
pub(crate) fn cause_at(text: &str, line: usize, column: usize) -> Option<String> {
    let found_in = |number: usize| {
        let source = text.split('\n').nth(number.checked_sub(1)?)?;
        let at_error = source.chars().nth(column.saturating_sub(1)).filter(|_| number == line);
        // Comments may contain any character.
        let code = source.split('#').next().unwrap_or_default();
        let cause = at_error.into_iter().chain(code.chars()).find_map(describe)?;
        Some(format!("Line {number} has {cause}"))
    };
    found_in(line).or_else(|| found_in(line.saturating_sub(1)))
}

/// Describes a lookalike character in an error's field or message, even if it is escaped as in `\u{a0}`.
pub(crate) fn cause_in(message: &str) -> Option<String> {
    let unescaped = message
        .split("\\u{")
        .skip(1)
        .filter_map(|rest| char::from_u32(u32::from_str_radix(rest.split('}').next()?, 16).ok()?));
    message.chars().chain(unescaped).find_map(describe)
}

/// Describes a lookalike character at the start or end of a text. YAML reads `“text”` without an error,
/// with the quotes as part of the text.
pub fn at_either_end(text: &str) -> Option<String> {
    text.chars().next().into_iter().chain(text.chars().next_back()).find_map(describe)
}
