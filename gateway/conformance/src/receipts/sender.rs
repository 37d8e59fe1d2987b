//! Helpers for the receipt cases. They send and resend requests as a gateway does, and make the checks that
//! several cases share.
//!
//! A response *confirms* a receipt if it returns it in the header `Idempotency-Receipt`. The parameter `what`
//! names the request in a failure message.

use std::sync::OnceLock;
use std::time::Duration;

use super::receipt::{self, Receipt, confirms, has_header};
use crate::attempt::Attempt;
use crate::http1::Response;
use crate::trial::{RunContext, Stop, Trial};

/// The pauses before a request is sent again. The gateway tries as often, and for about as long.
const RESEND_PAUSES_MS: [u64; 6] = [100, 200, 400, 800, 1600, 3200];

/// The context of one receipt case while it runs.
pub(super) struct Sender<'a> {
    pub(super) trial: Trial<'a>,
    /// The path of the API's probe, if it has one.
    pub(super) probe: Option<&'a str>,
    /// The first request of the run, and its response.
    pub(super) oldest: &'a OnceLock<(Attempt, Response)>,
}

impl<'a> Sender<'a> {
    pub(super) fn new(
        context: &'a RunContext<'a>,
        probe: Option<&'a str>,
        oldest: &'a OnceLock<(Attempt, Response)>,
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
    pub(super) fn send_once(&self, attempt: &Attempt) -> Result<Option<Response>, Stop> {
        match self.trial.send(attempt) {
            Ok(response) => Ok(Some(response)),
            Err(Stop::Failed(_)) => Ok(None),
            Err(stop @ (Stop::Untried(_) | Stop::DoesNotApply(_))) => Err(stop),
        }
    }

    /// Sends the request until it has a response that is not worth another try.
    pub(super) fn send(&self, attempt: &Attempt) -> Result<Response, Stop> {
        self.resend(attempt, self.send_once(attempt)?)
    }

    /// As [`Sender::send`], after a first try that got `first`. Unconfirmed transient errors are retried, because
    /// a deadlock or a busy database is no bug of the API.
    pub(super) fn resend(
        &self,
        attempt: &Attempt,
        first: Option<Response>,
    ) -> Result<Response, Stop> {
        let is_final = |response: &Response| {
            has_header(response) || !matches!(response.status, 408 | 429 | 500..)
        };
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
    pub(super) fn succeeds(&self, attempt: &Attempt, what: &str) -> Result<Response, Stop> {
        let response = self.send(attempt)?;
        self.is_confirmed_success(&response, attempt, what)?;
        Ok(response)
    }

    pub(super) fn is_confirmed_success(
        &self,
        response: &Response,
        attempt: &Attempt,
        what: &str,
    ) -> Result<(), Stop> {
        self.require(response.is_success(), format!("{what} got a {}", response.status))?;
        self.require(
            has_header(response),
            format!("the response to {what} has no header Idempotency-Receipt"),
        )?;
        self.require(
            confirms(response, attempt),
            format!("the response to {what} confirms another receipt than the request had"),
        )
    }

    /// Requires that the operation has had exactly one effect.
    pub(super) fn ran_once(&self, attempt: &Attempt) -> Result<(), Stop> {
        let effects = self.trial.created(attempt)?;
        self.require(effects == 1, format!("the operation ran {effects} times"))
    }

    /// Requires the status, `Location`, media type and body of the first response.
    pub(super) fn is_same(
        &self,
        response: &Response,
        first: &Response,
        what: &str,
    ) -> Result<(), Stop> {
        let status = response.status;
        let stored = first.status;
        self.require(status == stored, format!("{what} got a {status}, and not the {stored}"))?;
        let media_type = |response: &Response| {
            Some(response.header("content-type")?.split(';').next()?.trim().to_ascii_lowercase())
        };
        self.require(
            response.header("location") == first.header("location"),
            format!("{what} lacks the first response's Location: store it with the receipt"),
        )?;
        self.require(
            first.body.is_empty() || media_type(response) == media_type(first),
            format!("{what} lacks the first response's Content-Type: store it with the receipt"),
        )?;
        self.require(response.body == first.body, format!("{what} got another body"))
    }

    /// Sends `first`, and then each retry. All must get one confirmed response, with one effect.
    pub(super) fn finds(&self, first: &Attempt, retries: &[Attempt]) -> Result<(), Stop> {
        let stored = self.succeeds(first, "the first request")?;
        let responses: Vec<Response> =
            retries.iter().map(|retry| self.send(retry)).collect::<Result<_, _>>()?;
        self.ran_once(first)?;
        responses.iter().zip(retries).try_for_each(|(response, retry)| {
            self.is_confirmed_success(response, retry, "the retry")?;
            self.is_same(response, &stored, "the retry")
        })
    }
}
