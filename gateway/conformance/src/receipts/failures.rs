//! The cases in which a request fails, and must leave neither effect nor receipt.
//!
//! A cut or a kill almost never falls between two commits, so it cannot show that receipt and effect have
//! separate transactions. These cases let the database refuse one of the two writes instead, at once or at the
//! commit. The API's owner adds a constraint for each, which only these cases meet.

use std::time::Instant;

use super::receipt::{Receipt, has_header, with};
use super::sender::Sender;
use crate::attempt::Attempt;
use crate::http1::Answer;
use crate::trial::{OVERLAP_MIN, Stop, untried};

const NEEDS_REFUSED_ANSWER: &str = "a database that refuses to store one response: ALTER TABLE \
                                    receipt ADD CHECK (status IS NULL OR digest <> repeat('f', \
                                    64))";
const NEEDS_REFUSED_EFFECT: &str = "a database that refuses one effect: ALTER TABLE orders ADD CHECK \
    (reference NOT LIKE 'conformance-fails-%')";
const NEEDS_REFUSED_COMMIT: &str =
    "a database that refuses one commit: add the deferred triggers of docs/guide/test-receipts.md";
const NEEDS_REFUSAL: &str =
    "a request that the handler refuses with 400 or more: describe it as [fails]";

pub(super) fn answer_fails(s: &Sender<'_>) -> Result<(), Stop> {
    s.trial.needs_slow()?;
    let receipt = Receipt::new();
    let retry = s.attempt(&[&receipt])?;
    let failing = s.trial.slowly(&with(&retry, &[&receipt.with_digest_of('f')]));
    let begun = Instant::now();
    let answer = s.send_once(&failing)?;
    if begun.elapsed() < OVERLAP_MIN && !answer.as_ref().is_some_and(Answer::is_success) {
        s.trial.doubt(
            "a failure after the work of [slow]: the constraint must allow the first insert",
        );
    }
    leaves_nothing(s, &failing, answer, &retry, NEEDS_REFUSED_ANSWER)
}

pub(super) fn effect_fails(s: &Sender<'_>) -> Result<(), Stop> {
    marked_effect_fails(s, "conformance-fails-", NEEDS_REFUSED_EFFECT)
}

pub(super) fn answer_commit_fails(s: &Sender<'_>) -> Result<(), Stop> {
    let receipt = Receipt::new();
    let retry = s.attempt(&[&receipt])?;
    let failing = with(&retry, &[&receipt.with_digest_of('e')]);
    leaves_nothing(s, &failing, s.send_once(&failing)?, &retry, NEEDS_REFUSED_COMMIT)
}

pub(super) fn effect_commit_fails(s: &Sender<'_>) -> Result<(), Stop> {
    marked_effect_fails(s, "conformance-commit-", NEEDS_REFUSED_COMMIT)
}

/// The retry has the same receipt and is valid, as after a throttle or a stale secret.
pub(super) fn refusal(s: &Sender<'_>) -> Result<(), Stop> {
    s.trial.description().fails.as_ref().ok_or_else(|| untried(NEEDS_REFUSAL))?;
    let retry = s.attempt(&[&Receipt::new()])?;
    let failing = Attempt { fails: true, ..retry.clone() };
    let answer = s.trial.send(&failing)?;
    if answer.status < 400 && !s.trial.is_dry() {
        return Err(untried(NEEDS_REFUSAL));
    }
    leaves_nothing(s, &failing, Some(answer), &retry, NEEDS_REFUSAL)
}

/// `{unique}` begins with `mark` in the request whose effect the database refuses.
fn marked_effect_fails(s: &Sender<'_>, mark: &str, needs: &str) -> Result<(), Stop> {
    let retry = s.attempt(&[&Receipt::new()])?;
    let failing = Attempt { unique: retry.unique.replace("conformance-", mark), ..retry.clone() };
    leaves_nothing(s, &failing, s.send_once(&failing)?, &retry, needs)
}

/// `failing` has got `answer`. `retry` has the same ID and can succeed. `needs` is what makes `failing` fail.
fn leaves_nothing(
    s: &Sender<'_>,
    failing: &Attempt,
    answer: Option<Answer>,
    retry: &Attempt,
    needs: &str,
) -> Result<(), Stop> {
    let effects = s.trial.created(failing)?;
    if answer.as_ref().is_some_and(Answer::is_success) && !s.trial.is_dry() {
        // Either the constraint is missing, or the API has not reported the error.
        s.trial.doubt(needs);
        s.require(
            effects > 0,
            "the request succeeded without an effect: does the API respond before its commit?",
        )?;
        s.send(failing)?;
        let effects = s.trial.created(failing)?;
        let why = format!("the API succeeded without a stored response, and ran {effects} times");
        return s.require(effects == 1, why);
    }
    if let Some(error) = answer.filter(has_header) {
        return Err(Stop::Failed(format!(
            "the {} is confirmed, so no retry can run: roll back, and send no Idempotency-Receipt",
            error.status
        )));
    }
    s.require(
        effects == 0,
        "the request failed, and its effect stayed: it was not rolled back, or is not in the \
         receipt's transaction",
    )?;
    let answer = s.send(retry)?;
    s.require(
        s.trial.created(retry)? == 1,
        "the retry did not run once: the failed request has left its receipt",
    )?;
    s.is_confirmed_success(&answer, retry, "the retry")
}
