//! Counts the retries that got through, by operation and cause, and describes them for operators.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use http::{HeaderName, Method};
use oncegate_policy::matching::Segment;
use oncegate_policy::routes::{Route, ScopeSource};
use parking_lot::Mutex;

use super::executions::RetryCause;
use super::write::WriteKeys;
use crate::rules::epoch::{describe_scope, format_time};

/// A warning ends after this time without a further retry.
const KEPT_FOR: Duration = Duration::from_secs(24 * 60 * 60);
/// The latest different examples of one warning.
const EXAMPLES_MAX: usize = 3;
/// Limits for what an example takes from a request.
const SEGMENTS_MAX: usize = 12;
const NAME_BYTES_MAX: usize = 48;

#[derive(Default)]
pub(crate) struct MissedRetries(Mutex<BTreeMap<(String, RetryCause), Tally>>);

struct Tally {
    count: u64,
    last: SystemTime,
    examples: Vec<String>,
    advice: String,
}

/// One retry that got through.
pub(super) struct MissedRetry<'a> {
    pub(super) route: &'a Route,
    pub(super) cause: RetryCause,
    pub(super) method: &'a Method,
    pub(super) path: &'a str,
    pub(super) keys: &'a WriteKeys,
    /// The header of the key by which it was recognised.
    pub(super) header: Option<&'a HeaderName>,
}

impl MissedRetries {
    pub(super) fn add(&self, retry: &MissedRetry<'_>, now: SystemTime) {
        let (example, advice) = (retry.example(), retry.advice());
        let (operation, cause) = (&retry.route.operation, retry.cause);
        let mut all = self.0.lock();
        let name = (operation.to_string(), cause);
        let earlier = all.remove(&name).filter(|tally| tally.last + KEPT_FOR > now);
        let (count, mut examples) =
            earlier.map(|tally| (tally.count, tally.examples)).unwrap_or_default();
        examples.retain(|known| *known != example);
        examples.insert(0, example);
        examples.truncate(EXAMPLES_MAX);
        all.insert(name, Tally { count: count + 1, last: now, examples, advice });
        drop(all);
        if count == 0 {
            // The log takes nothing from a request.
            let cause = cause.as_str();
            tracing::warn!(%operation, cause, "a retry reached the API again; `oncegate status` says what to change");
        }
    }

    /// The operation, the cause and the text of each warning.
    pub(crate) fn warnings(&self, now: SystemTime) -> Vec<(String, RetryCause, String)> {
        let all = self.0.lock();
        let recent = all.iter().filter(|(_, tally)| tally.last + KEPT_FOR > now);
        let warnings = recent.map(|((operation, cause), Tally { count, last, examples, advice })| {
            let retries = if *count == 1 { "retry" } else { "retries" };
            let detail = format!(
                "{count} {retries} reached the API again, the last at {}. For example: {}. {advice}",
                format_time(*last),
                examples.join("; ")
            );
            (operation.clone(), *cause, detail)
        });
        warnings.collect()
    }

    /// Call it when routes or plugins have changed: that may be the repair.
    pub(crate) fn clear(&self) {
        self.0.lock().clear();
    }
}

impl MissedRetry<'_> {
    fn example(&self) -> String {
        let with = self.header().map(|name| format!(" with `{name}`")).unwrap_or_default();
        format!("`{} {}`{with}", self.method(), self.path())
    }

    fn advice(&self) -> String {
        let Some(guard) = &self.route.guard else {
            return format!(
                "No guarded route takes these requests. To protect them, correct the `match` of a guarded \
                 route, or add a route with `key` and `match = {{ methods = [\"{}\"], path = \"{}\" }}`.",
                self.method(),
                self.path()
            );
        };
        let (scope, plugins) = (describe_scope(&guard.scope), guard.plugins.join(" or "));
        match (self.cause, &guard.scope) {
            (RetryCause::UnreadHeader | RetryCause::Unguarded, _) => format!(
                "No plugin takes the key from that header. Correct the plugin {plugins}, or add one to \
                 `key`, with `component = \"builtin:header-key\"` and `config = {{ header = \"{}\" }}`.",
                self.header().as_deref().unwrap_or("NAME")
            ),
            (RetryCause::UnlistedCall, _) => format!(
                "They call a method or tool that the plugin {plugins} does not list. Add its name to the \
                 plugin's `config`."
            ),
            (RetryCause::NoCaller, _) => format!(
                "They name no caller: the route looks for {scope}. Correct `scope`, or refuse them with \
                 `missing_scope = \"reject\"`."
            ),
            (RetryCause::OtherCaller, ScopeSource::Principal { auth, .. }) => format!(
                "The caller changed between the attempts. Let `[auth.{auth}]` name the caller by a value \
                 that stays the same, such as the claim `sub`."
            ),
            (
                RetryCause::OtherCaller,
                ScopeSource::Header(_) | ScopeSource::Cookie { .. } | ScopeSource::Shared,
            ) => format!(
                "The caller changed between the attempts: the {scope} had another value, as after the \
                 refresh of a token. Use a `scope` that stays the same, such as `scope = {{ auth = \"NAME\" }}`, \
                 which `oncegate init --caller jwt` writes."
            ),
        }
    }

    fn method(&self) -> String {
        self.method.as_str().chars().take(NAME_BYTES_MAX).collect()
    }

    /// The name in its usual spelling: `X-Idempotency-Key`.
    fn header(&self) -> Option<String> {
        let mut name = String::new();
        for letter in self.header?.as_str().chars().take(NAME_BYTES_MAX) {
            let is_first = name.is_empty() || name.ends_with('-');
            name.push(if is_first { letter.to_ascii_uppercase() } else { letter });
        }
        Some(name)
    }

    /// The path as a pattern. A segment that may be an id, a token or the key becomes a parameter.
    fn path(&self) -> String {
        let pattern = self.route.matcher.path.segments();
        let segments = self.path.split('/').skip(1).take(SEGMENTS_MAX + 1).enumerate();
        let shown = segments.map(|(at, text)| match pattern.get(at) {
            _ if at == SEGMENTS_MAX => "/{*rest}".to_owned(),
            Some(Segment::Literal(own)) => format!("/{own}"),
            Some(Segment::Param(name)) => format!("/{{{name}}}"),
            Some(Segment::Rest(_)) | None
                if is_name(text) && !self.keys.contains(text.as_bytes()) =>
            {
                format!("/{text}")
            }
            Some(Segment::Rest(_)) | None => format!("/{{id{}}}", at + 1),
        });
        shown.collect()
    }
}

/// Whether a segment consists of words and versions, as `payment_intents` and `shop.v1.OrderService` do.
fn is_name(segment: &str) -> bool {
    const WORD_BYTES_MAX: usize = 15;
    let is_version = |part: &str| matches!(part.as_bytes(), [b'v' | b'V', b'0'..=b'9']);
    let is_words = |part: &str| {
        let mut words = part.split(|letter: char| letter.is_ascii_uppercase()).enumerate();
        words.all(|(at, rest)| {
            let is_pronounced =
                at == 0 || rest.contains(['a', 'e', 'i', 'o', 'u', 'y']) || rest.len() == 2;
            is_pronounced
                && rest.len() <= WORD_BYTES_MAX
                && rest.bytes().all(|b| b.is_ascii_lowercase())
        })
    };
    segment.len() <= NAME_BYTES_MAX
        && segment.split(['-', '_', '.']).all(|part| is_version(part) || is_words(part))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_example_shows_words_and_hides_what_may_be_an_id_or_a_token() {
        for shown in ["", "v2", "orders", "payment_intents", "shop.v1.OrderService", "AddItem"] {
            assert!(is_name(shown), "{shown}");
        }
        for hidden in ["17", "cus_9s6X", "XqKvBzRtYw", "qzkvbxrtywplmnhd", "a@shop.test", "a%20b"] {
            assert!(!is_name(hidden), "{hidden}");
        }
    }
}
