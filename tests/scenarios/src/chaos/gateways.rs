//! The gateways of a run. They are killed, paused and reloaded.

use std::cell::Cell;
use std::time::Duration;

use oncegate_rig::fleet::Fleet;
use rand::RngExt as _;
use rand::rngs::StdRng;
use tokio::sync::Mutex;
use tokio::time::sleep;

use super::book::{Book, Party};
use super::mistake::Mistake;
use super::policy::{Revision, policy};

pub(super) const NAMES: [&str; 3] = ["a", "b", "c"];

/// A gateway may be paused between its last look at the lease and its write to the upstream. A pause that
/// outlasts lease, upstream timeout and `probe.after` would then be a queue that `after` does not cover.
const PAUSE_MS_MAX: u64 = 5_000;

pub(super) struct Gateways<'a> {
    fleet: &'a Fleet,
    book: &'a Book,
    upstream_url: String,
    mistake: Option<Mistake>,
    /// What a gateway starts with.
    revision: Cell<Revision>,
    /// What each has. Locked during a fault, so a reload waits until its gateway is back.
    loaded: [Mutex<Revision>; NAMES.len()],
}

impl<'a> Gateways<'a> {
    pub(super) async fn start(
        fleet: &'a Fleet,
        book: &'a Book,
        upstream_url: String,
        mistake: Option<Mistake>,
    ) -> Self {
        fleet.start(&NAMES).await;
        let loaded = NAMES.map(|_| Mutex::new(Revision::FIRST));
        Self { fleet, book, upstream_url, mistake, revision: Cell::new(Revision::FIRST), loaded }
    }

    /// Kills or pauses one gateway after the other. Most pauses cost it its leases, which it then regains.
    pub(super) async fn disturb(&self, mut random: StdRng, end: Duration) {
        let journal = &self.book.journal;
        while let Some(pause) = journal.pause_before(end, &mut random, 1_000..5_000) {
            sleep(pause).await;
            let index = random.random_range(0..NAMES.len());
            let mut loaded = self.loaded[index].lock().await;
            let number = self.fleet.number(NAMES[index]);
            if random.random_bool(0.3) {
                journal.fault("gateway-killed", format_args!("#{number}"));
                self.book.dies(Party::Gateway(number));
                *loaded = self.revision.get();
                self.fleet.restart(NAMES[index]).await;
            } else {
                let span = Duration::from_millis(random.random_range(500..PAUSE_MS_MAX));
                journal.fault("gateway-paused", format_args!("#{number} for {span:?}"));
                let gateway = self.fleet.gateway(NAMES[index]);
                gateway.pause();
                sleep(span).await;
                gateway.resume();
            }
        }
    }

    /// Moves the probe to another path, or removes it. Once all gateways have the new policy, the upstream
    /// answers 404 to everything on the old path. The last policy has a probe.
    pub(super) async fn keep_reloading(&self, mut random: StdRng, end: Duration) {
        while let Some(pause) = self.book.journal.pause_before(end, &mut random, 8_000..20_000) {
            sleep(pause).await;
            if random.random_bool(0.4) {
                self.reload("probe-removed", None).await;
                sleep(Duration::from_millis(random.random_range(1_000..5_000))).await;
            }
            self.reload("probe-changed", Some(if random.random_bool(0.25) { 0 } else { 8 })).await;
        }
    }

    async fn reload(&self, fault: &str, tries: Option<u32>) {
        let revision = Revision { number: self.revision.get().number + 1, tries };
        let policy = policy(&self.upstream_url, revision, self.mistake);
        self.revision.set(revision);
        self.fleet.use_policy(&policy);
        self.book.journal.fault(fault, format_args!("{revision:?}"));
        for (name, loaded) in NAMES.iter().zip(&self.loaded) {
            let mut loaded = loaded.lock().await;
            if *loaded != revision {
                self.fleet.gateway(name).reload(&policy).await;
                *loaded = revision;
            }
        }
        self.book.retire_probes_before(revision.number);
        self.book.journal.note(format_args!("all gateways have revision {}", revision.number));
    }
}
