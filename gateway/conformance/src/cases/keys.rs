//! Cases for valid and invalid keys. A key that a server cannot use must never mean "no
//! protection".

use super::case::{Case, DRAFT, Group, Harm};
use crate::attempt::{Attempt, uuid};
use crate::level::Level;
use crate::trial::{Finding, Stop, Trial, expect, untried};

/// Longer than any column that keys are usually kept in.
const LONG_KEY_BYTES: usize = 300;

pub(super) const CASES: &[Case] = &[
    Case {
        id: "key-header-case",
        group: Group::Keys,
        level: Level::Repeat,
        harm: Harm::Twice,
        says: "The name of the header may be in capitals or not: it is the same key.",
        source: "RFC 9110, 5.1: field names are case-insensitive. Proxies and libraries change them",
        link: "https://www.rfc-editor.org/rfc/rfc9110#section-5.1",
        run: header_case,
    },
    Case {
        id: "key-empty",
        group: Group::Keys,
        level: Level::Trust,
        harm: Harm::Twice,
        says: "An empty key is refused. It does not mean that the client wants no protection.",
        source: "A fix: a key must have 1 to 255 characters, so an empty one is refused",
        link: "https://github.com/alphagov/pay-connector/pull/4414",
        run: empty,
    },
    Case {
        id: "key-sent-twice",
        group: Group::Keys,
        level: Level::Trust,
        harm: Harm::Twice,
        says: "A request whose header line was repeated on the way, and its retry with one line, run once.",
        source: "A failure: a repeated header line made one payment two",
        link: "https://github.com/grimurrash/test-task2/issues/73",
        run: sent_twice,
    },
    Case {
        id: "key-two-values",
        group: Group::Keys,
        level: Level::Standard,
        harm: Harm::Twice,
        says: "A request with two different keys is refused.",
        source: "Draft 2.1: the header is an Item of RFC 8941, which has one value",
        link: DRAFT,
        run: two_values,
    },
    Case {
        id: "key-not-ascii",
        group: Group::Keys,
        level: Level::Trust,
        harm: Harm::Twice,
        says: "A key with letters such as é is refused or protects. It is not ignored.",
        source: "Draft, security considerations: always validate the key before processing a request",
        link: DRAFT,
        run: not_ascii,
    },
    Case {
        id: "key-long",
        group: Group::Keys,
        level: Level::Trust,
        harm: Harm::Lost,
        says: "Long keys that differ at their end are two keys, or are refused.",
        source: "A failure: a column for 128 characters cut longer keys, or responded to them with \
                 500",
        link: "https://github.com/dimileeh/agent-workspace-fabric/pull/149",
        run: long,
    },
    Case {
        id: "key-letter-case",
        group: Group::Keys,
        level: Level::Trust,
        harm: Harm::Lost,
        says: "Keys that differ in capital letters only are two keys, or are refused.",
        source: "RFC 8941, 4.2.5: a String is taken as it is, letter by letter",
        link: "https://www.rfc-editor.org/rfc/rfc8941#section-4.2.5",
        run: letter_case,
    },
    Case {
        id: "key-on-reads",
        group: Group::Keys,
        level: Level::Trust,
        harm: Harm::Response,
        says: "A GET with a key returns the current state.",
        source: "Draft 1: the header is for methods that are not idempotent, such as POST",
        link: DRAFT,
        run: on_reads,
    },
];

fn header_case(trial: &Trial<'_>) -> Finding {
    let attempt = trial.attempt()?;
    trial.create(&attempt)?;
    let lower_case = attempt.header.to_ascii_lowercase();
    let header =
        if lower_case == attempt.header { lower_case.to_ascii_uppercase() } else { lower_case };
    let saw = format!("{header}: ");
    let retry = trial.send(&Attempt { header, ..attempt.clone() })?;
    let created = trial.created(&attempt)?;
    let saw = format!("{saw}{}; created: {created}", retry.status);
    expect(created == 1 && retry.is_success(), saw)
}

fn empty(trial: &Trial<'_>) -> Finding {
    let attempt = trial.attempt()?.keyed("");
    let response = trial.send(&attempt)?;
    let created = trial.created(&attempt)?;
    expect(
        response.is_refusal() && created == 0,
        format!("{}; created: {created}", response.status),
    )
}

fn sent_twice(trial: &Trial<'_>) -> Finding {
    let once = trial.attempt()?;
    let twice = Attempt { keys: [once.keys.clone(), once.keys.clone()].concat(), ..once.clone() };
    let first = trial.send(&twice)?;
    let retry = trial.send(&once)?;
    let created = trial.created(&once)?;
    let saw = format!("two lines {}, one line {}; created: {created}", first.status, retry.status);
    expect(created == 1 && retry.is_success(), saw)
}

fn two_values(trial: &Trial<'_>) -> Finding {
    if !trial.description().key.required {
        // RFC 8941, 4.2: a header that cannot be read counts as missing.
        return Err(Stop::DoesNotApply("keys are not required".to_owned()));
    }
    let attempt = trial.attempt()?;
    let attempt =
        Attempt { keys: [attempt.keys.clone(), vec![trial.key(&uuid())]].concat(), ..attempt };
    let response = trial.send(&attempt)?;
    let created = trial.created(&attempt)?;
    expect(
        response.is_refusal() && created == 0,
        format!("{}; created: {created}", response.status),
    )
}

fn not_ascii(trial: &Trial<'_>) -> Finding {
    let attempt = trial.attempt()?;
    let attempt = attempt.keyed(trial.key(&format!("cl\u{e9}-{}", uuid())));
    let first = trial.send(&attempt)?;
    let retry = trial.send(&attempt)?;
    let created = trial.created(&attempt)?;
    let saw = format!("first {}, retry {}; created: {created}", first.status, retry.status);
    let is_refused = first.is_refusal() && retry.is_refusal() && created == 0;
    expect(is_refused || (first.is_success() && retry.is_success() && created == 1), saw)
}

fn long(trial: &Trial<'_>) -> Finding {
    // The UUID has 36 bytes, and the last letter is one more.
    let prefix = format!("{}{}", uuid(), "-".repeat(LONG_KEY_BYTES - 37));
    two_keys(trial, &format!("{prefix}a"), &format!("{prefix}b"))
}

fn letter_case(trial: &Trial<'_>) -> Finding {
    let prefix = uuid();
    two_keys(trial, &format!("{prefix}-a"), &format!("{prefix}-A"))
}

/// Sends two operations with keys that a careless server mistakes for the same key. Both must run, or both must
/// be refused.
fn two_keys(trial: &Trial<'_>, one: &str, other: &str) -> Finding {
    let first = trial.attempt()?.keyed(trial.key(one));
    let second = trial.attempt()?.keyed(trial.key(other));
    let response = trial.send(&first)?;
    let another = trial.send(&second)?;
    let created @ (by_first, by_second) = (trial.created(&first)?, trial.created(&second)?);
    let saw = format!(
        "one key {}, the other {}; created: {by_first} and {by_second}",
        response.status, another.status
    );
    let both_refused = response.is_refusal() && another.is_refusal() && created == (0, 0);
    expect(both_refused || created == (1, 1), saw)
}

fn on_reads(trial: &Trial<'_>) -> Finding {
    if trial.description().count.as_ref().is_some_and(|count| !count.path.starts_with('/')) {
        return Err(untried("a [count] at the target, not at another server"));
    }
    let attempt = trial.attempt()?;
    let before = trial.count_with(&attempt, true)?;
    trial.create(&attempt)?;
    let after = trial.count_with(&attempt, true)?;
    expect(after == before + 1, format!("counted with the key: {before}, then {after}"))
}
