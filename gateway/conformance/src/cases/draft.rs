//! Test cases for the requirements of the IETF draft "The Idempotency-Key HTTP Header Field".

use super::case::{Case, DRAFT, Group, Harm};
use crate::attempt::{Attempt, uuid};
use crate::http1::Response;
use crate::level::Level;
use crate::trial::{Finding, Stop, Trial, expect, untried};

/// The relations of a link that leads to documentation.
const DOCUMENTATION: [&str; 3] = ["describedby", "help", "service-doc"];

pub(super) const CASES: &[Case] = &[
    Case {
        id: "draft-retry",
        group: Group::Draft,
        level: Level::Repeat,
        harm: Harm::Twice,
        says: "A request that is sent three times with one key runs once.",
        source: "Draft 2.6: a retry gets the result of the operation that was completed before",
        link: DRAFT,
        run: retry,
    },
    Case {
        id: "draft-error",
        group: Group::Draft,
        level: Level::Trust,
        harm: Harm::Blocked,
        says: "After an error of the service, a retry gets that error too. The key is not blocked.",
        source: "Draft 2.6: a retry gets the result of the operation, success or an error",
        link: DRAFT,
        run: error,
    },
    Case {
        id: "draft-new-key",
        group: Group::Draft,
        level: Level::Repeat,
        harm: Harm::Lost,
        says: "The same request with a new key is a new operation.",
        source: "Draft 2.6: a key that has not been seen is processed normally",
        link: DRAFT,
        run: new_key,
    },
    Case {
        id: "draft-quoted-key",
        group: Group::Draft,
        level: Level::Standard,
        harm: Harm::Blocked,
        says: "A key in quotes, as the draft writes it, is accepted and recognised.",
        source: "Draft 2.1: the value is a String of RFC 8941, which stands in quotes",
        link: DRAFT,
        run: quoted_key,
    },
    Case {
        id: "draft-missing-key",
        group: Group::Draft,
        level: Level::Standard,
        harm: Harm::Twice,
        says: "Where a key is required, a request without one gets a 400 and does not run.",
        source: "Draft 2.7: if the header is missing, reply with 400",
        link: DRAFT,
        run: missing_key,
    },
    Case {
        id: "draft-other-request",
        group: Group::Draft,
        level: Level::Standard,
        harm: Harm::Response,
        says: "A key that was used for another request gets a 422.",
        source: "Draft 2.7: a key that is reused with a different payload gets 422",
        link: DRAFT,
        run: other_request,
    },
    Case {
        id: "draft-in-progress",
        group: Group::Draft,
        level: Level::Standard,
        harm: Harm::Response,
        says: "A retry while the first request runs gets a 409, or waits for the response.",
        source: "Draft 2.7: while the original request is being processed, reply with 409",
        link: DRAFT,
        run: in_progress,
    },
    Case {
        id: "draft-explained",
        group: Group::Draft,
        level: Level::Standard,
        harm: Harm::Response,
        says: "A refusal says why: in problem details, or by a link to the documentation.",
        source: "Draft 2.7: the body or the header Link points to the documentation",
        link: DRAFT,
        run: explained,
    },
];

fn retry(trial: &Trial<'_>) -> Finding {
    let attempt = trial.attempt()?;
    trial.create(&attempt)?;
    let responses = [trial.send(&attempt)?, trial.send(&attempt)?];
    let created = trial.created(&attempt)?;
    let saw =
        format!("retries: {}, {}; created: {created}", responses[0].status, responses[1].status);
    expect(created == 1 && responses.iter().all(Response::is_success), saw)
}

fn error(trial: &Trial<'_>) -> Finding {
    if trial.description().fails.is_none() {
        return Err(untried("a request that the service refuses: describe it as [fails]"));
    }
    let attempt = Attempt { fails: true, ..trial.attempt()? };
    let first = trial.send(&attempt)?;
    let retry = trial.send(&attempt)?;
    let saw = format!("first {}, retry {}", first.status, retry.status);
    expect(first.status >= 400 && retry.status == first.status, saw)
}

fn new_key(trial: &Trial<'_>) -> Finding {
    let first = trial.attempt()?;
    let second = first.keyed(trial.key(&uuid()));
    trial.create(&first)?;
    let response = trial.send(&second)?;
    let created = trial.created(&first)?;
    let saw = format!("second key: {}; created with two keys: {created}", response.status);
    expect(response.is_success() && created == 2, saw)
}

fn quoted_key(trial: &Trial<'_>) -> Finding {
    let attempt = trial.attempt()?.keyed(format!("\"{}\"", uuid()));
    let first = trial.send(&attempt)?;
    let retry = trial.send(&attempt)?;
    let created = trial.created(&attempt)?;
    let saw = format!("first {}, retry {}; created: {created}", first.status, retry.status);
    expect(first.is_success() && retry.is_success() && created == 1, saw)
}

fn missing_key(trial: &Trial<'_>) -> Finding {
    if !trial.description().key.required {
        return Err(Stop::DoesNotApply("keys are not required".to_owned()));
    }
    let attempt = Attempt { keys: Vec::new(), ..trial.attempt()? };
    let response = trial.send(&attempt)?;
    let created = trial.created(&attempt)?;
    expect(
        response.status == 400 && created == 0,
        format!("{}; created: {created}", response.status),
    )
}

/// Reuses a key for a different request, and returns the server's refusal. If the server accepts the request,
/// the calling case counts as not tried, because the case `body-refused` reports that failure.
fn refusal(trial: &Trial<'_>) -> Result<Response, Stop> {
    trial.needs_variants()?;
    let attempt = trial.attempt()?;
    trial.create(&attempt)?;
    let response = trial.send(&attempt.other_request())?;
    let needs = "a server that refuses another request with the same key";
    if response.is_success() && !trial.is_dry() { Err(untried(needs)) } else { Ok(response) }
}

fn other_request(trial: &Trial<'_>) -> Finding {
    let response = refusal(trial)?;
    expect(response.status == 422, format!("another request: {}", response.status))
}

fn explained(trial: &Trial<'_>) -> Finding {
    let response = refusal(trial)?;
    let kind = response.header("content-type").unwrap_or("none");
    let is_problem = kind.starts_with("application/problem+") && !response.body.is_empty();
    let mut links = response.headers.iter().filter(|(name, _)| name.eq_ignore_ascii_case("link"));
    let is_linked = links.any(|(_, link)| {
        let relation = link.split_once("rel=").map_or("", |(_, relation)| relation);
        DOCUMENTATION.iter().any(|name| relation.contains(name))
    });
    let link = if is_linked { "there" } else { "none" };
    let saw = format!(
        "Content-Type: {kind}, {} bytes; Link to documentation: {link}",
        response.body.len()
    );
    expect(is_problem || is_linked, saw)
}

fn in_progress(trial: &Trial<'_>) -> Finding {
    trial.needs_slow()?;
    let attempt = trial.slowly(&trial.attempt()?);
    let responses = trial.together(&[attempt.clone(), attempt.clone()])?;
    let created = trial.created(&attempt)?;
    let mut statuses = [responses[0].status, responses[1].status];
    statuses.sort_unstable();
    let waited = responses[0].is_success() && responses[0].body == responses[1].body;
    let saw =
        format!("two requests at a time: {} and {}; created: {created}", statuses[0], statuses[1]);
    let one_got_conflict = responses.iter().any(Response::is_success) && statuses[1] == 409;
    expect((waited || one_got_conflict) && created == 1, saw)
}
