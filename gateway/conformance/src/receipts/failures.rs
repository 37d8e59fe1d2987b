//! The receipt cases in which a request fails. It must then leave neither its effect nor its receipt, the row
//! that says that the request has run.
//!
//! A closed connection or a killed process almost never falls between two commits, so it cannot show that receipt
//! and effect have separate transactions. These cases let the database refuse one of the two writes instead, at
//! once or at the commit. For that, the API's owner adds constraints that only these requests violate.

use std::time::Instant;

use super::receipt::{Receipt, has_header, with};
use super::sender::Sender;
use crate::attempt::Attempt;
use crate::http1::Response;
use crate::trial::{OVERLAP_MIN, Stop, untried};

const NEEDS_REFUSED_RESPONSE: &str = "a database that refuses to store one response: ALTER TABLE \
                                    receipt ADD CHECK (status IS NULL OR digest <> repeat('f', \
                                    64))";
const NEEDS_REFUSED_EFFECT: &str = "a database that refuses one effect: ALTER TABLE orders ADD CHECK \
    (reference NOT LIKE 'conformance-fails-%')";
const NEEDS_REFUSED_COMMIT: &str =
    "a database that refuses one commit: add the deferred triggers of docs/guide/test-receipts.md";
const NEEDS_REFUSAL: &str =
    "a request that the handler refuses with 400 or more: describe it as [fails]";

/// The database refuses to store the response, because the receipt's digest is `ff…f`.
pub(super) fn response_fails(sender: &Sender<'_>) -> Result<(), Stop> {
    sender.trial.needs_slow()?;
    let receipt = Receipt::new();
    let retry = sender.attempt(&[&receipt])?;
    let failing = sender.trial.slowly(&with(&retry, &[&receipt.with_digest_of('f')]));
    let begun = Instant::now();
    let response = sender.send_once(&failing)?;
    // A quick failure came before the slow work, and so shows nothing about rolling back the effect.
    if begun.elapsed() < OVERLAP_MIN && !response.as_ref().is_some_and(Response::is_success) {
        sender.trial.doubt(
            "a failure after the work of [slow]: the constraint must allow the first insert",
        );
    }
    leaves_nothing(sender, &failing, response, &retry, NEEDS_REFUSED_RESPONSE)
}

pub(super) fn effect_fails(sender: &Sender<'_>) -> Result<(), Stop> {
    marked_effect_fails(sender, "conformance-fails-", NEEDS_REFUSED_EFFECT)
}

/// The database refuses the commit, because the receipt's digest is `ee…e`.
pub(super) fn response_commit_fails(sender: &Sender<'_>) -> Result<(), Stop> {
    let receipt = Receipt::new();
    let retry = sender.attempt(&[&receipt])?;
    let failing = with(&retry, &[&receipt.with_digest_of('e')]);
    leaves_nothing(sender, &failing, sender.send_once(&failing)?, &retry, NEEDS_REFUSED_COMMIT)
}

pub(super) fn effect_commit_fails(sender: &Sender<'_>) -> Result<(), Stop> {
    marked_effect_fails(sender, "conformance-commit-", NEEDS_REFUSED_COMMIT)
}

/// The handler refuses a request. A valid retry with the same receipt must then run, as it must after throttling
/// or a stale secret.
pub(super) fn refusal(sender: &Sender<'_>) -> Result<(), Stop> {
    sender.trial.description().fails.as_ref().ok_or_else(|| untried(NEEDS_REFUSAL))?;
    let retry = sender.attempt(&[&Receipt::new()])?;
    let failing = Attempt { fails: true, ..retry.clone() };
    let response = sender.trial.send(&failing)?;
    if response.status < 400 && !sender.trial.is_dry() {
        return Err(untried(NEEDS_REFUSAL));
    }
    leaves_nothing(sender, &failing, Some(response), &retry, NEEDS_REFUSAL)
}

/// The database refuses the effect, because the value of `{unique}` in the request begins with `mark`.
fn marked_effect_fails(sender: &Sender<'_>, mark: &str, needs: &str) -> Result<(), Stop> {
    let retry = sender.attempt(&[&Receipt::new()])?;
    let failing = Attempt { unique: retry.unique.replace("conformance-", mark), ..retry.clone() };
    leaves_nothing(sender, &failing, sender.send_once(&failing)?, &retry, needs)
}

/// Requires that `failing`, which got `answer`, left no effect, and that `retry` then runs once. `retry` has the
/// same receipt ID. `needs` describes the setup that makes `failing` fail, for the report if it has not failed.
fn leaves_nothing(
    sender: &Sender<'_>,
    failing: &Attempt,
    response: Option<Response>,
    retry: &Attempt,
    needs: &str,
) -> Result<(), Stop> {
    let effects = sender.trial.created(failing)?;
    if response.as_ref().is_some_and(Response::is_success) && !sender.trial.is_dry() {
        // Either the constraint is missing, or the API has not reported the error.
        sender.trial.doubt(needs);
        sender.require(
            effects > 0,
            "the request succeeded without an effect: does the API respond before its commit?",
        )?;
        sender.send(failing)?;
        let effects = sender.trial.created(failing)?;
        let why = format!("the API succeeded without a stored response, and ran {effects} times");
        return sender.require(effects == 1, why);
    }
    if let Some(error) = response.filter(has_header) {
        return Err(Stop::Failed(format!(
            "the {} is confirmed, so no retry can run: roll back, and send no Idempotency-Receipt",
            error.status
        )));
    }
    sender.require(
        effects == 0,
        "the request failed, and its effect stayed: it was not rolled back, or is not in the \
         receipt's transaction",
    )?;
    let response = sender.send(retry)?;
    sender.require(
        sender.trial.created(retry)? == 1,
        "the retry did not run once: the failed request has left its receipt",
    )?;
    sender.is_confirmed_success(&response, retry, "the retry")
}
