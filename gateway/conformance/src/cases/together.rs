//! Cases for concurrent requests.

use super::case::{Case, DRAFT, Group, Harm};
use crate::attempt::Attempt;
use crate::http1::Response;
use crate::level::Level;
use crate::trial::{Finding, REQUESTS_TOGETHER, Stop, Trial, expect};

pub(super) const CASES: &[Case] = &[
    Case {
        id: "together-once",
        group: Group::Together,
        level: Level::Retry,
        harm: Harm::Twice,
        says: "Eight equal requests at the same time run once.",
        source: "A failure: a second request ran when it came before the first had finished",
        link: "https://github.com/mastodon/mastodon/pull/37879",
        run: once,
    },
    Case {
        id: "together-answers",
        group: Group::Together,
        level: Level::Retry,
        harm: Harm::Blocked,
        says: "Each of them gets the response, or is told to wait. None gets a server error.",
        source: "A failure: whoever lost the race got a 503",
        link: "https://github.com/idempot-dev/idempot-js/pull/186",
        run: responses,
    },
    Case {
        id: "together-afterwards",
        group: Group::Together,
        level: Level::Retry,
        harm: Harm::Blocked,
        says: "A request that was told to wait gets the response once the first request has \
               finished.",
        source: "Draft 2.7: after a 409 no correction is required before the retry",
        link: DRAFT,
        run: afterwards,
    },
];

/// Sends several copies of one slow request at the same time.
fn race(trial: &Trial<'_>) -> Result<(Attempt, Vec<Response>), Stop> {
    let attempt = trial.slowly(&trial.attempt()?);
    let responses = trial.together(&vec![attempt.clone(); REQUESTS_TOGETHER])?;
    Ok((attempt, responses))
}

/// Summarises the statuses, as in `1× 201, 7× 409`.
fn statuses(responses: &[Response]) -> String {
    let mut sorted: Vec<u16> = responses.iter().map(|response| response.status).collect();
    sorted.sort_unstable();
    let count = |part: &[u16]| format!("{}× {}", part.len(), part[0]);
    sorted.chunk_by(|one, other| one == other).map(count).collect::<Vec<_>>().join(", ")
}

fn once(trial: &Trial<'_>) -> Finding {
    let (attempt, responses) = race(trial)?;
    let created = trial.created(&attempt)?;
    expect(created == 1, format!("{}; created: {created}", statuses(&responses)))
}

fn responses(trial: &Trial<'_>) -> Finding {
    let (_, responses) = race(trial)?;
    let fine = |response: &Response| {
        response.is_success() || (response.is_refusal() && response.says_wait())
    };
    expect(
        responses.iter().all(fine) && responses.iter().any(Response::is_success),
        statuses(&responses),
    )
}

fn afterwards(trial: &Trial<'_>) -> Finding {
    let (attempt, responses) = race(trial)?;
    let before = trial.created_so_far(&attempt)?;
    let retry = trial.until_answered(&attempt)?;
    let more = trial.created(&attempt)?.saturating_sub(before);
    let saw =
        format!("{}; afterwards {}; created by that: {more}", statuses(&responses), retry.status);
    expect(retry.is_success() && more == 0, saw)
}
