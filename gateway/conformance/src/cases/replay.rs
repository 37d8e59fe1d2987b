//! Cases for the replayed response, which is all that a client has if it missed the first one.

use super::case::{Case, Group, Harm};
use crate::http1::Response;
use crate::level::Level;
use crate::trial::{Finding, Stop, Trial, expect};

/// Headers that belong to the result of an operation and must be replayed.
const RESULT_HEADERS: [&str; 5] = ["content-type", "content-location", "etag", "link", "location"];

pub(super) const CASES: &[Case] = &[
    Case {
        id: "replay-status",
        group: Group::Replay,
        level: Level::Trust,
        harm: Harm::Response,
        says: "A retry has the status of the first response.",
        source: "A failure: each retry got a 200 where the first response was a 201",
        link: "https://github.com/EveryInc/proof-sdk/pull/10",
        run: status,
    },
    Case {
        id: "replay-body",
        group: Group::Replay,
        level: Level::Trust,
        harm: Harm::Response,
        says: "A retry has the body of the first response, byte by byte.",
        source: "A failure: long bodies were stored in part, and clients could not read them",
        link: "https://github.com/apache/polaris/pull/3803",
        run: body,
    },
    Case {
        id: "replay-headers",
        group: Group::Replay,
        level: Level::Trust,
        harm: Harm::Response,
        says: "A retry has the headers that describe the result, such as Content-Type and Location.",
        source: "A failure: the response to a retry did not say where the new resource is",
        link: "https://github.com/VSN2015/concerns_on_rails/pull/47",
        run: headers,
    },
];

fn first_and_retry(trial: &Trial<'_>) -> Result<(Response, Response), Stop> {
    let attempt = trial.attempt()?;
    Ok((trial.create(&attempt)?, trial.send(&attempt)?))
}

fn status(trial: &Trial<'_>) -> Finding {
    let (first, retry) = first_and_retry(trial)?;
    expect(first.status == retry.status, format!("first {}, retry {}", first.status, retry.status))
}

fn body(trial: &Trial<'_>) -> Finding {
    let (first, retry) = first_and_retry(trial)?;
    let mut pairs = first.body.iter().zip(&retry.body);
    let equal_bytes = pairs
        .position(|(one, other)| one != other)
        .unwrap_or(first.body.len().min(retry.body.len()));
    let lengths = format!("first {} bytes, retry {}", first.body.len(), retry.body.len());
    let is_same = first.body == retry.body;
    let saw = if is_same { lengths } else { format!("{lengths}; equal up to byte {equal_bytes}") };
    expect(is_same, saw)
}

fn headers(trial: &Trial<'_>) -> Finding {
    let (first, retry) = first_and_retry(trial)?;
    let differs = |name: &&&str| first.header(name) != retry.header(name);
    let different: Vec<&str> = RESULT_HEADERS.iter().filter(differs).copied().collect();
    let present = RESULT_HEADERS.iter().filter(|name| first.header(name).is_some()).count();
    let saw = match different.as_slice() {
        [] => format!("{present} such headers, all equal"),
        names => format!("missing or different: {}", names.join(", ")),
    };
    expect(different.is_empty(), saw)
}
