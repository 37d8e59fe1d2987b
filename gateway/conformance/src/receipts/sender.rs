//! Helpers for the receipt cases. They send and resend requests as a gateway does, and make the checks that
//! several cases share.
//!
//! A response *confirms* a receipt if it returns it in the header `Idempotency-Receipt`. The parameter `what`
//! names the request in a failure message.

use std::sync::OnceLock;
use std::time::Duration;

use super::receipt::{self, Receipt, confirms, has_header};
use crate::attempt::Attempt;
use crate::http1::Answer;
use crate::trial::{RunContext, Stop, Trial};

/// The pauses before a request is sent again. The gateway tries as often, and for about as long.
const RESEND_PAUSES_MS: [u64; 6] = [100, 200, 400, 800, 1600, 3200];

/// The context of one receipt case while it runs.
pub(super) struct Sender<'a> {
    pub(super) trial: Trial<'a>,
    /// The path of the API's probe, if it has one.
    pub(super) probe: Option<&'a str>,
    /// The first request of the run, and its answer.
    pub(super) oldest: &'a OnceLock<(Attempt, Answer)>,
}

impl<'a> Sender<'a> {
    pub(super) fn new(
        context: &'a RunContext<'a>,
        probe: Option<&'a str>,
        oldest: &'a OnceLock<(Attempt, Answer)>,
    ) -> Self {
        Self { trial: Trial::new(context), probe, oldest }
    }

    /// A new operation with these receipts.
    pub(super) fn attempt(&self, receipts: &[&Receipt]) -> Result<Attempt, Stop> {
        Ok(receipt::with(&self.trial.attempt()?, receipts))
    }

    /// Fails the case with the message `otherwise` unless `holds`. A dry run has no real responses, and never fails.
    pub(super) fn require(&self, holds: bool, otherwise: impl Into<String>) -> Result<(), Stop> {
        if holds || self.trial.is_dry() { Ok(()) } else { Err(Stop::Failed(otherwise.into())) }
    }

    /// Sends the request once. `None` if the connection broke.
    pub(super) fn send_once(&self, attempt: &Attempt) -> Result<Option<Answer>, Stop> {
        match self.trial.send(attempt) {
            Ok(answer) => Ok(Some(answer)),
            Err(Stop::Failed(_)) => Ok(None),
            Err(stop @ (Stop::Untried(_) | Stop::DoesNotApply(_))) => Err(stop),
        }
    }

    /// Sends the request until it has an answer that is not worth another try.
    pub(super) fn send(&self, attempt: &Attempt) -> Result<Answer, Stop> {
        self.resend(attempt, self.send_once(attempt)?)
    }

    /// As [`Sender::send`], after a first try that got `first`. Unconfirmed transient errors are retried, because
    /// a deadlock or a busy database is no bug of the API.
    pub(super) fn resend(&self, attempt: &Attempt, first: Option<Answer>) -> Result<Answer, Stop> {
        let is_final =
            |answer: &Answer| has_header(answer) || !matches!(answer.status, 408 | 429 | 500..);
        let mut last = first;
        for pause in RESEND_PAUSES_MS.map(Duration::from_millis) {
            if last.as_ref().is_some_and(is_final) {
                break;
            }
            self.trial.pause(pause);
            last = self.send_once(attempt)?;
        }
        last.ok_or_else(|| Stop::Failed("each try ended without a response".to_owned()))
    }

    /// Sends the request, and requires a success that confirms its receipt.
    pub(super) fn succeeds(&self, attempt: &Attempt, what: &str) -> Result<Answer, Stop> {
        let answer = self.send(attempt)?;
        self.is_confirmed_success(&answer, attempt, what)?;
        Ok(answer)
    }

    pub(super) fn is_confirmed_success(
        &self,
        answer: &Answer,
        attempt: &Attempt,
        what: &str,
    ) -> Result<(), Stop> {
        self.require(answer.is_success(), format!("{what} got a {}", answer.status))?;
        self.require(
            has_header(answer),
            format!("the response to {what} has no header Idempotency-Receipt"),
        )?;
        self.require(
            confirms(answer, attempt),
            format!("the response to {what} confirms another receipt than the request had"),
        )
    }

    /// Requires that the operation has had exactly one effect.
    pub(super) fn ran_once(&self, attempt: &Attempt) -> Result<(), Stop> {
        let effects = self.trial.created(attempt)?;
        self.require(effects == 1, format!("the operation ran {effects} times"))
    }

    /// Requires the status, `Location`, media type and body of the first answer.
    pub(super) fn is_same(&self, answer: &Answer, first: &Answer, what: &str) -> Result<(), Stop> {
        let status = answer.status;
        let stored = first.status;
        self.require(status == stored, format!("{what} got a {status}, and not the {stored}"))?;
        let media_type = |answer: &Answer| {
            Some(answer.header("content-type")?.split(';').next()?.trim().to_ascii_lowercase())
        };
        self.require(
            answer.header("location") == first.header("location"),
            format!("{what} lacks the first response's Location: store it with the receipt"),
        )?;
        self.require(
            first.body.is_empty() || media_type(answer) == media_type(first),
            format!("{what} lacks the first response's Content-Type: store it with the receipt"),
        )?;
        self.require(answer.body == first.body, format!("{what} got another body"))
    }

    /// Sends `first`, and then each retry. All must get one confirmed answer, with one effect.
    pub(super) fn finds(&self, first: &Attempt, retries: &[Attempt]) -> Result<(), Stop> {
        let stored = self.succeeds(first, "the first request")?;
        let answers: Vec<Answer> =
            retries.iter().map(|retry| self.send(retry)).collect::<Result<_, _>>()?;
        self.ran_once(first)?;
        answers.iter().zip(retries).try_for_each(|(answer, retry)| {
            self.is_confirmed_success(answer, retry, "the retry")?;
            self.is_same(answer, &stored, "the retry")
        })
    }
}
