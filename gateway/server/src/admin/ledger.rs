//! Two reports from the *ledger*, the counters that gateways add up in the store for each operation and hour.
//!
//! - `GET /ledger?hours=N&by=hour|day|total` shows executions, and what replays have saved.
//! - `GET /shadow?hours=N` shows whether routes in shadow mode, which only count what a guard would have done,
//!   can be enforced.
//!
//! A month of a thousand operations is hundreds of megabytes, so the ledger is streamed, with one entry
//! in memory at a time.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;

use axum::body::Body;
use axum::extract::{RawQuery, State};
use bytes::Bytes;
use futures::{StreamExt, stream};
use http::{HeaderValue, Response, header};
use oncegate_admin_api as api;
use oncegate_store::{Error, LEDGER_HOURS, LedgerPage};
use serde_json::json;

use super::rejection::{Rejection, failed, log_failure, number, query};
use super::sorted_json::SortedJson;
use super::values::{by_name, mode_name, time};
use crate::base::clock::{self, from_seconds};
use crate::base::outcome::Outcome;
use crate::exchange::gateway::Gateway;
use crate::fleet::ledger::hour_of;

/// The minimum sample for a verdict on a shadow route.
const REQUESTS_MIN: u64 = 100;

/// The period of one sum.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum By {
    Hour,
    Day,
    Total,
}

impl By {
    fn parse(text: &str) -> Result<Self, String> {
        match text {
            "hour" => Ok(Self::Hour),
            "day" => Ok(Self::Day),
            "total" => Ok(Self::Total),
            _ => Err("must be `hour`, `day` or `total`".to_owned()),
        }
    }

    /// The first hour of the period that contains `hour`, but not before `from`.
    fn first(self, hour: u64, from: u64) -> u64 {
        match self {
            Self::Hour => hour,
            Self::Day => (hour - hour % 24).max(from),
            Self::Total => from,
        }
    }
}

/// Sums of the latest hours, oldest first, read lazily.
struct Sums {
    gateway: Arc<Gateway>,
    by: By,
    from: u64,
    hours: RangeInclusive<u64>,
    /// The first hour of the current period, and its sum so far.
    sum: Option<(u64, LedgerPage)>,
}

impl Sums {
    fn of(gateway: Arc<Gateway>, hours: u64, by: By) -> Self {
        let now = hour_of(clock::wall());
        let from = (now + 1).saturating_sub(hours);
        Self { gateway, by, from, hours: from..=now, sum: None }
    }

    /// The next period that is not empty.
    async fn next(&mut self) -> Result<Option<(u64, LedgerPage)>, Error> {
        for hour in self.hours.by_ref() {
            let page = self.gateway.store.noted(hour).await?;
            if page.is_empty() {
                continue;
            }
            let first = self.by.first(hour, self.from);
            if let Some((_, sum)) = self.sum.as_mut().filter(|(since, _)| *since == first) {
                add(sum, page);
            } else if let Some(whole) = self.sum.replace((first, page)) {
                return Ok(Some(whole));
            }
        }
        Ok(self.sum.take())
    }
}

fn add(sum: &mut LedgerPage, page: LedgerPage) {
    for (name, number) in page {
        let total = sum.entry(name).or_default();
        *total = total.saturating_add(number);
    }
}

fn hour_start(hour: u64) -> api::Time {
    time(from_seconds(hour * 3600))
}

/// The counters of one operation.
#[derive(Default)]
struct OperationCounts<'a>(BTreeMap<&'a str, u64>);

impl<'a> OperationCounts<'a> {
    /// Splits a page by operation. The counters of a page are named `OPERATION/COUNTER`.
    fn of(page: &'a LedgerPage) -> BTreeMap<&'a str, Self> {
        let mut operations = BTreeMap::<&str, Self>::new();
        for (name, number) in page {
            let Some((operation, name)) = name.split_once('/') else { continue };
            *operations.entry(operation).or_default().0.entry(name).or_default() += number;
        }
        operations
    }

    fn get(&self, name: &str) -> u64 {
        self.0.get(name).copied().unwrap_or(0)
    }

    fn outcomes(&self, is_shadow: bool, outcomes: &[Outcome]) -> u64 {
        outcomes.iter().map(|outcome| self.get(outcome.name(is_shadow))).sum()
    }
}

/// `GET /ledger`
pub(super) async fn show(
    State(gateway): State<Arc<Gateway>>,
    RawQuery(raw_query): RawQuery,
) -> Result<Response<Body>, Rejection> {
    let mut hours = 24;
    let mut by = By::Hour;
    let mut parse_by = |text: &str| By::parse(text).map(|period| by = period);
    query(
        raw_query.as_deref(),
        &mut [("hours", &mut number(&mut hours, 1..=LEDGER_HOURS)), ("by", &mut parse_by)],
    )?;
    let mut sums = Sums::of(gateway, hours, by);
    // The fields of `api::Ledger`.
    let head = format!("{{\"from\":{},\"hours\":[", json!(hour_start(sums.from)));
    // Read the first period now. After the response has begun, a store error can only abort it.
    let first = sums.next().await.map_err(failed)?;
    let first = first.map(|sum| period_json(&sum));
    let rest = stream::try_unfold(sums, |mut sums| async move {
        let next = sums.next().await.inspect_err(log_failure)?;
        Ok::<_, Error>(
            next.map(|sum| (Bytes::from([&b","[..], &period_json(&sum)].concat()), sums)),
        )
    });
    let begin = [Some(head.into()), first].into_iter().flatten().map(Ok);
    let parts = stream::iter(begin).chain(rest).chain(stream::iter([Ok(Bytes::from("]}"))]));
    let mut response = Response::new(Body::from_stream(parts));
    let json = HeaderValue::from_static("application/json");
    response.headers_mut().insert(header::CONTENT_TYPE, json);
    Ok(response)
}

fn period_json((since, page): &(u64, LedgerPage)) -> Bytes {
    let operations = OperationCounts::of(page)
        .iter()
        .map(|(operation, counts)| entry(operation, counts))
        .collect();
    json!(api::LedgerPeriod { hour: hour_start(*since), operations }).to_string().into()
}

fn entry(operation: &str, counts: &OperationCounts<'_>) -> api::LedgerEntry {
    use Outcome::{Expired, InProgress, Mismatch, Replayed, Tombstone};
    let outcomes = Outcome::ALL
        .into_iter()
        .flat_map(|outcome| [outcome.name(false), outcome.name(true)])
        .map(|name| (name, counts.get(name)))
        .filter(|(_, number)| *number > 0);
    let amounts = counts
        .0
        .iter()
        .filter_map(|(name, sum)| Some((name.strip_prefix("amount-")?, *sum as f64 / 1e3)));
    api::LedgerEntry {
        operation: operation.to_owned(),
        executions: counts.get("executions"),
        replays: counts.outcomes(false, &[Replayed]),
        refusals: counts.outcomes(false, &[InProgress, Mismatch, Tombstone, Expired]),
        saved_seconds: counts.get("saved-ms") as f64 / 1e3,
        amounts: by_name(amounts),
        outcomes: by_name(outcomes),
    }
}

/// `GET /shadow`
pub(super) async fn shadow(
    State(gateway): State<Arc<Gateway>>,
    RawQuery(raw_query): RawQuery,
) -> Result<SortedJson<api::ShadowReport>, Rejection> {
    let mut hours = 7 * 24;
    query(raw_query.as_deref(), &mut [("hours", &mut number(&mut hours, 1..=LEDGER_HOURS))])?;
    let mut sums = Sums::of(Arc::clone(&gateway), hours, By::Total);
    let total = sums.next().await.map_err(failed)?;
    let (_, total) = total.unwrap_or_default();
    let counted = OperationCounts::of(&total);
    let generation = gateway.generation.load_full();
    let guarded = generation.policy.routes.iter().filter_map(|route| {
        let mode = mode_name(route.guard.as_ref()?.mode);
        Some((route.operation.as_str(), mode))
    });
    let nothing = OperationCounts::default();
    let routes = guarded
        .map(|(operation, mode)| {
            shadow_verdict(operation, mode, counted.get(operation).unwrap_or(&nothing))
        })
        .filter(|route| route.mode == "shadow" || route.requests != 0)
        .collect();
    Ok(SortedJson(api::ShadowReport { from: hour_start(sums.from), routes }))
}

/// The statistics of one operation, and whether it can be enforced.
fn shadow_verdict(operation: &str, mode: &str, counts: &OperationCounts<'_>) -> api::ShadowRoute {
    use Outcome::{
        Expired, InProgress, Internal, Invalid, Mismatch, Overloaded, PluginError, Refused,
        Replayed, StoreError, Tombstone, Unknown,
    };
    let requests = counts.outcomes(true, &Outcome::ALL);
    let duplicates = counts.outcomes(true, &[Replayed, InProgress, Tombstone]);
    let not_judged = counts.outcomes(true, &[StoreError, PluginError, Overloaded, Internal]);
    let refusals: BTreeMap<&str, u64> = [Invalid, Mismatch, Refused, Expired, Unknown]
        .into_iter()
        .map(|outcome| (outcome.as_str(), counts.outcomes(true, &[outcome])))
        .filter(|(_, number)| *number > 0)
        .collect();
    // The counters `again-KEY-RESPONSE` count repeated requests: by whether the key came from the client or was
    // derived, and by whether the upstream gave the same response as the first time.
    let again = |name: &str| counts.get(&format!("again-{name}"));
    let same = again("client-same") + again("derived-same");
    let twice = again("client-other");
    let other_derived = again("derived-other");
    let mut objections: Vec<String> = refusals
        .iter()
        .map(|(outcome, number)| {
            format!("{} would have been refused as `{outcome}`", counted(*number, "request"))
        })
        .collect();
    if other_derived > 0 {
        objections.push(format!(
            "{} without a client's key got a different response than the first: such requests may be \
             separate operations, which would then not be executed",
            counted(other_derived, "repeated request")
        ));
    }
    // More than 1 % of the requests.
    if not_judged * 100 > requests {
        objections
            .push(format!("the store or a plugin failed for {}", counted(not_judged, "request")));
    }
    let (enforce, because) = if requests < REQUESTS_MIN {
        let few = format!(
            "the route has had {}, and {REQUESTS_MIN} are needed",
            counted(requests, "request")
        );
        (api::ShadowVerdict::Wait, [vec![few], objections].concat())
    } else if objections.is_empty() {
        (
            api::ShadowVerdict::Yes,
            vec![
                format!("{} would not have been executed again", counted(duplicates, "repeat")),
                format!("{twice} of them got a response that suggests a second execution"),
            ],
        )
    } else {
        (api::ShadowVerdict::No, objections)
    };
    api::ShadowRoute {
        operation: operation.to_owned(),
        mode: mode.to_owned(),
        requests,
        duplicates,
        refusals: by_name(refusals),
        responses: api::RepeatedResponses { same, other: twice, other_derived },
        not_judged,
        enforce,
        because,
    }
}

/// `1 request`, `2 requests`.
fn counted(number: u64, noun: &str) -> String {
    format!("{number} {noun}{}", if number == 1 { "" } else { "s" })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn judge(counts: &[(&str, u64)]) -> (api::ShadowVerdict, String) {
        let page = counts.iter().map(|(name, number)| (format!("pay/{name}"), *number)).collect();
        let route = shadow_verdict("pay", "shadow", &OperationCounts::of(&page)["pay"]);
        (route.enforce, route.because.join("; "))
    }

    #[test]
    fn enforcing_needs_enough_requests_and_no_refusals() {
        let fresh = ("shadow-fresh", 500);
        let repeats = [fresh, ("shadow-replayed", 20), ("again-client-other", 20)];
        assert_eq!(judge(&repeats).0, api::ShadowVerdict::Yes);
        assert!(judge(&[("shadow-fresh", 1)]).1.contains("has had 1 request, and"));
        assert_eq!(judge(&[("shadow-fresh", 99)]).0, api::ShadowVerdict::Wait);
        for (name, words) in [
            ("shadow-invalid", "`invalid`"),
            ("shadow-mismatch", "`mismatch`"),
            ("again-derived-other", "separate operations"),
            ("shadow-store-error", "the store or a plugin"),
        ] {
            let (enforce, because) = judge(&[fresh, (name, 10)]);
            assert_eq!(enforce, api::ShadowVerdict::No, "{name}");
            assert!(because.contains(words), "{name}: {because}");
        }
    }
}
