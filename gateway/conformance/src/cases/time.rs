//! Test cases for late retries, before and after the end of the retention that the server states for its keys.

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

fn kept(trial: &Trial<'_>) -> Finding {
    let attempt = trial.attempt()?;
    trial.create(&attempt)?;
    // Wait for at most 80 % of the retention, so that the retry is safely within it.
    let pause_max =
        trial.description().key.retention.map_or(Duration::MAX, |retention| retention / 5 * 4);
    let pause = trial.wait_max().min(pause_max);
    if pause.is_zero() {
        trial.doubt("a pause: raise --wait");
    }
    trial.pause(pause);
    let retry = trial.send(&attempt)?;
    let created = trial.created(&attempt)?;
    let after = humantime::format_duration(pause);
    let saw = format!("retry after {after}: {}; created: {created}", retry.status);
    expect(retry.is_success() && created == 1, saw)
}

fn over(trial: &Trial<'_>) -> Finding {
    // Wait for 120 % of the retention, so that it has safely ended.
    let pause = trial.description().key.retention.map(|retention| retention + retention / 5);
    let Some(pause) = pause.filter(|pause| *pause <= trial.wait_max()) else {
        let why = "the retention is not described, or longer than --wait";
        return Err(Stop::DoesNotApply(why.to_owned()));
    };
    let attempt = trial.attempt()?;
    trial.create(&attempt)?;
    trial.pause(pause);
    let retry = trial.send(&attempt)?;
    expect(retry.status < 500, format!("after the retention: {}", retry.status))
}
