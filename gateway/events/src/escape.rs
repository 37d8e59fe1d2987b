//! Makes text from events safe to print.

/// Escapes control characters, Unicode line separators, and the characters that change the direction of text.
pub(crate) fn escaped(text: &str) -> String {
    let is_special = |character: char| {
        character.is_control()
            || matches!(character, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
    };
    let escape = |character: char| {
        if is_special(character) {
            character.escape_default().collect()
        } else {
            character.to_string()
        }
    };
    text.chars().map(escape).collect()
}
