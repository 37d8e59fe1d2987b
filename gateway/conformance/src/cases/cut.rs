//! Test cases in which the client closes its connection early and then retries. The operation must run once.

use super::case::{Case, Group, Harm};
use crate::http1::Cut;
use crate::level::Level;
use crate::trial::{Finding, Trial, expect};

pub(super) const CASES: &[Case] = &[
    Case {
        id: "cut-answer",
        group: Group::Cut,
        level: Level::Retry,
        harm: Harm::Twice,
        says: "A client that lost its connection before the response retries: it gets a response, \
               and nothing runs twice.",
        source: "A failure: the record was not written when the client had gone, and the retry ran again",
        link: "https://github.com/caura-ai/caura/pull/1629",
        run: |trial| after_cut(trial, Cut::BeforeResponse),
    },
    Case {
        id: "cut-request",
        group: Group::Cut,
        level: Level::Retry,
        harm: Harm::Blocked,
        says: "A request that broke off half way does not block its key.",
        source: "A fix: a request that does not complete releases its key, so that it is not locked until it expires",
        link: "https://github.com/thesongzhu/Friday/pull/403",
        run: |trial| after_cut(trial, Cut::InRequest),
    },
];

fn after_cut(trial: &Trial<'_>, cut: Cut) -> Finding {
    let attempt = trial.slowly(&trial.attempt()?);
    trial.cut(&attempt, cut)?;
    let retry = trial.until_answered(&attempt)?;
    let created = trial.created(&attempt)?;
    expect(
        retry.is_success() && created == 1,
        format!("retry: {}; created: {created}", retry.status),
    )
}
