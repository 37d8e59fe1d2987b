//! Parses the field `expect` of a sample request, such as `"expect":{"key":"SO-17"}`. With it, a plugin's author
//! states the result that `plugin build` and `plugin check` must find.

use std::time::Duration;

use serde::{Deserialize, Deserializer, de};

/// The expected results for one request. A field that is left out is not checked.
#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "an object such as {\"key\":\"SO-17\"}")]
pub(crate) struct Expectation {
    #[serde(default, deserialize_with = "decision")]
    pub(crate) decision: Option<String>,
    #[serde(default, deserialize_with = "not_null")]
    pub(crate) key: Option<String>,
    #[serde(default, deserialize_with = "duration")]
    pub(crate) retention: Option<Duration>,
    #[serde(default, deserialize_with = "not_null")]
    pub(crate) status: Option<u16>,
    #[serde(default, deserialize_with = "not_null")]
    pub(crate) code: Option<String>,
    /// What the plugin must say that the sample's response means.
    #[serde(default, deserialize_with = "meaning")]
    pub(crate) settle: Option<String>,
    /// What the plugin must conclude from the sample's response to a probe.
    #[serde(default, deserialize_with = "finding")]
    pub(crate) probe: Option<String>,
    #[serde(default, deserialize_with = "not_null")]
    pub(crate) same_as: Option<OtherLine>,
    #[serde(default, deserialize_with = "not_null")]
    pub(crate) different_from: Option<OtherLine>,
}

/// Another request of the same file.
#[derive(Deserialize)]
#[serde(untagged, expecting = "expected the number or the `name` of another line")]
pub(crate) enum OtherLine {
    Number(usize),
    Name(String),
}

/// Refuses `null`, because `"key":null` looks like a check but would check nothing.
fn not_null<'a, D: Deserializer<'a>, T: Deserialize<'a>>(from: D) -> Result<Option<T>, D::Error> {
    T::deserialize(from).map(Some)
}

fn duration<'a, D: Deserializer<'a>>(from: D) -> Result<Option<Duration>, D::Error> {
    let parsed = humantime::parse_duration(&String::deserialize(from)?);
    parsed.map(Some).map_err(|_| de::Error::custom("must be a duration such as \"1h\""))
}

fn decision<'a, D: Deserializer<'a>>(from: D) -> Result<Option<String>, D::Error> {
    one_of(from, &["track", "pass", "bypass", "reject"])
}

fn meaning<'a, D: Deserializer<'a>>(from: D) -> Result<Option<String>, D::Error> {
    one_of(from, &["store", "release", "unknown"])
}

fn finding<'a, D: Deserializer<'a>>(from: D) -> Result<Option<String>, D::Error> {
    one_of(from, &["completed", "never-happened", "unknown"])
}

fn one_of<'a, D: Deserializer<'a>>(
    from: D,
    words: &'static [&'static str],
) -> Result<Option<String>, D::Error> {
    let word = String::deserialize(from)?;
    match words.contains(&word.as_str()) {
        true => Ok(Some(word)),
        false => Err(de::Error::unknown_variant(&word, words)),
    }
}
