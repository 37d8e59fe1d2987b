//! A `Trial` is one run of one test case. The case uses it to send requests and to count what they created, and
//! the trial logs both for the report.
//!
//! A case passes only with evidence. If evidence is missing, such as a count or a real overlap of
//! requests, the trial records a *doubt*. The case can then still fail, but it cannot pass.
//!
//! `[slow]` and `[count]` are sections of the user's `Description` of the server.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Barrier, OnceLock};
use std::thread;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use crate::attempt::{Attempt, Caller, uuid};
use crate::description::{Description, UNIQUE};
use crate::http1::{Cut, Request, Response, Server};

/// How many requests are sent at the same time.
pub const REQUESTS_TOGETHER: usize = 8;
/// How long an operation has been running when its connection is cut.
const HEAD_START: Duration = Duration::from_millis(200);
/// The pauses between retries while a server says "wait", and between polls of the count: 32 s in all.
const PAUSES_MS: [u64; 8] = [250, 250, 500, 1000, 2000, 4000, 8000, 16000];
/// How long a `[slow]` operation is meant to take.
const SLOW: Duration = Duration::from_secs(1);
/// Requests have overlapped if the operation went on for this long after the last of them was sent.
pub(crate) const OVERLAP_MIN: Duration = Duration::from_millis(500);
/// How much longer than the first execution a second one may take, and still be counted.
const LATE_BY_MAX: Duration = Duration::from_millis(100);
const NEEDS_SLOW: &str = "an operation that takes a second: describe it as [slow]";
const NEEDS_COUNT: &str = "a way to count: describe it as [count], or use --count";
/// How much of a key a report shows.
const KEY_SHOWN_MAX: usize = 48;

/// The clock of the cases. Tests replace it.
pub trait Clock: Sync {
    /// Lets time pass.
    fn pause(&self, time: Duration) {
        thread::sleep(time);
    }

    /// Waits before a connection is cut, so that the server can begin to work on the request.
    fn head_start(&self, _cut: Cut) {
        thread::sleep(HEAD_START);
    }

    /// Announces this many concurrent requests for one operation.
    fn meet(&self, _requests: usize) {}

    /// Whether all requests had arrived while the operation ran, given how long it went on after the last
    /// was sent.
    fn have_met(&self, went_on: Duration) -> bool {
        went_on >= OVERLAP_MIN
    }
}

/// The real clock.
#[derive(Clone, Copy, Debug)]
pub struct RealTime;

impl Clock for RealTime {}

/// What all cases have in common.
pub struct RunContext<'a> {
    /// The server, as its users describe it.
    pub description: &'a Description,
    /// Where it is.
    pub server: Server,
    /// The time.
    pub clock: &'a dyn Clock,
    /// How long a case may wait for time to pass.
    pub wait: Duration,
    /// Whether this is a dry run, which lists requests and sends none.
    pub dry: bool,
    /// How many requests may still be sent.
    pub requests_left: AtomicUsize,
}

/// Why a case did not pass.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Stop {
    /// The server failed the case.
    Failed(String),
    /// It could not be tried; the text says what it needs.
    Untried(String),
    /// The case does not apply to this server.
    DoesNotApply(String),
}

/// What a passing case observed, or why it did not pass.
pub type Finding = Result<String, Stop>;

/// Passes or fails, with what was observed.
pub fn expect(is_right: bool, saw: impl Into<String>) -> Finding {
    if is_right { Ok(saw.into()) } else { Err(Stop::Failed(saw.into())) }
}

/// A case being tried.
pub struct Trial<'a> {
    setting: &'a RunContext<'a>,
    steps: Mutex<Vec<String>>,
    /// The distinct bodies of successful responses, by `Attempt::unique`. Without `[count]`, they are counted.
    responses: Mutex<BTreeMap<String, BTreeSet<Vec<u8>>>>,
    /// The longest time that a response has taken.
    longest: Mutex<Duration>,
    /// What is missing for a pass.
    doubt: OnceLock<String>,
}

impl<'a> Trial<'a> {
    /// Starts a trial.
    pub fn new(setting: &'a RunContext<'a>) -> Self {
        Self {
            setting,
            steps: Mutex::default(),
            responses: Mutex::default(),
            longest: Mutex::default(),
            doubt: OnceLock::new(),
        }
    }

    /// Records that evidence is missing, so that the case cannot pass. `needs` tells the user what is missing.
    pub fn doubt(&self, needs: &str) {
        self.doubt.get_or_init(|| needs.to_owned());
    }

    /// Turns a pass into "not tried" if a doubt was recorded.
    pub fn unless_in_doubt(&self, finding: Finding) -> Finding {
        finding.and_then(|saw| self.doubt.get().map_or(Ok(saw), |needs| Err(untried(needs))))
    }

    /// What was sent, and what came back.
    pub fn into_steps(self) -> Vec<String> {
        self.steps.into_inner()
    }

    /// The description of the server.
    pub fn description(&self) -> &Description {
        self.setting.description
    }

    /// Whether requests are listed only, so that responses mean nothing.
    pub fn is_dry(&self) -> bool {
        self.setting.dry
    }

    /// How long a case may wait.
    pub fn wait_max(&self) -> Duration {
        self.setting.wait
    }

    /// Lets time pass.
    pub fn pause(&self, time: Duration) {
        self.note(format!("wait {}", humantime::format_duration(time)));
        if !self.setting.dry {
            self.setting.clock.pause(time);
        }
    }

    /// A key as this server wants it: in quotes or without them.
    pub fn key(&self, text: &str) -> Vec<u8> {
        let is_quoted = self.description().key.quoted;
        if is_quoted { format!("\"{text}\"").into_bytes() } else { text.into() }
    }

    /// A new operation with a key of its own.
    pub fn attempt(&self) -> Result<Attempt, Stop> {
        let mut attempt = Attempt {
            unique: format!("conformance-{}", &uuid()[24..]),
            keys: vec![self.key(&uuid())],
            header: self.description().key.header.clone(),
            variant: 1,
            by: Caller::Client,
            slow: false,
            fails: false,
            elsewhere: false,
            before: 0,
        };
        // A count whose path lacks `{unique}` includes other operations, so it needs a baseline.
        let is_exact =
            self.description().count.as_ref().is_none_or(|count| count.path.contains(UNIQUE));
        if !is_exact {
            attempt.before = self.count(&attempt)?;
        }
        Ok(attempt)
    }

    /// The same request with the same key, sent by the other client.
    pub fn by_other_client(&self, attempt: &Attempt) -> Result<Attempt, Stop> {
        if self.description().other_client.is_none() {
            return Err(untried("a second client: describe it as [other_client]"));
        }
        let other = Attempt { by: Caller::OtherClient, ..attempt.clone() };
        Ok(Attempt { before: self.count(&other)?, ..other })
    }

    /// A copy of the attempt that applies `[slow]`, if the description has it.
    pub fn slowly(&self, attempt: &Attempt) -> Attempt {
        Attempt { slow: self.description().slow.is_some(), ..attempt.clone() }
    }

    /// Ends the case unless the operation can be made slow.
    pub fn needs_slow(&self) -> Result<(), Stop> {
        self.description().slow.as_ref().map(drop).ok_or_else(|| untried(NEEDS_SLOW))
    }

    /// For a case that needs an operation to be still running: records a doubt unless that was observed.
    fn needs_running(&self, was_running: bool) {
        match self.description().slow {
            None => self.doubt(NEEDS_SLOW),
            Some(_) if was_running => {}
            Some(_) => self.doubt("an operation that takes a second: [slow] finished sooner"),
        }
    }

    /// Ends the case unless the description has a second request for the same key.
    pub fn needs_variants(&self) -> Result<(), Stop> {
        let has_variants = self.description().has_variants();
        if has_variants {
            Ok(())
        } else {
            Err(untried("another request: put {variant} into create.body"))
        }
    }

    /// Sends a request and reads the response.
    pub fn send(&self, attempt: &Attempt) -> Result<Response, Stop> {
        self.send_timed(attempt).map(|(response, _)| response)
    }

    fn send_timed(&self, attempt: &Attempt) -> Result<(Response, Range<Instant>), Stop> {
        let request = attempt.request(self.description());
        let (response, waited) = self.exchange(&self.setting.server, &request, attempt)?;
        if response.is_success() {
            let mut responses = self.responses.lock();
            responses.entry(attempt.unique.clone()).or_default().insert(response.body.clone());
        }
        let mut longest = self.longest.lock();
        *longest = (*longest).max(waited.end - waited.start);
        Ok((response, waited))
    }

    /// As [`Trial::send`], for a first attempt that has to succeed.
    pub fn create(&self, attempt: &Attempt) -> Result<Response, Stop> {
        let response = self.send(attempt)?;
        if response.is_success() {
            return Ok(response);
        }
        Err(Stop::Failed(format!("the first request got the status {}", response.status)))
    }

    /// Sends it until the server no longer says "wait".
    pub fn until_answered(&self, attempt: &Attempt) -> Result<Response, Stop> {
        let mut response = self.send(attempt)?;
        for pause in PAUSES_MS.map(Duration::from_millis) {
            if !response.says_wait() {
                break;
            }
            self.pause(pause);
            response = self.send(attempt)?;
        }
        Ok(response)
    }

    /// Sends requests at the same time, each over its own connection. The case passes only if they overlap.
    pub fn together(&self, attempts: &[Attempt]) -> Result<Vec<Response>, Stop> {
        self.setting.clock.meet(attempts.len());
        let start = &Barrier::new(attempts.len());
        let responses: Result<Vec<(Response, Range<Instant>)>, Stop> = thread::scope(|scope| {
            let send = |attempt| {
                scope.spawn(move || {
                    start.wait();
                    self.send_timed(attempt)
                })
            };
            let running: Vec<_> = attempts.iter().map(send).collect();
            let join = |thread: thread::ScopedJoinHandle<'_, _>| {
                thread.join().expect("a request does not panic")
            };
            running.into_iter().map(join).collect()
        });
        self.setting.clock.meet(1);
        let responses = responses?;
        // The requests overlapped if the first success came well after the last request was sent.
        let all_sent = responses.iter().map(|(_, waited)| waited.start).max();
        let succeeded = responses.iter().filter(|(response, _)| response.is_success());
        let ended = succeeded.map(|(_, waited)| waited.end).min();
        let went_on =
            ended.zip(all_sent).map(|(ended, sent)| ended.saturating_duration_since(sent));
        self.needs_running(went_on.is_some_and(|went_on| self.setting.clock.have_met(went_on)));
        Ok(responses.into_iter().map(|(response, _)| response).collect())
    }

    /// Sends a request, and closes the connection at the point that `cut` names.
    pub fn cut(&self, attempt: &Attempt, cut: Cut) -> Result<(), Stop> {
        let request = attempt.request(self.description());
        let place = match cut {
            Cut::InRequest => "closed after half of the body",
            Cut::BeforeResponse => "closed before the response",
        };
        self.spend_one()?;
        self.note(format!("{} → {place}", self.line(&request, attempt)));
        if self.setting.dry {
            return Ok(());
        }
        let RunContext { clock, server, .. } = self.setting;
        let is_whole = cut == Cut::BeforeResponse;
        // A request that was sent whole is still running when its retry arrives. That makes two concurrent ones.
        clock.meet(1 + usize::from(is_whole));
        let failed = |error| Stop::Failed(format!("{} {}: {error}", request.method, request.path));
        let was_running =
            server.cut_unanswered(&request, cut, || clock.head_start(cut)).map_err(failed)?;
        if is_whole {
            self.needs_running(was_running);
        }
        Ok(())
    }

    /// Sends a request, and closes the connection unread when `[count]` shows its effect.
    pub(crate) fn cut_when_created(&self, attempt: &Attempt) -> Result<(), Stop> {
        let request = attempt.request(self.description());
        self.spend_one()?;
        self.note(format!("{} → closed unread, after its effect", self.line(&request, attempt)));
        if self.setting.dry {
            return Ok(());
        }
        let mut created = Ok(0);
        let until_created = || {
            for pause in PAUSES_MS.map(Duration::from_millis) {
                self.setting.clock.pause(pause);
                created = self.created_so_far(attempt);
                if created != Ok(0) {
                    break;
                }
            }
        };
        let failed = |error| Stop::Failed(format!("{} {}: {error}", request.method, request.path));
        self.setting.server.cut(&request, Cut::BeforeResponse, until_created).map_err(failed)?;
        expect(created? > 0, "the first request had no effect").map(drop)
    }

    /// Sends a request that the description does not have, as a part of this operation.
    pub(crate) fn send_request(&self, request: &Request, of: &Attempt) -> Result<Response, Stop> {
        self.exchange(&self.setting.server, request, of).map(|(response, _)| response)
    }

    /// How many things the operation has created, as its sender can see it.
    ///
    /// A server can replay its response and run the operation again. Such an execution ends after its response,
    /// so the count waits for as long as an execution takes.
    pub fn created(&self, attempt: &Attempt) -> Result<u64, Stop> {
        if self.description().count.is_some() && !self.setting.dry {
            let longest = *self.longest.lock();
            let execution = if attempt.slow { longest.max(SLOW) } else { longest };
            self.setting.clock.pause(execution + LATE_BY_MAX);
        }
        self.created_so_far(attempt)
    }

    /// As `created`, without waiting. Without `[count]` it is the number of different responses, which can show a
    /// failure but cannot prove a pass.
    pub fn created_so_far(&self, attempt: &Attempt) -> Result<u64, Stop> {
        if self.description().count.is_none() {
            self.doubt(NEEDS_COUNT);
        }
        Ok(self.count(attempt)?.saturating_sub(attempt.before))
    }

    fn count(&self, attempt: &Attempt) -> Result<u64, Stop> {
        if self.description().count.is_some() {
            return self.count_with(attempt, false);
        }
        let responses = self.responses.lock();
        Ok(responses.get(&attempt.unique).map_or(0, |responses| responses.len() as u64))
    }

    /// Asks the server for the count; with the operation's key if `keyed`, which must change nothing.
    pub fn count_with(&self, attempt: &Attempt, keyed: bool) -> Result<u64, Stop> {
        let count = self.description().count.as_ref().ok_or_else(|| untried(NEEDS_COUNT))?;
        let path = attempt.fill(&count.path);
        let (server, path) = match path.starts_with('/') {
            true => (self.setting.server.clone(), path),
            false => {
                Server::parse(&path).map_err(|why| Stop::Failed(format!("count.path: {why}")))?
            }
        };
        let mut headers = attempt.by.headers(self.description());
        if keyed {
            headers.extend(attempt.keys.iter().map(|key| (attempt.header.clone(), key.clone())));
        }
        let request = Request { method: "GET".to_owned(), path, headers, body: Vec::new() };
        let (response, _) = self.exchange(&server, &request, attempt)?;
        if self.setting.dry {
            return Ok(0);
        }
        number_in(&response, &count.at).ok_or_else(|| {
            let where_ = if count.at.is_empty() { "in it" } else { &count.at };
            Stop::Failed(format!(
                "count: the response to GET {} has the status {} and no number or list {where_}",
                request.path, response.status
            ))
        })
    }

    fn exchange(
        &self,
        server: &Server,
        request: &Request,
        of: &Attempt,
    ) -> Result<(Response, Range<Instant>), Stop> {
        self.spend_one()?;
        let line = self.line(request, of);
        if self.setting.dry {
            self.note(line);
            let now = Instant::now();
            return Ok((Response { status: 201, ..Response::default() }, now..now));
        }
        match server.exchange_timed(request) {
            Ok((response, waited)) => {
                self.note(format!("{line} → {}, {} bytes", response.status, response.body.len()));
                Ok((response, waited))
            }
            Err(error) => {
                self.note(format!("{line} → {error}"));
                Err(Stop::Failed(format!("{} {}: {error}", request.method, request.path)))
            }
        }
    }

    /// Counts one request against `--max-requests`.
    fn spend_one(&self) -> Result<(), Stop> {
        let left = &self.setting.requests_left;
        let spent = left
            .try_update(Ordering::Relaxed, Ordering::Relaxed, |remaining| remaining.checked_sub(1));
        spent.map(drop).map_err(|_| untried("more requests: raise --max-requests"))
    }

    /// Formats a request as one line. The description's headers are omitted, because they contain
    /// credentials.
    fn line(&self, request: &Request, attempt: &Attempt) -> String {
        let mut line = format!("{} {}", request.method, request.path);
        for (name, value) in request.headers.iter().filter(|(name, _)| *name == attempt.header) {
            let value = String::from_utf8_lossy(value);
            let shown: String = value.chars().take(KEY_SHOWN_MAX).collect();
            let more = if shown.len() < value.len() { "…" } else { "" };
            line.push_str(&format!("  {name}: {shown}{more}"));
        }
        match attempt.by {
            Caller::Client => {}
            Caller::OtherClient => line.push_str("  (other client)"),
            Caller::Nobody => line.push_str("  (no credentials)"),
        }
        if self.setting.dry && !request.body.is_empty() {
            line.push_str(&format!("  {}", String::from_utf8_lossy(&request.body)));
        }
        line
    }

    fn note(&self, step: String) {
        self.steps.lock().push(step);
    }
}

/// Ends a case that cannot be tried without this.
pub(crate) fn untried(needs: &str) -> Stop {
    Stop::Untried(format!("needs {needs}"))
}

/// The number at the JSON pointer `at` in the response, or the length of the list there. A 404 counts as zero.
fn number_in(response: &Response, at: &str) -> Option<u64> {
    if response.status == 404 {
        return Some(0);
    }
    let body: serde_json::Value = serde_json::from_slice(&response.body).ok()?;
    let found = body.pointer(at).filter(|_| response.is_success())?;
    found.as_u64().or_else(|| found.as_array().map(|list| list.len() as u64))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_number_or_the_length_of_a_list_counts() {
        for (status, body, at, number) in [
            (200, "3", "", Some(3)),
            (200, "[1, 2]", "", Some(2)),
            (200, r#"{"data": {"total": 5}}"#, "/data/total", Some(5)),
            (200, r#"{"data": []}"#, "/data", Some(0)),
            (404, "", "/data", Some(0)),
            (200, "{}", "", None),
            (200, "<p>3</p>", "", None),
            (500, "3", "", None),
        ] {
            let response = Response { status, headers: Vec::new(), body: body.into() };
            assert_eq!(number_in(&response, at), number, "{status} {body} {at}");
        }
    }
}
