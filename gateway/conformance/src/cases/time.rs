//! Cases for late retries, within the retention that the server states.

use std::time::Duration;

use super::case::{Case, DRAFT, Group, Harm};
use crate::level::Level;
use crate::trial::{Finding, Stop, Trial, expect};

pub(super) const CASES: &[Case] = &[
    Case {
        id: "time-kept",
        group: Group::Time,
        level: Level::Repeat,
        harm: Harm::Twice,
        says: "A retry after a pause runs nothing. The pause is `--wait`, not the whole retention.",
        source: "A failure: one key changed a stock twice, and clients could not find out how long keys are kept",
        link: "https://github.com/square/connect-api-examples/issues/135",
        run: kept,
    },
    Case {
        id: "time-over",
        group: Group::Time,
        level: Level::Standard,
        harm: Harm::Blocked,
        says: "After that time the key gets a clear response: the request runs anew, or is \
               refused.",
        source: "Draft 2.3: a resource defines when keys expire, and publishes it",
        link: DRAFT,
        run: over,
    },
];

fn kept(t: &Trial<'_>) -> Finding {
    let attempt = t.attempt()?;
    t.create(&attempt)?;
    let most = t.description().key.retention.map_or(Duration::MAX, |kept| kept / 5 * 4);
    let pause = t.wait_max().min(most);
    if pause.is_zero() {
        t.doubt("a pause: raise --wait");
    }
    t.pause(pause);
    let retry = t.send(&attempt)?;
    let created = t.created(&attempt)?;
    let after = humantime::format_duration(pause);
    let saw = format!("retry after {after}: {}; created: {created}", retry.status);
    expect(retry.is_success() && created == 1, saw)
}

fn over(t: &Trial<'_>) -> Finding {
    let pause = t.description().key.retention.map(|kept| kept + kept / 5);
    let Some(pause) = pause.filter(|pause| *pause <= t.wait_max()) else {
        let why = "the retention is not described, or longer than --wait";
        return Err(Stop::DoesNotApply(why.to_owned()));
    };
    let attempt = t.attempt()?;
    t.create(&attempt)?;
    t.pause(pause);
    let retry = t.send(&attempt)?;
    expect(retry.status < 500, format!("after the retention: {}", retry.status))
}
