//! Test cases for a key that is reused with a different request. The server must report this client error.

use super::case::{Case, Group, Harm};
use crate::attempt::Attempt;
use crate::level::Level;
use crate::trial::{Finding, Stop, Trial, expect, untried};

pub(super) const CASES: &[Case] = &[
    Case {
        id: "body-refused",
        group: Group::Body,
        level: Level::Trust,
        harm: Harm::Lost,
        says: "Another request with a used key is refused. It neither runs nor gets the first \
               response.",
        source: "A failure: a changed request silently got the stored response of the first",
        link: "https://github.com/josipmusa/idempotency4j/issues/12",
        run: refused,
    },
    Case {
        id: "body-keeps-answer",
        group: Group::Body,
        level: Level::Trust,
        harm: Harm::Blocked,
        says: "After such a mistake, a retry of the first request still gets its response.",
        source: "A failure: the second request replaced what was stored for the first",
        link: "https://github.com/jcagarcia/grape-idempotency/issues/3",
        run: keeps_response,
    },
    Case {
        id: "body-in-progress",
        group: Group::Body,
        level: Level::Trust,
        harm: Harm::Twice,
        says: "Another request is refused also while the first one runs.",
        source: "A failure: requests were compared only once the first had finished",
        link: "https://github.com/idempot-dev/idempot-js/issues/183",
        run: in_progress,
    },
    Case {
        id: "body-other-path",
        group: Group::Body,
        level: Level::Trust,
        harm: Harm::Lost,
        says: "The same key for another operation never gets the response of the first.",
        source: "A failure: a cancellation got the response to the order",
        link: "https://github.com/KanishJebaMathewM/Truxify/issues/3539",
        run: other_path,
    },
];

fn refused(trial: &Trial<'_>) -> Finding {
    trial.needs_variants()?;
    let attempt = trial.attempt()?;
    trial.create(&attempt)?;
    let response = trial.send(&attempt.other_request())?;
    let created = trial.created(&attempt)?;
    let saw = format!("another request: {}; created: {created}", response.status);
    expect(response.is_refusal() && created == 1, saw)
}

fn keeps_response(trial: &Trial<'_>) -> Finding {
    trial.needs_variants()?;
    let attempt = trial.attempt()?;
    let first = trial.create(&attempt)?;
    let other = trial.send(&attempt.other_request())?;
    let retry = trial.send(&attempt)?;
    let saw = format!("another request {}, then a retry {}", other.status, retry.status);
    if retry.is_success() && retry.body != first.body {
        if other.is_success() && retry.body == other.body {
            return Err(Stop::Failed(format!("{saw} with the response of the other request")));
        }
        trial.doubt("a retry that has the body of the first response: see replay-body");
    }
    expect(retry.is_success(), saw)
}

fn in_progress(trial: &Trial<'_>) -> Finding {
    trial.needs_variants()?;
    trial.needs_slow()?;
    let attempt = trial.slowly(&trial.attempt()?);
    let responses = trial.together(&[attempt.clone(), attempt.other_request()])?;
    let created = trial.created(&attempt)?;
    let one_refused = responses.iter().filter(|response| response.is_refusal()).count() == 1;
    let saw = format!(
        "two different requests at a time: {} and {}; created: {created}",
        responses[0].status, responses[1].status
    );
    expect(one_refused && created == 1, saw)
}

fn other_path(trial: &Trial<'_>) -> Finding {
    if trial.description().elsewhere.is_none() {
        return Err(untried("another operation that supports keys: describe it as [elsewhere]"));
    }
    let attempt = trial.attempt()?;
    let first = trial.create(&attempt)?;
    let other = trial.send(&Attempt { elsewhere: true, ..attempt })?;
    if other.is_refusal() || trial.is_dry() {
        // A wrong path is refused too, and shows nothing about keys.
        let with_new_key = trial.send(&Attempt { elsewhere: true, ..trial.attempt()? })?;
        if !with_new_key.is_success() {
            trial.doubt("another operation that works: [elsewhere] is refused with a new key, too");
        }
    }
    let is_replay = other.is_success() && other.body == first.body;
    let saw = if is_replay { "the first operation's response" } else { "a response of its own" };
    expect(
        !is_replay && other.status < 500,
        format!("the other operation: {}, {saw}", other.status),
    )
}
