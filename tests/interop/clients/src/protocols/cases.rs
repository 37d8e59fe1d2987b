//! The cases in which the gateways stay alive.

use oncegate_test_support::score::Score;
use serde_json::json;

use super::balancer::Balancer;
use super::library::Attempt;
use super::table::{Case, KeyIn};
use super::trial::{Checked, FRESH, REPLAYED, Trial, is_refused, waits_until};

/// The first deadline that a client sets. It doubles until the call has arrived in time.
const DEADLINE_MS: u64 = 250;
const DEADLINE_MS_MAX: u64 = 16_000;

/// The attempts of grpc-js with its hedging policy.
const HEDGED_ATTEMPTS: u64 = 3;

/// For a call that may or may not be the one that executes.
const EITHER: &[&str] = &["fresh", "replayed"];

impl Trial<'_> {
    pub(super) async fn run(&self) -> Score {
        let (first, other) = (&self.deployment.first().url(), &self.deployment.other().url());
        match self.case {
            Case::First => self.score(1, self.first(first).await),
            Case::Repeat | Case::InputRequired => self.score(1, self.repeat(first, other).await),
            Case::ReusedKey => self.score(1, self.reused_key(first, other).await),
            Case::Together => self.score(1, self.together(first, other).await),
            Case::CutBefore => self.score(1, self.cut_before().await),
            Case::CutDuring if self.is_stream() => self.score(1, self.cut_stream().await),
            Case::CutDuring => self.score(1, self.cut_message().await),
            Case::InProgress => self.score(1, self.in_progress(first, other).await),
            Case::Deadline => self.score(1, self.deadline(first, other).await),
            Case::Hedged => self.score(1, self.hedged(first, other).await),
            Case::ClientStream if self.key_in != KeyIn::Nowhere => {
                self.score(0, is_refused(&self.call(first).await, "UNIMPLEMENTED", "stream").await)
            }
            Case::ClientStream | Case::Unguarded => self.score(2, self.passes(first, other).await),
            Case::Killed => Score::failed("`kill.rs` runs this case"),
        }
    }

    async fn first(&self, url: &str) -> Checked {
        let first = self.begin(url).await?;
        self.finish(0, &[&first]).await?;
        self.succeeds(&first, FRESH).await
    }

    async fn repeat(&self, first: &str, other: &str) -> Checked {
        self.succeeds(&self.call(first).await, FRESH).await?;
        self.succeeds(&self.call(other).await, REPLAYED).await
    }

    async fn reused_key(&self, first: &str, other: &str) -> Checked {
        self.succeeds(&self.call(first).await, FRESH).await?;
        let changed = self.call_with(other, json!({ "amount": 1251 })).await;
        let code = self.caller.library.protocol.key_reused;
        is_refused(&changed, code, "already used for a different request").await
    }

    /// The twin of a stream comes after the first piece.
    async fn together(&self, first: &str, other: &str) -> Checked {
        let first = self.begin(first).await?;
        if self.is_stream() {
            self.flows(1, &[&first]).await?;
        }
        let twin = self.call_again(other).await?;
        self.finish(0, &[&first, &twin]).await?;
        self.succeeds(&first, FRESH).await?;
        self.succeeds(&twin, REPLAYED).await
    }

    /// A library that retries must hide the cut from its user.
    async fn cut_before(&self) -> Checked {
        let balancer = Balancer::before(self.deployment.first().address()).await;
        let mut attempt = self.begin(&balancer.url).await?;
        let arrived = self.deployment.arrived().await;
        balancer.cut(self.deployment.other().address());
        if !self.caller.library.retries {
            self.fails(&attempt).await?;
            attempt = self.call(&balancer.url).await;
        }
        self.arrives(&attempt, arrived + 1).await?;
        self.finish(0, &[&attempt]).await?;
        self.succeeds(&attempt, REPLAYED).await
    }

    /// No library retries a stream that has begun: its user does.
    async fn cut_stream(&self) -> Checked {
        let balancer = Balancer::before(self.deployment.first().address()).await;
        let first = self.begin(&balancer.url).await?;
        self.flows(1, &[&first]).await?;
        balancer.cut(self.deployment.other().address());
        self.fails(&first).await?;
        let retry = self.call(&balancer.url).await;
        self.finish(0, &[&retry]).await?;
        self.succeeds(&retry, REPLAYED).await
    }

    /// Some libraries retry in the middle of a response; for the others their user does.
    async fn cut_message(&self) -> Checked {
        let balancer = Balancer::before(self.deployment.first().address()).await;
        balancer.cut_at(", piece 0", self.deployment.other().address());
        let first = self.call(&balancer.url).await;
        if self.fails(&first).await.is_err() {
            self.succeeds(&first, REPLAYED).await?;
        }
        balancer.has_cut().then_some(()).ok_or("the answer was not cut")?;
        self.succeeds(&self.call(&balancer.url).await, REPLAYED).await
    }

    /// A library that retries must follow the refusal's advice. The others show it.
    async fn in_progress(&self, first: &str, other: &str) -> Checked {
        let first = self.begin(first).await?;
        let refusals = async || self.deployment.answered("in-progress").await;
        let before = refusals().await;
        let mut twin = self.call(other).await;
        let library = self.caller.library;
        if library.retries {
            waits_until(&twin, "a refusal", async || refusals().await > before).await?;
        } else {
            is_refused(&twin, library.protocol.in_progress, "is still running").await?;
        }
        self.hold_at(None);
        self.succeeds(&first, FRESH).await?;
        if !library.retries {
            twin = self.call(other).await;
        }
        self.succeeds(&twin, REPLAYED).await
    }

    async fn deadline(&self, first: &str, other: &str) -> Checked {
        self.hold_at(Some(0));
        let mut deadline_ms = DEADLINE_MS;
        while self.service.runs(&self.order) == 0 && deadline_ms <= DEADLINE_MS_MAX {
            self.fails(&self.call_with(first, json!({ "deadline_ms": deadline_ms })).await).await?;
            deadline_ms *= 2;
        }
        let retry = self.call_again(other).await?;
        self.finish(0, &[&retry]).await?;
        self.succeeds(&retry, REPLAYED).await
    }

    /// The first response cancels the other attempts, perhaps the one that executes.
    async fn hedged(&self, first: &str, other: &str) -> Checked {
        self.hold_at(Some(0));
        let arrived = self.deployment.arrived().await;
        let hedged = self.call_with(first, json!({ "hedge_url": other })).await;
        self.arrives(&hedged, arrived + HEDGED_ATTEMPTS).await?;
        self.finish(0, &[&hedged]).await?;
        self.succeeds(&hedged, EITHER).await?;
        self.succeeds(&self.call(other).await, REPLAYED).await
    }

    /// Calls that the gateway does not guard run each time.
    async fn passes(&self, first: &str, other: &str) -> Checked {
        self.has_response(&self.call(first).await, 1, &["unprotected"]).await?;
        self.has_response(&self.call(other).await, 2, &["unprotected"]).await
    }

    /// Makes another call, and waits until a gateway has it.
    async fn call_again(&self, url: &str) -> Checked<Attempt> {
        let arrived = self.deployment.arrived().await;
        let attempt = self.call(url).await;
        self.arrives(&attempt, arrived + 1).await?;
        Ok(attempt)
    }

    async fn arrives(&self, attempt: &Attempt, count: u64) -> Checked {
        let has_arrived = async || self.deployment.arrived().await >= count;
        waits_until(attempt, "the retry to arrive and wait", has_arrived).await
    }
}
