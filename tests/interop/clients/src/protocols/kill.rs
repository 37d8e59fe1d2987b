//! The case in which the executing gateway is killed. All libraries share one kill and one wait for the
//! lease. Nothing may run again, and each retry must be told that the outcome is unknown.

use std::cell::RefCell;

use futures::future::join_all;
use oncegate_test_support::StoreKind;
use oncegate_test_support::run::to_its_end;
use oncegate_test_support::score::Score;
use oncegate_test_support::suite::Runner;

use super::balancer::Balancer;
use super::deployment::Deployment;
use super::library::Attempt;
use super::trial::{Checked, Trial, is_refused};

/// How soon the kill is noticed. The other cases have the default, which no busy machine outlasts.
const LEASE: &str = r#"lease = "5s""#;

const UNKNOWN: &str = "earlier request with this key is unknown";

pub(super) async fn run(deployment: &Deployment, trials: Vec<&Trial<'_>>, runner: &Runner) {
    deployment.set(LEASE).await;
    let balancer = Balancer::before(deployment.first().address()).await;
    let mut begun = Vec::new();
    for trial in trials {
        let attempts = RefCell::default();
        let score = to_its_end(async {
            match trial.before_kill(&balancer.url, &attempts).await {
                Ok(()) => Score::default(),
                wrong => trial.score(1, wrong),
            }
        })
        .await;
        match score.passed() {
            true => begun.push((trial, attempts.into_inner())),
            false => trial.report(&score, runner),
        }
    }
    balancer.point_to(None);
    deployment.kill_first().await;
    balancer.point_to(Some(deployment.other().address()));
    let scores = join_all(begun.iter().map(|(trial, attempts)| {
        to_its_end(async { trial.score(1, trial.after_kill(&balancer.url, attempts).await) })
    }))
    .await;
    for ((trial, _), mut score) in begun.iter().zip(scores) {
        if score.passed() {
            score = to_its_end(async { trial.score(1, trial.gives_up(&balancer.url).await) }).await;
        }
        trial.report(&score, runner);
    }
}

impl Trial<'_> {
    /// Leaves the execution held: a stream after its first piece, which another gateway has joined.
    async fn before_kill(&self, url: &str, attempts: &RefCell<Vec<Attempt>>) -> Checked {
        let mut readers = vec![self.begin(url).await?];
        if self.is_stream() {
            if self.deployment.kind == StoreKind::Redis {
                let other = self.deployment.other().url();
                readers.push(self.call(&other).await);
            }
            self.flows(1, &readers.iter().collect::<Vec<_>>()).await?;
        }
        attempts.replace(readers);
        Ok(())
    }

    async fn after_kill(&self, url: &str, attempts: &[Attempt]) -> Checked {
        let library = self.caller.library;
        if library.retries && !self.is_stream() {
            return is_refused(&attempts[0], library.protocol.unknown, UNKNOWN).await;
        }
        self.fails(&attempts[0]).await?;
        is_refused(&self.call(url).await, library.protocol.unknown, UNKNOWN).await?;
        match attempts.get(1) {
            Some(joined) => self.fails(joined).await,
            None => Ok(()),
        }
    }

    /// The refusal must stop the library's retries, although its status alone would not.
    async fn gives_up(&self, url: &str) -> Checked {
        let before = self.deployment.answered("unknown").await;
        is_refused(&self.call(url).await, self.caller.library.protocol.unknown, UNKNOWN).await?;
        let sent = self.deployment.answered("unknown").await - before;
        (sent <= 1).then_some(()).ok_or_else(|| format!("the library tried {sent} times"))
    }
}
