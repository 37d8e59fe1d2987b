//! Parses and compares the path patterns of routes, such as `/accounts/{account}/payments`.
//!
//! `{name}` matches one segment, and a final `{*name}` matches the rest of the path.

use std::fmt;

use oncegate_config::form::Form;
use oncegate_config::reader::{Node, Read};
use oncegate_config::scalar::parsed;

use super::{foreign_pattern, path};

/// The maximum number of segments. It limits the recursion depth of the matcher.
pub const SEGMENTS_MAX: usize = 64;

/// A pattern such as `/accounts/{account}/payments`.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct PathPattern {
    text: String,
    segments: Vec<Segment>,
}

/// The part of a pattern between two slashes.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Segment {
    /// Exactly this text, which is empty after a trailing slash.
    Literal(String),
    /// One non-empty segment, captured under this name.
    Param(String),
    /// The rest of the path, captured under this name.
    Rest(String),
}

impl PathPattern {
    /// Parses a pattern. The error is a message for the operator.
    pub fn parse(text: &str) -> Result<Self, String> {
        let rest = text.strip_prefix('/').ok_or("must begin with `/`")?;
        let segments: Vec<Segment> =
            rest.split('/').map(parse_segment).collect::<Result<_, _>>()?;
        if segments.len() > SEGMENTS_MAX {
            return Err(format!("must have at most {SEGMENTS_MAX} segments"));
        }
        let pattern = Self { text: text.to_owned(), segments };
        pattern.check_names()?;
        pattern.check_literals()?;
        Ok(pattern)
    }

    fn check_names(&self) -> Result<(), String> {
        let mut names = Vec::new();
        for (n, segment) in self.segments.iter().enumerate() {
            let name = match segment {
                Segment::Literal(_) => continue,
                Segment::Param(name) => name,
                Segment::Rest(name) if n + 1 == self.segments.len() => name,
                Segment::Rest(name) => {
                    return Err(format!("must have `{{*{name}}}` only as its last segment"));
                }
            };
            if names.contains(&name) {
                return Err(format!("must not use the name `{name}` twice"));
            }
            names.push(name);
        }
        Ok(())
    }

    /// Literal segments must be canonical, or the route would never match.
    fn check_literals(&self) -> Result<(), String> {
        let sample = self.filled_in("x", "x");
        match path::canonical(&sample) {
            Err(reason) => Err(format!("must be a path that the gateway accepts: {reason}")),
            Ok(canonical) if canonical != sample => Err(format!(
                "must be in canonical form, or it would never match: `{sample}` reaches a route as `{canonical}`"
            )),
            Ok(_) => Ok(()),
        }
    }

    /// The path that has `param` for each `{name}`, and `rest` for `{*name}`.
    pub(crate) fn filled_in(&self, param: &str, rest: &str) -> String {
        let parts = self.segments.iter().map(|segment| match segment {
            Segment::Literal(text) => text.as_str(),
            Segment::Param(_) => param,
            Segment::Rest(_) => rest,
        });
        format!("/{}", parts.collect::<Vec<_>>().join("/"))
    }

    /// The segments, in order.
    pub fn segments(&self) -> &[Segment] {
        &self.segments
    }

    /// The original text.
    pub fn as_str(&self) -> &str {
        &self.text
    }

    /// The names of the parameters, in order.
    pub fn param_names(&self) -> Vec<&str> {
        let name = |segment| match segment {
            &Segment::Literal(_) => None,
            Segment::Param(name) | Segment::Rest(name) => Some(name.as_str()),
        };
        self.segments.iter().filter_map(name).collect()
    }

    /// Extracts the names and values of the parameters from a matching path.
    pub(crate) fn params(&self, path: &str) -> Vec<(String, String)> {
        let mut params = Vec::new();
        let mut rest = path.strip_prefix('/').unwrap_or(path);
        for segment in &self.segments {
            let (head, tail) = rest.split_once('/').unwrap_or((rest, ""));
            match segment {
                Segment::Literal(_) => {}
                Segment::Param(name) => params.push((name.clone(), head.to_owned())),
                Segment::Rest(name) => params.push((name.clone(), rest.to_owned())),
            }
            rest = tail;
        }
        params
    }

    /// Whether a canonical path matches, byte for byte.
    pub(crate) fn matches(&self, path: &str) -> bool {
        let mut parts = path.split('/').skip(1);
        for segment in &self.segments {
            match (segment, parts.next()) {
                (Segment::Literal(text), Some(part)) if text == part => {}
                (Segment::Param(_), Some(part)) if !part.is_empty() => {}
                (Segment::Rest(_), Some(_)) => return true,
                (..) => return false,
            }
        }
        parts.next().is_none()
    }

    /// The pattern of the paths that both match, if there are any.
    pub fn intersection(&self, other: &Self) -> Option<Self> {
        let common = self.common(other)?;
        let has_rest = |pattern: &Self| matches!(pattern.segments.last(), Some(Segment::Rest(_)));
        let last = common.matches('/').count();
        let segments = common.split('/').enumerate().map(|(at, segment)| match segment {
            "{}" if at == last && has_rest(self) && has_rest(other) => "{*rest}".to_owned(),
            "{}" => format!("{{part{at}}}"),
            literal => literal.to_owned(),
        });
        let both = Self::parse(&segments.collect::<Vec<_>>().join("/")).ok()?;
        // If one of the two patterns is itself the intersection, use it, because it has better names for the
        // parameters.
        let named = [other, self].into_iter().find(|pattern| pattern.shape() == both.shape());
        Some(named.cloned().unwrap_or(both))
    }

    /// The pattern with a trailing slash added or removed: `/a` becomes `/a/`, and both `/a/` and `/a/{*rest}`
    /// become `/a`.
    pub(crate) fn with_toggled_slash(&self) -> Option<Self> {
        let (parent, last) = self.text.rsplit_once('/')?;
        match last.is_empty() || last.starts_with("{*") {
            true => Self::parse(parent).ok(),
            false => Self::parse(&format!("{self}/")).ok(),
        }
    }

    /// The pattern for paths that were put in lower case.
    pub(crate) fn in_lower_case(&self) -> Self {
        let lower = |segment: &Segment| match segment {
            Segment::Literal(text) => Segment::Literal(text.to_ascii_lowercase()),
            Segment::Param(_) | Segment::Rest(_) => segment.clone(),
        };
        Self {
            text: self.text.to_ascii_lowercase(),
            segments: self.segments.iter().map(lower).collect(),
        }
    }

    /// The pattern without its parameter names. Patterns with equal shapes match the same paths
    /// with the same precedence.
    pub(crate) fn shape(&self) -> Vec<Option<&str>> {
        fn shape(segment: &Segment) -> Option<&str> {
            match segment {
                Segment::Literal(text) => Some(text),
                // No literal can equal `{*}`, because `parse_segment` refuses it.
                Segment::Param(_) => None,
                Segment::Rest(_) => Some("{*}"),
            }
        }
        self.segments.iter().map(shape).collect()
    }

    /// Returns a path that both patterns match, if there is one. A segment that is a parameter in
    /// both becomes `{}`, which cannot be a literal.
    pub fn common(&self, other: &Self) -> Option<String> {
        const FREE: &str = "{}";
        let mut path = String::new();
        let mut left = self.segments.as_slice();
        let mut right = other.segments.as_slice();
        while let (Some((a, left_tail)), Some((b, right_tail))) =
            (left.split_first(), right.split_first())
        {
            let text = match (a, b) {
                (Segment::Literal(a), Segment::Literal(b)) if a != b => return None,
                (Segment::Literal(text), Segment::Param(_))
                | (Segment::Param(_), Segment::Literal(text))
                    if text.is_empty() =>
                {
                    return None;
                }
                (Segment::Literal(text), _) | (_, Segment::Literal(text)) => text,
                _ => FREE,
            };
            path.push('/');
            path.push_str(text);
            // `{*rest}` does not advance: it consumes the remaining segments of the other pattern.
            let is_rest = |segment: &Segment| matches!(segment, Segment::Rest(_));
            match (is_rest(a), is_rest(b)) {
                (true, true) => return Some(path),
                (true, false) if right_tail.is_empty() => return Some(path),
                (false, true) if left_tail.is_empty() => return Some(path),
                _ => {}
            }
            left = if is_rest(a) { left } else { left_tail };
            right = if is_rest(b) { right } else { right_tail };
        }
        (left.is_empty() && right.is_empty()).then_some(path)
    }
}

impl fmt::Display for PathPattern {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

/// The pattern that the author of `text` probably meant, if `text` has the syntax of another router.
pub(crate) fn proposal(text: &str) -> Option<PathPattern> {
    // Checked first, because a translation compares the names of all segments.
    if text.split('/').count() > 2 * SEGMENTS_MAX {
        return None;
    }
    PathPattern::parse(&foreign_pattern::translate(text)?).ok()
}

fn parse_segment(text: &str) -> Result<Segment, String> {
    if !text.contains(['{', '}', '*']) {
        return Ok(Segment::Literal(text.to_owned()));
    }
    let inner = text.strip_prefix('{').and_then(|rest| rest.strip_suffix('}')).unwrap_or_default();
    let name = inner.strip_prefix('*').unwrap_or(inner);
    let is_name_start = |byte: &u8| byte.is_ascii_alphabetic() || *byte == b'_';
    let is_name_byte = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'_';
    if !name.as_bytes().first().is_some_and(is_name_start) || !name.bytes().all(is_name_byte) {
        return Err(format!(
            "must have whole segments as `{{name}}` or, last, `{{*name}}`, with names of letters, digits and `_`, not {text:?}"
        ));
    }
    Ok(match inner.starts_with('*') {
        true => Segment::Rest(name.to_owned()),
        false => Segment::Param(name.to_owned()),
    })
}

/// The parameters of a path, or `None` if it does not match. Letter case and a final slash do not count, as on a
/// route with `variants`.
pub fn params_if_matching(pattern: &PathPattern, sent: &str) -> Option<Vec<(String, String)>> {
    let canonical = path::canonical(sent).unwrap_or(sent.into());
    let mut parts = canonical.strip_prefix('/')?.split('/');
    for segment in &pattern.segments {
        let part = parts.next().unwrap_or_default();
        match segment {
            Segment::Literal(text) if text.eq_ignore_ascii_case(part) => {}
            Segment::Param(_) if !part.is_empty() => {}
            Segment::Rest(_) => return Some(pattern.params(&canonical)),
            Segment::Literal(_) | Segment::Param(_) => return None,
        }
    }
    parts.all(str::is_empty).then(|| pattern.params(&canonical))
}

impl Read for PathPattern {
    fn read(node: &Node<'_>) -> Option<Self> {
        parsed(node, "a path such as \"/v1/payments\"", |text| {
            PathPattern::parse(text).map_err(|rule| match proposal(text) {
                Some(suggestion) if text.contains('<') => {
                    format!("must have its parameters in braces. Did you mean `{suggestion}`?")
                }
                Some(suggestion) => format!("{rule}. Did you mean `{suggestion}`?"),
                None => rule,
            })
        })
    }

    fn form() -> Form {
        Form::text("path", r"^/[^?#;\s]*$")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_patterns_have_a_path_in_common() {
        for (a, b, expected) in [
            ("/a", "/a", Some("/a")),
            ("/a", "/b", None),
            ("/a", "/a/b", None),
            ("/a", "/{x}", Some("/a")),
            ("/", "/{x}", None),
            ("/", "/{*x}", Some("/")),
            ("/{x}", "/{y}", Some("/{}")),
            ("/a/{x}/c", "/{*r}", Some("/a/{}/c")),
            ("/a/{x}", "/{y}/b", Some("/a/b")),
            ("/a", "/a/{*r}", None),
            ("/a/", "/a/{*r}", Some("/a/")),
            ("/a/{*x}", "/{*r}", Some("/a/{}")),
            ("/a/{*x}", "/{y}/b/{z}", Some("/a/b/{}")),
        ] {
            let parse = |text| PathPattern::parse(text).expect("a pattern");
            assert_eq!(parse(a).common(&parse(b)).as_deref(), expected, "{a} {b}");
            assert_eq!(parse(b).common(&parse(a)).as_deref(), expected, "{b} {a}");
        }
    }

    #[test]
    fn parameters_are_captured_in_order() {
        let pattern = PathPattern::parse("/a/{x}/b/{y}/{*z}").expect("a pattern");
        let owned = |(name, value): (&str, &str)| (name.to_owned(), value.to_owned());
        assert_eq!(
            pattern.params("/a/1/b/%20/3/4"),
            [("x", "1"), ("y", "%20"), ("z", "3/4")].map(owned)
        );
    }

    #[test]
    fn a_pattern_must_be_well_formed_and_canonical() {
        for good in ["/", "/a", "/a/", "/{a}", "/{*a}", "/a/{b_1}/{*c}", "/a%20b"] {
            assert!(PathPattern::parse(good).is_ok(), "{good}");
        }
        let deep = "/a".repeat(SEGMENTS_MAX + 1);
        for bad in [
            "", "a", "/a//b", "/../a", "/a?b", "/a;b", "/a%2fb", "/%61", "/a%e2", "/é", "/{}",
            "/{a", "/a}", "/x{a}", "/{a-b}", "/{1}", "/{*a}/b", "/{a}/{a}", "/*", "/{a*}", &deep,
        ] {
            assert!(PathPattern::parse(bad).is_err(), "{bad}");
        }
    }
}
