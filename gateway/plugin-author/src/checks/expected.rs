//! Checks the field `expect` of each sample request against what the plugin has returned.
//!
//! A line can expect values, such as `"key":"SO-17"`. It can also expect to be a retry of another line (`same_as`),
//! or a separate operation (`different_from`).

use std::sync::Arc;

use humantime::format_duration;
use oncegate_plugin_host::Plugin;
use serde_json::Value;

use crate::checks::digests::Digests;
use crate::checks::gateway::Gateway;
use crate::component::Loader;
use crate::failure::Failure;
use crate::results::retention;
use crate::results::shown::text_of;
use crate::samples::expectation::Expectation;
use crate::samples::recorded::RecordedRequest;

/// What the gateway would do with a request after another one.
#[derive(PartialEq, Eq)]
enum Relation {
    Retry,
    Separate,
    /// The same key with another fingerprint, which the gateway refuses.
    KeyReused,
    /// This request gets no key. The reason is known only if there is a policy.
    NoKey(Option<String>),
    OtherHasNoKey(Option<String>),
}

/// Returns how many requests have expectations. The error lists each difference.
/// `results` has the evaluation of each request.
pub(crate) async fn verify(
    loader: &Loader,
    plugin: &Arc<Plugin>,
    requests: &[RecordedRequest],
    results: &[Value],
) -> Result<usize, Failure> {
    let mut gateway = Gateway::of(loader, plugin);
    let mut lines = String::new();
    let mut checked = 0;
    let mut failed = 0;
    for (recorded, result) in requests.iter().zip(results) {
        let Some(expected) = &recorded.expectation else { continue };
        let mut differences = different_values(expected, recorded, result);
        for (other, wanted, words) in [
            (&expected.same_as, Relation::Retry, "the same operation as"),
            (&expected.different_from, Relation::Separate, "a different operation from"),
        ] {
            let other = other.as_ref().and_then(|other| recorded.find(other, requests));
            let Some(other) = other else { continue };
            let found = match &mut gateway {
                Some(gateway) => Relation::by_policy(gateway, recorded, other).await,
                None => Relation::by_plugin(plugin, recorded, other).await,
            };
            if found != wanted {
                differences.push(format!("{words} line {}, but {}", other.line, found.text()));
            }
        }
        checked += 1;
        failed += usize::from(!differences.is_empty());
        for difference in differences {
            lines += &format!("{}: line {}: expected {difference}\n", recorded.file, recorded.line);
        }
    }
    match failed {
        0 => Ok(checked),
        _ => Err(Failure::Invalid(format!("{lines}expectations: {failed} of {checked} failed"))),
    }
}

/// One message for each expected value that `result` does not have.
fn different_values(
    expected: &Expectation,
    recorded: &RecordedRequest,
    result: &Value,
) -> Vec<String> {
    let mut result = result.clone();
    if let Some(guard) = recorded.guard() {
        retention::apply(Some(guard), &mut result);
    }
    let retention = expected.retention.map(|duration| format_duration(duration).to_string());
    let fields = [
        ("decision", &expected.decision, &result["decision"]),
        ("key", &expected.key, &result["key"]),
        ("retention", &retention, &result["retention"]),
        ("status", &expected.status.map(|status| status.to_string()), &result["status"]),
        ("code", &expected.code, &result["code"]),
        ("meaning", &expected.settle, &result["settle"]["meaning"]),
        ("finding", &expected.probe, &result["probe"]["finding"]),
    ];
    let difference = |(name, wanted, found): (&str, &Option<String>, &Value)| {
        let wanted = wanted.as_ref()?;
        let found = match (result["decision"].as_str(), result["capped"].as_str()) {
            (None, _) => "the plugin failed".to_owned(),
            (Some(decision), _) if found.is_null() => {
                format!("got none; the decision is {decision}")
            }
            _ if text_of(found) == *wanted => return None,
            (_, Some(why)) if name == "retention" => format!("got {}: {why}", text_of(found)),
            _ => format!("got {}", text_of(found)),
        };
        Some(format!("the {name} {wanted}, but {found}"))
    };
    fields.into_iter().filter_map(difference).collect()
}

impl Relation {
    async fn by_policy(
        gateway: &mut Gateway<'_>,
        this: &RecordedRequest,
        other: &RecordedRequest,
    ) -> Self {
        match (gateway.record_of(this).await, gateway.record_of(other).await) {
            (Err(why), _) => Self::NoKey(Some(why)),
            (_, Err(why)) => Self::OtherHasNoKey(Some(why)),
            (Ok(this), Ok(other)) if this.identity != other.identity => Self::Separate,
            (Ok(this), Ok(other)) if this.fingerprint != other.fingerprint => Self::KeyReused,
            (Ok(_), Ok(_)) => Self::Retry,
        }
    }

    /// Without a policy, only the fields `scope` and `principal` tell callers apart.
    async fn by_plugin(plugin: &Plugin, this: &RecordedRequest, other: &RecordedRequest) -> Self {
        let has_same_caller =
            this.scope == other.scope && this.request.principal == other.request.principal;
        let this = Digests::of(plugin, None, &this.view(plugin)).await;
        match (this, Digests::of(plugin, None, &other.view(plugin)).await) {
            (None, _) => Self::NoKey(None),
            (_, None) => Self::OtherHasNoKey(None),
            (Some(_), Some(_)) if !has_same_caller => Self::Separate,
            (Some(this), Some(other)) if this.record != other.record => Self::Separate,
            (Some(this), Some(other)) if this.fingerprint != other.fingerprint => Self::KeyReused,
            (Some(_), Some(_)) => Self::Retry,
        }
    }

    fn text(self) -> String {
        let (text, why) = match self {
            Self::Retry => ("it would get that line's response, and would not run", None),
            Self::Separate => ("it has another key, scope or route, so it would run again", None),
            Self::KeyReused => (
                "it has the same key and another fingerprint, so it would get 422 `key-reused`",
                None,
            ),
            Self::NoKey(why) => ("this line has no key", why),
            Self::OtherHasNoKey(why) => ("that line has no key", why),
        };
        why.map_or_else(|| text.to_owned(), |why| format!("{text}: {why}"))
    }
}
