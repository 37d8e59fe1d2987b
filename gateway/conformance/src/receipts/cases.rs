//! The test cases of `oncegate-conformance receipts`. Those in which a request fails are in `failures.rs`.
//!
//! A request carries one or more *receipts*, each an ID and a digest of the request. The API must store the
//! receipt with its response, and *confirm* it by returning it in a header. A request with a stored ID must get
//! the stored response, and must not run. *Twins* are concurrent requests for the same operation.

use std::time::Duration;

use super::failures;
use super::receipt::{Receipt, confirms, with};
use super::sender::Sender;
use crate::attempt::Attempt;
use crate::http1::{Cut, Request, Response};
use crate::trial::{REQUESTS_TOGETHER, Stop};

/// The pause before `receipt-kept` retries the first request, so that the receipt has some age even if no other
/// case was selected.
const AGE_MIN: Duration = Duration::from_secs(2);

/// One statement about an API's receipts, and the function that tests it.
pub(super) struct ReceiptCase {
    pub(super) id: &'static str,
    pub(super) says: &'static str,
    pub(super) run: fn(&Sender<'_>) -> Result<(), Stop>,
    /// Makes the case optional: if it cannot be tried, the verdict names this as not tested.
    pub(super) manual_check: Option<&'static str>,
}

/// Checks the description first, because an error in it would make every case fail.
pub(super) const FIRST_REQUEST: ReceiptCase = ReceiptCase {
    id: "first request",
    says: "The request of the description creates one thing.",
    run: first_request,
    manual_check: None,
};

pub(super) const CASES: &[ReceiptCase] = &[
    ReceiptCase {
        id: "receipt-repeat",
        says: "A request that is sent again gets the stored response, and does not run.",
        run: repeat,
        manual_check: None,
    },
    ReceiptCase {
        id: "receipt-other-body",
        says: "Another request with a used ID does not run. Its response has the stored digest.",
        run: other_body,
        manual_check: None,
    },
    ReceiptCase {
        id: "receipt-two-callers",
        says: "Two callers with one key have two IDs, and each request runs.",
        run: two_callers,
        manual_check: None,
    },
    ReceiptCase {
        id: "receipt-absent",
        says: "Requests without a receipt run as usual.",
        run: absent,
        manual_check: None,
    },
    ReceiptCase {
        id: "receipt-twins",
        says: "Eight equal requests at the same time run once, and get the same response.",
        run: twins,
        manual_check: None,
    },
    ReceiptCase {
        id: "receipt-list",
        says: "A response is stored under each ID of a list, and found under any.",
        run: list,
        manual_check: None,
    },
    ReceiptCase {
        id: "receipt-list-twins",
        says: "Requests at the same time run once if their lists share an ID.",
        run: list_twins,
        manual_check: None,
    },
    ReceiptCase {
        id: "receipt-cut-before",
        says: "After a connection was cut before the commit, the retry succeeds with one effect.",
        run: cut_before_commit,
        manual_check: None,
    },
    ReceiptCase {
        id: "receipt-cut-after",
        says: "After a connection was cut after the commit, the retry finds the receipt.",
        run: cut_after_commit,
        manual_check: None,
    },
    ReceiptCase {
        id: "receipt-answer-fails",
        says: "If the response cannot be stored, the effect is rolled back too.",
        run: failures::response_fails,
        manual_check: None,
    },
    ReceiptCase {
        id: "receipt-effect-fails",
        says: "If the effect fails, the receipt is rolled back too, and the error is not confirmed.",
        run: failures::effect_fails,
        manual_check: None,
    },
    ReceiptCase {
        id: "receipt-answer-commit",
        says: "If the receipt's commit fails, the request fails and has no effect.",
        run: failures::response_commit_fails,
        manual_check: Some("a commit that fails"),
    },
    ReceiptCase {
        id: "receipt-effect-commit",
        says: "If the effect's commit fails, the request fails and leaves no receipt.",
        run: failures::effect_commit_fails,
        manual_check: Some("a commit that fails"),
    },
    ReceiptCase {
        id: "receipt-refusal",
        says: "A refusal is rolled back and not confirmed, so its retry can run.",
        run: failures::refusal,
        manual_check: Some("a refusal"),
    },
    ReceiptCase {
        id: "receipt-probe",
        says: "A probe voids the attempt that it asks about, and not the retry.",
        run: probe,
        manual_check: None,
    },
    ReceiptCase {
        id: "receipt-kept",
        says: "The receipt of the first request is still there at the end of the run.",
        run: kept,
        manual_check: None,
    },
];

fn first_request(sender: &Sender<'_>) -> Result<(), Stop> {
    let attempt = sender.attempt(&[&Receipt::new()])?;
    let response = sender.trial.create(&attempt)?;
    let created = sender.trial.created(&attempt)?;
    sender.oldest.get_or_init(|| (attempt, response));
    sender.require(
        created == 1,
        format!("one request was sent, and [count] found {created} new things"),
    )
}

fn repeat(sender: &Sender<'_>) -> Result<(), Stop> {
    let attempt = sender.attempt(&[&Receipt::new()])?;
    sender.finds(&attempt, &[attempt.clone(), attempt.clone()])
}

fn other_body(sender: &Sender<'_>) -> Result<(), Stop> {
    let receipt = Receipt::new();
    let first = sender.attempt(&[&receipt])?;
    let other = with(&first.other_request(), &[&receipt.with_other_digest()]);
    let stored = sender.succeeds(&first, "the first request")?;
    let response = sender.send(&other)?;
    let retry = sender.send(&first)?;
    sender.ran_once(&first)?;
    sender.require(
        confirms(&response, &first) && !confirms(&response, &other),
        "the response to the other request lacks the stored digest, so the gateway cannot refuse \
         it",
    )?;
    sender.is_confirmed_success(&retry, &first, "the retry of the first request")?;
    sender.is_same(&retry, &stored, "the retry of the first request")
}

/// Sends one key with two receipt IDs, and both requests must run. This applies to an API with one client too,
/// because the ID also differs between operations.
fn two_callers(sender: &Sender<'_>) -> Result<(), Stop> {
    let first = sender.attempt(&[&Receipt::new()])?;
    sender.succeeds(&first, "the first request")?;
    let second = match sender.trial.description().other_client {
        Some(_) => sender.trial.by_other_client(&first)?,
        None => Attempt { before: first.before + 1, ..first },
    };
    let second = with(&second, &[&Receipt::new()]);
    let response = sender.send(&second)?;
    sender.require(
        sender.trial.created(&second)? == 1,
        "the request with another ID did not run once: is the receipt under the client's key?",
    )?;
    sender.is_confirmed_success(&response, &second, "the second request")
}

/// Sends two requests without a receipt, because an API may mistake the missing header for one empty ID.
fn absent(sender: &Sender<'_>) -> Result<(), Stop> {
    for _ in 0..2 {
        let attempt = sender.attempt(&[])?;
        sender.trial.create(&attempt)?;
        sender.ran_once(&attempt)?;
    }
    Ok(())
}

fn twins(sender: &Sender<'_>) -> Result<(), Stop> {
    let attempt = sender.trial.slowly(&sender.attempt(&[&Receipt::new()])?);
    together(sender, &vec![attempt; REQUESTS_TOGETHER])
}

/// During an *overlap* a route applies its old and its new key settings, and sends a receipt for each. A request
/// and its retry may each come before, during or after the overlap, so either may have one receipt or both.
fn list(sender: &Sender<'_>) -> Result<(), Stop> {
    let [old, new] = [Receipt::new(), Receipt::new()];
    let both = sender.attempt(&[&old, &new])?;
    sender.finds(&both, &[with(&both, &[&old]), with(&both, &[&new]), both.clone()])?;
    for stored in 0..2 {
        let receipts = [&Receipt::new(), &Receipt::new()];
        let alone = sender.attempt(&[receipts[stored]])?;
        let both = with(&alone, &receipts);
        // Retry twice, because the first retry may have stored something wrong under the other ID.
        sender.finds(&alone, &[both.clone(), both])?;
    }
    Ok(())
}

fn list_twins(sender: &Sender<'_>) -> Result<(), Stop> {
    let shared = Receipt::new();
    let alone = sender.trial.slowly(&sender.attempt(&[&shared])?);
    let mut attempts = vec![alone.clone()];
    attempts.resize_with(REQUESTS_TOGETHER, || with(&alone, &[&Receipt::new(), &shared]));
    together(sender, &attempts)
}

fn together(sender: &Sender<'_>, attempts: &[Attempt]) -> Result<(), Stop> {
    let firsts = sender.trial.together(attempts)?.into_iter().zip(attempts);
    let responses: Vec<Response> = firsts
        .map(|(first, attempt)| sender.resend(attempt, Some(first)))
        .collect::<Result<_, _>>()?;
    sender.ran_once(&attempts[0])?;
    responses.iter().zip(attempts).try_for_each(|(response, attempt)| {
        sender.is_confirmed_success(response, attempt, "a twin")?;
        sender.is_same(response, &responses[0], "a twin")
    })
}

fn cut_before_commit(sender: &Sender<'_>) -> Result<(), Stop> {
    let attempt = sender.trial.slowly(&sender.attempt(&[&Receipt::new()])?);
    sender.trial.cut(&attempt, Cut::BeforeResponse)?;
    retry_after_cut(sender, &attempt)
}

fn cut_after_commit(sender: &Sender<'_>) -> Result<(), Stop> {
    let attempt = sender.attempt(&[&Receipt::new()])?;
    sender.trial.cut_when_created(&attempt)?;
    retry_after_cut(sender, &attempt)
}

fn retry_after_cut(sender: &Sender<'_>, attempt: &Attempt) -> Result<(), Stop> {
    let response = sender.send(attempt)?;
    sender.ran_once(attempt)?;
    sender.is_confirmed_success(&response, attempt, "the retry")
}

fn kept(sender: &Sender<'_>) -> Result<(), Stop> {
    let (attempt, stored) = sender.oldest.get().expect("the first request has passed");
    sender.trial.pause(AGE_MIN);
    // A count without `{unique}` includes what the other cases have created.
    let before = sender.trial.created_so_far(attempt)?;
    let response = sender.send(attempt)?;
    sender.require(
        sender.trial.created(attempt)? == before,
        "the first request ran again: its receipt was not kept",
    )?;
    sender.is_confirmed_success(&response, attempt, "the retry")?;
    sender.is_same(&response, stored, "the retry")
}

/// A *probe* asks the API whether the attempt with a given number (its *fence*) ran. The API must then refuse that
/// attempt if it arrives late, but run a retry with a higher fence. A probe carries the key and no receipt, so
/// this case requires no confirmation.
fn probe(sender: &Sender<'_>) -> Result<(), Stop> {
    let path = sender.probe.ok_or_else(|| Stop::DoesNotApply("no --probe was given".to_owned()))?;
    let description = sender.trial.description();
    let attempt = sender.attempt(&[&Receipt::new()])?;
    let ask = |fence: &str| {
        let path = path.replace("{key}", &attempt.unique).replace("{fence}", fence);
        let headers = attempt.by.headers(description);
        let request = Request { method: "GET".to_owned(), path, headers, body: Vec::new() };
        sender.trial.send_request(&request, &attempt)
    };
    let send = |fence: &str| {
        let mut request = attempt.request(description);
        request.headers.push(("Idempotency-Fence".to_owned(), fence.into()));
        sender.trial.send_request(&request, &attempt)
    };
    let before = ask("1")?;
    send("1")?;
    let late_effects = sender.trial.created(&attempt)?;
    let retry = send("2")?;
    let effects = sender.trial.created(&attempt)?;
    let after = ask("2")?;
    sender.require(
        effects > 0,
        "the retry, with a higher fence, did not run: the probe voids the key",
    )?;
    sender.require(
        (after.status, &after.body) != (before.status, &before.body),
        "the probe gives the same response before and after the operation",
    )?;
    sender
        .require(late_effects == 0, "the attempt ran after the probe had asked about its fence")?;
    sender.require(retry.is_success(), format!("the retry got a {}", retry.status))?;
    sender.ran_once(&attempt)
}
