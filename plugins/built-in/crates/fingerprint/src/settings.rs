//! The configuration of this plugin.

use oncegate_plugin_sdk::words::{self, NOT_A_POINTER, is_pointer};
use oncegate_plugin_sdk::{Bounds, Config, EmptyValues, Part, Problem};

/// A part that only this plugin has. The gateway has no part for the host, so it is added as text.
const HOST: &str = "host";

/// What may be set, with its defaults.
#[derive(Debug, PartialEq)]
pub(crate) struct Settings {
    /// What the key is made from; at least one.
    pub(crate) parts: Vec<Part>,
    /// Whether the host that the client asked for is part of the key too.
    pub(crate) has_host: bool,
    /// What to do when a part that was asked for by name is not there: pass.
    pub(crate) absent: Absent,
    pub(crate) empty: EmptyValues,
    pub(crate) bounds: Bounds,
}

/// A named part (a header, a parameter, a JSON value, the caller) is missing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Absent {
    /// There is no key here. The default, since the alternative is one key for every request
    /// that lacks the value.
    Pass,
    /// Answer 400.
    Reject,
    /// "Not there" counts as a value.
    Include,
}

impl Settings {
    /// Reads the JSON text, naming every mistake.
    pub(crate) fn read(config: &str) -> Result<Self, Vec<Problem>> {
        let mut config = Config::read(config)?;
        let words = config.texts("parts").unwrap_or_default();
        let ignore = config.texts("ignore").unwrap_or_default();
        let absent = config.text("absent");
        let empty = EmptyValues::read(&mut config);
        let bounds = Bounds::read(&mut config);

        let parts = read_parts(&mut config, &words, &ignore);
        check_ignore(&mut config, &words, &ignore);
        let absent = read_absent(&mut config, absent.as_deref());
        config.finish()?;
        let has_host = words.iter().any(|word| word == HOST);
        Ok(Self { parts, has_host, absent, empty, bounds })
    }
}

/// `body-json` or `form` together with `ignore` is one part: the body without those values.
fn read_parts(config: &mut Config, words: &[String], ignore: &[String]) -> Vec<Part> {
    if words.iter().all(|word| word == HOST) {
        config.problem(
            "/parts",
            "at least one part is needed, because otherwise all requests would get the same key",
        );
    }
    let mut found = Vec::with_capacity(words.len());
    for (index, word) in words.iter().enumerate().filter(|(_, word)| *word != HOST) {
        match words::parse(word) {
            Ok(Part::BodyJson) if !ignore.is_empty() => {
                found.push(Part::JsonWithout(ignore.to_vec()));
            }
            Ok(Part::FormWithout(_)) => found.push(Part::FormWithout(ignore.to_vec())),
            Ok(part) => found.push(part),
            Err(message) => config.problem(&format!("/parts/{index}"), &message),
        }
    }
    found
}

/// What is ignored of JSON is named by pointers, of a form by the names of its fields.
fn check_ignore(config: &mut Config, words: &[String], ignore: &[String]) {
    let has = |wanted: &str| words.iter().any(|word| word == wanted);
    match (has("body-json"), has("form")) {
        (true, false) => {
            for (index, pointer) in ignore.iter().enumerate() {
                if !is_pointer(pointer) {
                    config.problem(&format!("/ignore/{index}"), NOT_A_POINTER);
                }
            }
        }
        (false, true) => {}
        (true, true) | (false, false) if ignore.is_empty() => {}
        (true, true) | (false, false) => {
            config.problem("/ignore", "needs one of the parts \"body-json\" and \"form\"");
        }
    }
}

fn read_absent(config: &mut Config, word: Option<&str>) -> Absent {
    match word {
        None | Some("pass") => Absent::Pass,
        Some("reject") => Absent::Reject,
        Some("include") => Absent::Include,
        Some(_) => {
            config.problem("/absent", "must be \"pass\", \"reject\" or \"include\"");
            Absent::Reject
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mistakes(config: &str, expected: &[&str]) {
        let problems = Settings::read(config).expect_err(config);
        let places: Vec<&str> = problems.iter().map(|problem| problem.at.as_str()).collect();
        assert_eq!(places, expected, "{config}");
    }

    #[test]
    fn ignored_values_are_left_out_of_the_json() {
        let settings = Settings::read(r#"{"parts":["method","body-json"],"ignore":["/sent_at"]}"#)
            .expect("settings");
        let without = Part::JsonWithout(vec!["/sent_at".into()]);
        assert_eq!(settings.parts, [Part::Method, without]);
    }

    #[test]
    fn ignored_fields_are_left_out_of_a_form() {
        let parts = |config| Settings::read(config).expect("settings").parts;
        let without = |names: &[&str]| {
            Part::FormWithout(names.iter().map(|name| (*name).to_owned()).collect())
        };
        assert_eq!(parts(r#"{"parts":["form"]}"#), [without(&[])]);
        assert_eq!(parts(r#"{"parts":["form"],"ignore":["sent_at"]}"#), [without(&["sent_at"])]);
    }

    #[test]
    fn mistakes_are_named() {
        mistakes("{}", &["/parts"]);
        mistakes(r#"{"parts":["form","body-json"],"ignore":["/a"]}"#, &["/ignore"]);
        mistakes(r#"{"parts":[]}"#, &["/parts"]);
        mistakes(r#"{"parts":["host"]}"#, &["/parts"]);
        mistakes(r#"{"parts":["method","bodi"]}"#, &["/parts/1"]);
        mistakes(r#"{"parts":["body"],"ignore":["/a"]}"#, &["/ignore"]);
        mistakes(r#"{"parts":["body-json"],"ignore":["a",""]}"#, &["/ignore/0", "/ignore/1"]);
        mistakes(
            r#"{"parts":["body"],"absent":"x","retention_ms":0,"mode":1}"#,
            &["/retention_ms", "/absent", "/mode"],
        );
    }
}
