//! Sends twins through a gateway, and counts what the API gets.

use std::collections::BTreeSet;
use std::fmt;

use anyhow::{Result, ensure};
use oncegate_test_support::Gateway;

use super::change::{Call, Change};
use crate::misconfigure::api::Api;
use crate::misconfigure::site::{succeeds, uuid};

/// What became of the twins.
#[derive(Debug, Default)]
pub struct Tally {
    /// How many were sent.
    pub sent: usize,
    /// One line for each that was swallowed without a declaration.
    pub swallowed: Vec<String>,
}

impl fmt::Display for Tally {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.swallowed.iter().try_for_each(|line| writeln!(out, "SWALLOWED {line}"))?;
        write!(out, "near twins: {} sent, {} swallowed", self.sent, self.swallowed.len())
    }
}

/// A gateway in front of the counting API.
pub(super) struct Stage<'a> {
    pub(super) name: &'a str,
    pub(super) gateway: &'a Gateway,
    pub(super) api: &'a Api,
    /// The subjects of the changes that the policy says it ignores.
    pub(super) declared: &'a BTreeSet<&'a str>,
}

impl Stage<'_> {
    /// Sends one twin of `call` for each change. Returns the declared subjects that were really ignored.
    pub(super) async fn send(
        &self,
        call: &Call<'_>,
        changes: &[Change],
        tally: &mut Tally,
    ) -> Result<BTreeSet<&'static str>> {
        let mut ignored = BTreeSet::new();
        for change in changes {
            let what = format!("{}, {}: {change}", self.name, call.client.path);
            // Each twin has its own original, which is its caller's latest write.
            let (original, twin) = change.apply(call, &uuid());
            let (first, second) = (uuid(), uuid());
            for _ in 0..2 {
                ensure!(
                    succeeds(self.gateway, &original.request(&first)).await,
                    "{what}: the original fails"
                );
            }
            // Otherwise the twin would run only because nothing is protected.
            ensure!(
                self.api.runs(&first) == 1,
                "{what}: the original ran {} times",
                self.api.runs(&first)
            );
            let is_swallowed =
                succeeds(self.gateway, &twin.request(&second)).await && self.api.runs(&second) == 0;
            tally.sent += 1;
            if is_swallowed && self.declared.contains(change.subject()) {
                ignored.insert(change.subject());
            } else if is_swallowed {
                tally.swallowed.push(what);
            }
        }
        Ok(ignored)
    }
}
