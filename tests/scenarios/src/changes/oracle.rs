//! Decides what must happen to a request, by asking one plain gateway for each policy of the sequence.
//!
//! A plain gateway has no overlap, and its own store. It gets every request that the fleet gets under its policy or a
//! later one. A request that runs at all of them must run in the fleet, and one that any of them replays must not.

use std::fmt;
use std::time::SystemTime;

use anyhow::{Result, anyhow};
use futures::future::{join, join_all};
use oncegate_test_support::Gateway;

use super::clients::{Endpoint, Write};
use super::member::Member;
use super::policy::{Policy, overlap_ends};
use super::report::{Fault, Report};
use super::site::{FLEET_DATABASE, Files, Site};
use crate::misconfigure::api::WRITE;
use crate::misconfigure::site::uuid;

#[derive(Default)]
pub(super) struct Oracle {
    /// By the number of the policy.
    plain: Vec<Plain>,
    /// How often the clock has advanced so far that records may have expired.
    period: usize,
    /// Whether a change has removed a guard, as a request or `check` has shown.
    pub(super) has_removed_guard: bool,
}

struct Plain {
    gateway: Gateway,
    files: Files,
    /// The ends of the overlaps that may continue this policy. Before the first, all its rules apply to new requests.
    /// After the last, none does.
    ends: Vec<SystemTime>,
    /// Whether a later policy may have kept one of its rules with another retention. That needs no overlap.
    has_lost_retention: bool,
    is_over: bool,
}

/// A request and its twins, in the order in which they were sent.
#[derive(Default)]
pub(super) struct Family(Vec<Attempt>);

struct Attempt {
    write: Write,
    at: SystemTime,
    period: usize,
    /// The policy of the gateway that got it.
    policy: usize,
    /// The earlier policies that were over by then.
    over: Vec<usize>,
    outcome: Outcome,
    /// The outcome at each plain gateway, with the number of its policy. The last is that of `policy`.
    expected: Vec<(usize, Outcome)>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Outcome {
    Fresh,
    /// It ran, because its route found no key or caller.
    Unprotected,
    /// It ran on a route without a guard.
    Unguarded,
    /// It got the response of this attempt of its family.
    Replayed(usize),
    /// It was recognised as a retry, but got no stored response, because its caller is not verified.
    Withheld,
    /// Its key was used for another request.
    Mismatch,
    /// Any other response without an execution: its status and `Idempotency-Status`.
    Refused(u16, String),
}

impl Oracle {
    /// Starts the plain gateway for the next policy.
    pub(super) async fn add(
        &mut self,
        site: &Site,
        deployed: &Files,
        sets_retention: bool,
    ) -> Result<()> {
        let ends = overlap_ends(deployed, site.clock.now())?;
        for earlier in &mut self.plain {
            earlier.ends.extend(&ends);
            earlier.has_lost_retention |= sets_retention;
        }
        let (files, mut policy) = (deployed.copy()?, Policy::of(deployed)?);
        policy.remove_overlaps();
        files.write(&policy.0);
        let started = site.serve(&files, FLEET_DATABASE + 1 + self.plain.len()).await;
        let gateway = started.map_err(|log| anyhow!("the plain gateway does not start: {log}"))?;
        if let Some(previous) = self.plain.last() {
            self.has_removed_guard |= guards_every_method(site, &previous.gateway).await
                && !guards_every_method(site, &gateway).await;
        }
        self.plain.push(Plain {
            gateway,
            files,
            ends: Vec::new(),
            has_lost_retention: false,
            is_over: false,
        });
        Ok(())
    }

    pub(super) fn has_changed_retention(&self) -> bool {
        self.plain.iter().any(|plain| plain.has_lost_retention)
    }

    /// Call this after the clock has advanced. All gateways must have the latest policy.
    pub(super) fn begin_period(&mut self, now: SystemTime) {
        self.period += 1;
        for earlier in self.plain.iter_mut().rev().skip(1) {
            earlier.is_over |= earlier.ends.iter().all(|end| *end <= now);
        }
    }

    /// Sends a request to a gateway of the fleet and to the plain ones, and compares the outcomes. Returns whether they
    /// agree without an exception, so that the family can get more attempts.
    pub(super) async fn send(
        &mut self,
        site: &Site,
        member: &Member,
        family: &mut Family,
        write: Write,
        report: &mut Report,
    ) -> Result<bool> {
        let (index, policy) = (family.0.len(), member.policy);
        let over: Vec<usize> = (0..policy).filter(|it| self.plain[*it].is_over).collect();
        // The records of a policy can outlive it.
        let skipped = family.0.first().map_or(&over, |first| &first.over);
        let asked = (0..=policy).filter(|it| !skipped.contains(it));
        let expected = asked
            .map(async |it| (it, exchange(site, &self.plain[it].gateway, &write, index).await));
        let (outcome, expected) =
            join(exchange(site, member.gateway()?, &write, index), join_all(expected)).await;
        let attempt = Attempt {
            write,
            at: site.clock.now(),
            period: self.period,
            policy,
            over,
            outcome,
            expected,
        };
        report.count("requests");
        if matches!(attempt.outcome, Outcome::Replayed(_)) && attempt.by_own_policy().has_run() {
            report.count("replays that only an earlier policy explains");
        }
        self.has_removed_guard |= *attempt.by_own_policy() == Outcome::Unguarded
            && attempt.expected.iter().any(|(_, outcome)| *outcome != Outcome::Unguarded);
        let fault = self.judge(&family.0, &attempt);
        let exception = match fault {
            Some(fault) => self.exception(site, fault, &family.0, &attempt).await?,
            None => None,
        };
        family.0.push(attempt);
        match (fault, exception) {
            (None, _) => {}
            (Some(_), Some(exception)) => report.count(exception),
            (Some(fault), None) => report.fault(fault, &family.to_string()),
        }
        Ok(fault.is_none())
    }

    fn judge(&self, earlier: &[Attempt], attempt: &Attempt) -> Option<Fault> {
        let is_retry = self.records_due(earlier, attempt).next().is_some();
        let mut explaining = attempt.expected.iter().filter(|(_, it)| *it == attempt.outcome);
        match attempt.outcome {
            Outcome::Fresh | Outcome::Unprotected | Outcome::Unguarded => {
                is_retry.then_some(Fault::Twice)
            }
            Outcome::Replayed(first) => {
                // A plain gateway may have run a later attempt, to which the fleet gave the same response.
                let gives_same_response = |outcome: &Outcome| {
                    matches!(*outcome, Outcome::Replayed(other)
                        if other == first || earlier[other].outcome == attempt.outcome)
                };
                let is_explained = attempt.expected.iter().any(|(policy, outcome)| {
                    gives_same_response(outcome) && !earlier[first].over.contains(policy)
                });
                (!is_explained).then_some(Fault::Swallowed)
            }
            Outcome::Withheld => explaining.next().is_none().then_some(Fault::Swallowed),
            Outcome::Mismatch => explaining.next().is_none().then_some(Fault::DeadEnd),
            Outcome::Refused(..) => {
                (is_retry || *attempt.by_own_policy() != attempt.outcome).then_some(Fault::DeadEnd)
            }
        }
    }

    /// The earlier attempts whose record the fleet must find for `attempt`, each with the policy that says so.
    fn records_due<'a>(
        &'a self,
        earlier: &'a [Attempt],
        attempt: &'a Attempt,
    ) -> impl Iterator<Item = (usize, &'a Attempt)> {
        attempt.expected.iter().filter_map(move |(policy, outcome)| {
            let first = match outcome {
                Outcome::Replayed(first) => &earlier[*first],
                // It does not show whose record it has found. All twins are made from one attempt.
                Outcome::Withheld => earlier
                    .iter()
                    .find(|first| first.expected.contains(&(*policy, Outcome::Fresh)))?,
                Outcome::Fresh
                | Outcome::Unprotected
                | Outcome::Unguarded
                | Outcome::Mismatch
                | Outcome::Refused(..) => return None,
            };
            self.must_find(*policy, first, attempt).then_some((*policy, first))
        })
    }

    /// Whether the fleet must have a record of `first` under this policy, and still look for it.
    fn must_find(&self, policy: usize, first: &Attempt, second: &Attempt) -> bool {
        let plain = &self.plain[policy];
        let is_in_force = !plain.is_over
            && plain.ends.iter().all(|end| second.at < *end)
            && (first.period == second.period || !plain.has_lost_retention);
        first.outcome.has_run() && (first.policy == policy || is_in_force)
    }

    /// The documented limit that explains a fault, if there is one.
    async fn exception(
        &self,
        site: &Site,
        fault: Fault,
        earlier: &[Attempt],
        attempt: &Attempt,
    ) -> Result<Option<&'static str>> {
        let Some(first) = earlier.first() else { return Ok(None) };
        let is_unguarded = |it: &Attempt| *it.by_own_policy() == Outcome::Unguarded;
        if fault == Fault::Twice {
            let due: Vec<_> = self.records_due(earlier, attempt).collect();
            if self.may_pass_all_by(site, &due, attempt).await {
                return Ok(Some("exception, only an old rule joins two requests after the change"));
            }
            if self.has_caller_elsewhere(site, &due, attempt).await {
                return Ok(Some("exception, only another policy finds a caller"));
            }
            let is_removed = is_unguarded(first) || is_unguarded(attempt);
            return Ok(is_removed.then_some("exception, a guard was removed"));
        }
        if matches!(attempt.outcome, Outcome::Refused(..)) {
            return Ok(None);
        }
        if attempt.outcome == Outcome::Withheld
            && attempt.expected.iter().any(|(_, it)| matches!(it, Outcome::Refused(401, _)))
            && earlier
                .iter()
                .any(|it| it.outcome == Outcome::Fresh && it.write.repeats(&attempt.write))
        {
            return Ok(Some(
                "exception, an old rule protects a key whose missing caller it had refused",
            ));
        }
        if attempt.outcome == Outcome::Mismatch
            && attempt.expected.iter().any(|(policy, outcome)| {
                *policy < first.policy
                    && matches!(outcome, Outcome::Replayed(0) | Outcome::Withheld)
            })
            && attempt.expected.contains(&(first.policy, Outcome::Fresh))
            && !self.has_key_and_caller(site, attempt.policy, attempt).await
        {
            return Ok(Some(
                "exception, only old rules protect it, and another caller has its record",
            ));
        }
        let (one, other) = (&first.write.endpoint, &attempt.write.endpoint);
        let is_same_endpoint = one.is_at(other);
        let (one, other) = (self.operations(site, one).await?, self.operations(site, other).await?);
        // At another endpoint of the same operation, the record is found too, but must not be replayed.
        let has_same_record = |policy: usize| {
            is_same_endpoint || attempt.outcome == Outcome::Mismatch && one[policy] == other[policy]
        };
        // With receipts, the record of an id is kept until its overlap ends.
        let has_receipts = self.plain[first.policy].files.text()?.contains("\nreceipts = true");
        let has_same_key = first.write.has_key_of(&attempt.write)
            || (has_receipts && first.write.has_id_of(&attempt.write));
        if has_same_key && outlives_old_retention(first, attempt, has_same_record) {
            return Ok(Some("exception, an old rule had the longer retention of its new route"));
        }
        if is_same_endpoint {
            return Ok(None);
        }
        let is_shared = |name: &String| {
            // The plain gateway of a later policy has not seen both requests, so it cannot judge the pair.
            let mut judges = one.iter().zip(&other).take(first.policy.min(attempt.policy) + 1);
            other.contains(name) && !judges.any(|it| it == (name, name))
        };
        Ok(one
            .iter()
            .any(is_shared)
            .then_some("exception, one operation had both endpoints in turn"))
    }

    /// Whether each record that is `due` is one of an old policy, and the policy that has written it tells `attempt`
    /// apart.
    async fn may_pass_all_by(
        &self,
        site: &Site,
        due: &[(usize, &Attempt)],
        attempt: &Attempt,
    ) -> bool {
        for &(old, first) in due {
            if first.policy <= old || first.write.to_string() == attempt.write.to_string() {
                return false;
            }
            // During a roll-out, the writer's policy may be later than that of `attempt`, and has not been asked.
            let by_writer = match attempt.outcome_under(first.policy) {
                Some(outcome) => outcome.clone(),
                None => exchange(site, &self.plain[first.policy].gateway, &attempt.write, 0).await,
            };
            if by_writer != Outcome::Fresh {
                return false;
            }
        }
        true
    }

    /// Whether each record that is `due` is one of a key without a caller, and the first attempt has a caller under
    /// another policy. It then has only the record of that caller, which a request of another caller must not find.
    /// A gateway with an earlier policy does not know that record either.
    async fn has_caller_elsewhere(
        &self,
        site: &Site,
        due: &[(usize, &Attempt)],
        attempt: &Attempt,
    ) -> bool {
        for &(policy, first) in due {
            let may_miss_it =
                attempt.policy < first.policy || !first.write.has_callers_of(&attempt.write);
            if !may_miss_it || attempt.outcome_under(policy) != Some(&Outcome::Withheld) {
                return false;
            }
            let mut has_caller = false;
            for (other, _) in first.expected.iter().filter(|(other, _)| *other != policy) {
                has_caller |= self.has_key_and_caller(site, *other, first).await;
            }
            if !has_caller {
                return false;
            }
        }
        true
    }

    /// Whether a policy finds both in an attempt. Its plain gateway then replays the attempt.
    async fn has_key_and_caller(&self, site: &Site, policy: usize, attempt: &Attempt) -> bool {
        let plain = &self.plain[policy].gateway;
        // Its first record may have expired.
        exchange(site, plain, &attempt.write, usize::MAX - 1).await;
        matches!(exchange(site, plain, &attempt.write, usize::MAX).await, Outcome::Replayed(_))
    }

    /// The operation of an endpoint under each policy.
    async fn operations(&self, site: &Site, endpoint: &Endpoint) -> Result<Vec<String>> {
        let mut operations = Vec::new();
        for plain in &self.plain {
            let output = site
                .run(&plain.files, &["explain", "-X", endpoint.method, &endpoint.url()])
                .await?;
            let route = output.out.lines().find_map(|line| line.strip_prefix("route "));
            let name = route.and_then(|it| it.split_whitespace().next());
            operations.push(name.ok_or_else(|| anyhow!("no route: {output:?}"))?.to_owned());
        }
        Ok(operations)
    }
}

impl Family {
    pub(super) fn original(&self) -> &Write {
        &self.0[0].write
    }

    pub(super) fn last_has_run(&self) -> bool {
        self.0.last().is_some_and(|last| last.outcome.has_run())
    }
}

impl Attempt {
    /// `None` if the plain gateway of this policy was not asked.
    fn outcome_under(&self, policy: usize) -> Option<&Outcome> {
        self.expected.iter().find(|(asked, _)| *asked == policy).map(|(_, outcome)| outcome)
    }

    fn by_own_policy(&self) -> &Outcome {
        &self.expected.last().expect("its own policy is always asked").1
    }
}

impl Outcome {
    fn has_run(&self) -> bool {
        matches!(self, Self::Fresh | Self::Unprotected | Self::Unguarded)
    }
}

/// Whether `attempt` has found the record that an overlap made for `first`, after the plain gateway of that old rule has
/// forgotten it. For the keys of clients, an overlap has the retention of its route, if that is longer.
fn outlives_old_retention(
    first: &Attempt,
    attempt: &Attempt,
    has_same_record: impl Fn(usize) -> bool,
) -> bool {
    let has_forgotten = |expected: &(usize, Outcome)| {
        let (policy, outcome) = expected;
        *policy < first.policy
            && *outcome == Outcome::Fresh
            && attempt.expected.contains(expected)
            && has_same_record(*policy)
    };
    matches!(attempt.outcome, Outcome::Mismatch | Outcome::Replayed(0) | Outcome::Withheld)
        && first.period < attempt.period
        && first.expected.iter().any(has_forgotten)
}

/// No warning names a lost guard for a method that no route lists, so a request has to show it.
async fn guards_every_method(site: &Site, gateway: &Gateway) -> bool {
    let write = Write::without_headers(Endpoint { method: "MOVE", ..Endpoint::at("/cart") });
    exchange(site, gateway, &write, 0).await != Outcome::Unguarded
}

/// The API says whether the request ran. Its response says which attempt it was made for.
async fn exchange(site: &Site, gateway: &Gateway, write: &Write, index: usize) -> Outcome {
    let id = format!("{index} {}", uuid());
    let request = write.request().header(WRITE, &id);
    let response = match write.endpoint.is_grpc() {
        true => gateway.send_h2(&request).await,
        false => gateway.send(request).await,
    };
    let first = response.header(WRITE).and_then(|id| id.split(' ').next()?.parse().ok());
    match (site.api.runs(&id) > 0, response.outcome(), first.filter(|first| *first < index)) {
        (true, None, _) => Outcome::Unguarded,
        (true, Some("unprotected"), _) => Outcome::Unprotected,
        (true, Some(_), _) => Outcome::Fresh,
        (false, _, Some(first)) => Outcome::Replayed(first),
        (false, Some("replayed" | "tombstone"), None) => Outcome::Withheld,
        (false, Some("mismatch"), None) => Outcome::Mismatch,
        (false, other, None) => {
            Outcome::Refused(response.status, other.unwrap_or_default().to_owned())
        }
    }
}

impl fmt::Display for Family {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the last of these requests")?;
        for (index, Attempt { write, at, policy, outcome, expected, .. }) in
            self.0.iter().enumerate()
        {
            match write.to_string() {
                text if index > 0 && text == self.original().to_string() => {
                    write!(f, "\n{index}. the same as 0")?
                }
                text => write!(f, "\n{index}. {text}")?,
            }
            let at = humantime::format_rfc3339_seconds(*at);
            write!(
                f,
                "\n   {at}, under policy {policy}: {outcome:?}; plain policies: {expected:?}"
            )?;
        }
        Ok(())
    }
}
