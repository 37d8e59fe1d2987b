//! Parsers for TOML, YAML and JSON, as formats for the configuration library figment.
//!
//! Figment's own formats are not used: its YAML parser is unmaintained, and its TOML parser is an
//! old major version. The parsers here also report the position of a syntax error.

use std::fmt;

use figment::providers::Format;
use serde::de::DeserializeOwned;

use crate::lookalike;

/// A file that cannot be read or parsed.
#[derive(Debug)]
pub struct SyntaxError {
    /// Line and column, starting at 1, if the parser reports them.
    pub at: Option<(usize, usize)>,
    /// The message, on one line.
    pub message: String,
}

impl SyntaxError {
    /// Adds the likely cause, if `text` has a lookalike character near the error, such as a curly quote.
    #[must_use]
    pub fn with_cause(self, text: &str) -> Self {
        match self.at.and_then(|(line, column)| lookalike::cause_at(text, line, column)) {
            Some(cause) => Self { message: format!("{}. {cause}", self.message), ..self },
            None => self,
        }
    }
}

impl fmt::Display for SyntaxError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some((line, column)) = self.at {
            write!(f, "line {line}, column {column}: ")?;
        }
        f.write_str(&self.message)
    }
}

impl std::error::Error for SyntaxError {}

impl serde::de::Error for SyntaxError {
    fn custom<T: fmt::Display>(message: T) -> Self {
        Self { at: None, message: one_line(&message.to_string()) }
    }
}

/// Replaces control characters, because errors are listed one on each line.
fn one_line(text: &str) -> String {
    text.split(|character: char| character.is_control())
        .map(str::trim)
        .collect::<Vec<_>>()
        .join(" ")
}

/// TOML 1.1.
pub struct Toml;

impl Format for Toml {
    type Error = SyntaxError;
    const NAME: &'static str = "TOML";

    fn from_str<T: DeserializeOwned>(text: &str) -> Result<T, SyntaxError> {
        toml::from_str(text).map_err(|error| {
            let at = error.span().map(|span| position(text, span.start));
            SyntaxError { at, message: one_line(error.message()) }.with_cause(text)
        })
    }
}

/// Strict YAML: `no` is a string and not `false`, and an unknown tag is an error. The parser limits
/// nesting, aliases and the number of nodes.
pub struct Yaml;

impl Format for Yaml {
    type Error = SyntaxError;
    const NAME: &'static str = "YAML";

    fn from_str<T: DeserializeOwned>(text: &str) -> Result<T, SyntaxError> {
        let options = serde_saphyr::options! {
            strict_booleans: true,
            reject_unsupported_tags: true,
            with_snippet: false,
        };
        serde_saphyr::from_str_with_options(text, options).map_err(|error| {
            let at = error
                .location()
                .map(|at| (saturating_usize(at.line()), saturating_usize(at.column())));
            // Remove the position from the message, because `at` has it.
            let formatter = serde_saphyr::UserMessageFormatter;
            let rendered = error.without_snippet().render_with_formatter(&formatter);
            let message = match rendered.rfind(" at line ") {
                Some(tail) => &rendered[..tail],
                None => &rendered,
            };
            SyntaxError { at, message: one_line(message) }.with_cause(text)
        })
    }
}

/// JSON.
pub struct Json;

impl Format for Json {
    type Error = SyntaxError;
    const NAME: &'static str = "JSON";

    fn from_str<T: DeserializeOwned>(text: &str) -> Result<T, SyntaxError> {
        serde_json::from_str(text).map_err(|error| json_error(text, &error))
    }
}

/// Converts the error that `serde_json` has found in `text`.
pub fn json_error(text: &str, error: &serde_json::Error) -> SyntaxError {
    let rendered = error.to_string();
    // Remove the position from the message, because `at` has it.
    let message = rendered.rfind(" at line ").map_or(&*rendered, |tail| &rendered[..tail]);
    let at = Some((error.line(), error.column()));
    SyntaxError { at, message: one_line(message) }.with_cause(text)
}

/// The text in double quotes, escaped so that TOML, YAML and JSON all read it back unchanged.
pub fn quoted(text: &str) -> String {
    let mut out = String::from('"');
    for character in text.chars() {
        // YAML 1.1 reads the first two of these characters as line breaks, and does not allow the others.
        let is_special =
            matches!(character, '\u{2028}' | '\u{2029}' | '\u{feff}' | '\u{fffe}' | '\u{ffff}');
        match character {
            '"' | '\\' => out.extend(['\\', character]),
            '\n' => out.push_str("\\n"),
            _ if is_special || character.is_control() => {
                out.push_str(&format!("\\u{:04x}", u32::from(character)));
            }
            _ => out.push(character),
        }
    }
    out + "\""
}

fn saturating_usize(n: u64) -> usize {
    usize::try_from(n).unwrap_or(usize::MAX)
}

/// Line and column of a byte offset, both from 1; the column counts characters.
pub fn position(text: &str, offset: usize) -> (usize, usize) {
    let before = &text[..text.floor_char_boundary(offset)];
    let line_start = before.rfind('\n').map_or(0, |at| at + 1);
    (before.matches('\n').count() + 1, before[line_start..].chars().count() + 1)
}

#[cfg(test)]
mod tests {
    use super::*;
    use figment::value::Dict;

    #[test]
    fn a_syntax_error_says_where_it_is() {
        let toml = Toml::from_str::<Dict>("a = 1\nb = = 2\n").expect_err("not TOML");
        assert_eq!(toml.at.map(|at| at.0), Some(2), "{toml}");
        let yaml = Yaml::from_str::<Dict>("a: 1\nb: [1, 2\nc: {\n").expect_err("not YAML");
        assert!(yaml.at.is_some(), "{yaml}");
        assert!(!yaml.to_string().contains('\n'));
        let json = Json::from_str::<Dict>("{\n  \"a\": 1,\n}").expect_err("not JSON");
        assert_eq!(json.to_string(), "line 3, column 1: trailing comma");
    }

    #[test]
    fn yaml_duplicates_and_old_booleans_are_not_misread() {
        assert!(Yaml::from_str::<Dict>("a: 1\na: 2\n").is_err());
        let dict = Yaml::from_str::<Dict>("country: no\n").expect("YAML");
        assert_eq!(dict["country"].as_str(), Some("no"));
    }

    #[test]
    fn quoted_text_is_read_back_unchanged_in_every_syntax() {
        let text: String = ('\0'..='\u{17f}').chain("\u{2028}\u{feff}\u{ffff}🦀".chars()).collect();
        let written = quoted(&text);
        for dict in [
            Toml::from_str::<Dict>(&format!("a = {written}")),
            Yaml::from_str(&format!("a: {written}")),
            Json::from_str(&format!("{{\"a\": {written}}}")),
        ] {
            assert_eq!(dict.expect("valid")["a"].as_str(), Some(&*text));
        }
    }

    #[test]
    fn positions_count_characters_from_one() {
        assert_eq!(position("é=\nab", 0), (1, 1));
        assert_eq!(position("é=\nab", 2), (1, 2));
        assert_eq!(position("é=\nab", 5), (2, 2));
        assert_eq!(position("x", 99), (1, 2));
    }
}
