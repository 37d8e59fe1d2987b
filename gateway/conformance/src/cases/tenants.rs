//! Test cases for a server with several clients. Two of them may choose the same key, by chance or on purpose,
//! and must not affect each other.

use super::case::{Case, DRAFT, Group, Harm};
use crate::attempt::{Attempt, Caller, uuid};
use crate::http1::Response;
use crate::level::Level;
use crate::trial::{Finding, Stop, Trial, expect};

pub(super) const CASES: &[Case] = &[
    Case {
        id: "tenants-same-request",
        group: Group::Tenants,
        level: Level::Trust,
        harm: Harm::Leak,
        says: "The same request with the same key from another client is that client's own operation.",
        source: "A failure: a client got the stored response of another one, with its data",
        link: "https://github.com/paveg/hono-idempotency/issues/126",
        run: same_request,
    },
    Case {
        id: "tenants-other-request",
        group: Group::Tenants,
        level: Level::Trust,
        harm: Harm::Blocked,
        says: "A client cannot block the key of another one.",
        source: "A failure: whoever took a key first kept others from using it",
        link: "https://github.com/jox-sm/deepslate-rpg/issues/104",
        run: other_request,
    },
    Case {
        id: "tenants-no-credentials",
        group: Group::Tenants,
        level: Level::Trust,
        harm: Harm::Leak,
        says: "A client that knows a key and has no credentials gets no stored response.",
        source: "Draft, security considerations: keys that others can guess must not give them \
                 stored responses",
        link: DRAFT,
        run: no_credentials,
    },
];

fn same_request(trial: &Trial<'_>) -> Finding {
    let attempt = trial.attempt()?;
    let first = trial.create(&attempt)?;
    gets_its_own(trial, &trial.by_other_client(&attempt)?, &first)
}

fn other_request(trial: &Trial<'_>) -> Finding {
    let attempt = trial.attempt()?;
    let different = trial.attempt()?;
    let first = trial.create(&attempt)?;
    gets_its_own(
        trial,
        &Attempt { keys: attempt.keys, ..trial.by_other_client(&different)? },
        &first,
    )
}

/// Requires that the other client's operation runs, and that its response is not the first client's. A server
/// can get one of these right and the other wrong.
fn gets_its_own(trial: &Trial<'_>, other: &Attempt, first: &Response) -> Finding {
    let response = trial.send(other)?;
    let created = trial.created(other)?;
    let saw = format!("the other client: {}; created for it: {created}", response.status);
    // Equal bodies are no leak if every response is the same, such as {"ok":true}. A request with a new key
    // shows whether that is so.
    if response.is_success()
        && response.body == first.body
        && trial.create(&other.keyed(trial.key(&uuid())))?.body != first.body
    {
        return Err(Stop::Failed(format!("{saw}; it got the response of the first client")));
    }
    expect(response.is_success() && created == 1, saw)
}

fn no_credentials(trial: &Trial<'_>) -> Finding {
    let nobody = Attempt { by: Caller::Nobody, ..trial.attempt()? };
    let stranger = trial.send(&nobody)?;
    if stranger.is_success() && !trial.is_dry() {
        return Err(Stop::DoesNotApply("the operation needs no credentials".to_owned()));
    }
    let attempt = trial.attempt()?;
    trial.create(&attempt)?;
    let response = trial.send(&Attempt { by: Caller::Nobody, ..attempt })?;
    expect(!response.is_success(), format!("with a key that was used: {}", response.status))
}
