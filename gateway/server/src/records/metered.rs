//! The store as the gateway uses it. This wrapper times every command, counts every failure, and reports
//! changes of records to the index of unknown outcomes. It also refuses new work on a store that has a
//! [mark](crate::records::mark), which means that the store is being copied or has moved.
//!
//! The wrapper does not implement [`Store`]: that would box each future a second time.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

use oncegate_core::evidence::CheckedResolve;
use oncegate_core::{
    Claim, Dispatch, DispatchVerdict, Ending, Fence, Finish, FinishVerdict, Identity, OnUnknown,
    Reassert, ReassertVerdict, Release, ReleaseVerdict, Renew, RenewVerdict, Reserve,
    ReserveVerdict, ResolveVerdict, State,
};
use oncegate_store::{
    Certainty, Error, ErrorKind, Health, Label, ScanFilter, Store, StoreFuture, StoreWarning,
    list_all, signature,
};
use prometheus_client::metrics::counter::Counter;

use super::mark::{Mark, MarkState};
use super::unknown_index::UnknownIndex;
use crate::telemetry::metrics::{Distribution, Labelled, Latency, Metrics};

const AWAITS_CHECK: &str =
    "the policy has not yet been compared with the earlier ones in the store";

pub(crate) struct MeteredStore {
    inner: Arc<dyn Store>,
    durations: [Latency; COMMANDS.len()],
    errors: Labelled<Counter, 2>,
    /// Every command that changes a record reports to it.
    pub(crate) unknown: UnknownIndex,
    pub(crate) mark: MarkState,
    /// Set while the check at startup is still due. The policy may miss earlier records, so the store counts as
    /// unavailable.
    pub(crate) awaits_check: AtomicBool,
    /// The sum of `errors`.
    failures: Counter,
}

/// Defines the list of all commands. Those before the `;` have hand-written methods below. Each command after it
/// gets a generated method that only times the call. `as` gives a command another name in the metrics.
macro_rules! commands {
    ($($event:ident),*; $($name:ident $(as $label:literal)?),*) => {
        const COMMANDS: [&str; [$(stringify!($event),)* $(stringify!($name)),*].len()] =
            [$(stringify!($event),)* $([$($label,)? stringify!($name)][0]),*];

        #[allow(non_camel_case_types)]
        enum Command { $($event,)* $($name,)* }

        impl MeteredStore {
            $(signature!($name => commands,);)*
        }
    };
    ($name:ident($($argument:ident: $type:ty),*) -> $response:ty) => {
        #[doc = concat!("See [`Store::", stringify!($name), "`].")]
        #[allow(clippy::needless_lifetimes, reason = "the signatures of other methods need it")]
        pub(crate) async fn $name<'a>(&'a self, $($argument: $type),*) -> Result<$response, Error> {
            self.timed(Command::$name, self.inner.$name($($argument),*)).await
        }
    };
}

commands! {
    reserve, dispatch, renew, reassert, finish, release, resolve, erase, scan;
    label, peek, list, watch, publish, subscribe, note, noted,
    metadata as "memo", put_metadata as "put_memo", swap_metadata as "swap_memo", heartbeat as "sign"
}

/// The commands that change a record. See the methods of [`Store`].
impl MeteredStore {
    /// Call [`MeteredStore::confirm_claims`] before acting on `Proceed`.
    pub(crate) async fn reserve(
        &self,
        id: &Identity,
        event: Reserve,
        label: Option<Label>,
    ) -> Result<ReserveVerdict, Error> {
        if self.awaits_check.load(Ordering::Acquire) {
            let error = Error::new(ErrorKind::Unavailable, Certainty::NotApplied, AWAITS_CHECK);
            return self.timed(Command::reserve, Box::pin(std::future::ready(Err(error)))).await;
        }
        if !self.mark.is_unmarked() {
            Box::pin(self.admit(id, event.on_unknown)).await?;
        }
        let result = self.timed(Command::reserve, self.inner.reserve(id, event, label)).await;
        match &result {
            Ok(ReserveVerdict::Proceed { .. }) => self.unknown.changed(id),
            Ok(ReserveVerdict::Unknown { .. }) => self.unknown.found_unknown(id),
            Err(error) if error.certainty() == Certainty::MaybeApplied => {
                self.unknown.may_be_unknown(id)
            }
            Ok(_) | Err(_) => {}
        }
        result
    }

    pub(crate) async fn dispatch(
        &self,
        id: &Identity,
        event: Dispatch,
    ) -> Result<DispatchVerdict, Error> {
        let sent = tokio::time::Instant::now();
        let claim = event.claim;
        let result = self.timed(Command::dispatch, self.inner.dispatch(id, event)).await;
        let verdict = self.reported(id, false, result)?;
        if verdict == DispatchVerdict::Go {
            self.confirm_claims(sent, [(*id, claim)]).await?;
        }
        Ok(verdict)
    }

    pub(crate) async fn renew(&self, id: &Identity, event: Renew) -> Result<RenewVerdict, Error> {
        self.reported(id, false, self.timed(Command::renew, self.inner.renew(id, event)).await)
    }

    pub(crate) async fn reassert(
        &self,
        id: &Identity,
        event: Reassert,
    ) -> Result<ReassertVerdict, Error> {
        let result = self.timed(Command::reassert, self.inner.reassert(id, event)).await;
        self.reported(id, false, result)
    }

    pub(crate) async fn release(
        &self,
        id: &Identity,
        event: Release,
    ) -> Result<ReleaseVerdict, Error> {
        self.reported(id, false, self.timed(Command::release, self.inner.release(id, event)).await)
    }

    pub(crate) async fn finish(
        &self,
        id: &Identity,
        event: Finish,
    ) -> Result<FinishVerdict, Error> {
        let is_unknown = matches!(event.ending, Ending::Unknown { .. });
        let result = self.timed(Command::finish, self.inner.finish(id, event)).await;
        self.reported(id, is_unknown, result)
    }

    /// The type of `event` shows that a key is freed only with evidence.
    pub(crate) async fn resolve(
        &self,
        id: &Identity,
        event: CheckedResolve,
    ) -> Result<ResolveVerdict, Error> {
        let event = event.into_event();
        let resolving = async {
            let result = self.timed(Command::resolve, self.inner.resolve(id, event)).await;
            self.reported(id, true, result)
        };
        self.unless_marked(Command::resolve, resolving).await
    }

    pub(crate) async fn erase(
        &self,
        id: &Identity,
        fence: Fence,
        status: u16,
        digests: Vec<u8>,
    ) -> Result<bool, Error> {
        let erasing = async {
            self.timed(Command::erase, self.inner.erase(id, fence, status, digests)).await
        };
        self.unless_marked(Command::erase, erasing).await
    }

    /// Reports a command's result to the index of unknown outcomes, and passes it on. `is_about_unknown` is set
    /// if the command stores or resolves an unknown outcome. A failed command counts too, because the record
    /// may then stay reserved until its lease ends, and become unknown.
    fn reported<T>(
        &self,
        id: &Identity,
        is_about_unknown: bool,
        result: Result<T, Error>,
    ) -> Result<T, Error> {
        match is_about_unknown || result.is_err() {
            true => self.unknown.may_be_unknown(id),
            false => self.unknown.changed(id),
        }
        result
    }
}

/// The mark of a move.
impl MeteredStore {
    pub(crate) async fn read_mark(&self) -> Result<Option<Arc<Mark>>, Error> {
        self.mark.read(|name| async move { self.metadata(&name).await }).await
    }

    /// Succeeds if the store has no mark. A later move then copies every write that the store has confirmed so far.
    pub(crate) async fn confirm(&self) -> Result<(), Error> {
        if self.mark.is_unmarked() {
            return Ok(());
        }
        match Box::pin(self.read_mark()).await? {
            None => Ok(()),
            Some(mark) => Err(mark.refusal(Certainty::NotApplied)),
        }
    }

    /// As [`MeteredStore::confirm`], for reservations that were sent after `sent`. A gateway that has stalled
    /// since may have missed a whole move into this store, which has overwritten them.
    pub(crate) async fn confirm_claims(
        &self,
        sent: tokio::time::Instant,
        claims: impl IntoIterator<Item = (Identity, Claim)>,
    ) -> Result<(), Error> {
        if self.mark.is_unmarked_since(sent) {
            return Ok(());
        }
        self.confirm().await?;
        for (id, claim) in claims {
            if Box::pin(self.peek(&id)).await?.is_none_or(|record| record.claim != claim) {
                let why = "the reservation was replaced while this gateway could not read the store's mark";
                return Err(Error::new(ErrorKind::Locked, Certainty::NotApplied, why));
            }
        }
        Ok(())
    }

    /// The mark before a write, which is read unless it is known. [`MeteredStore::confirm`] alone is not
    /// enough on the target of a move: the last pass may overwrite the write, and then remove the mark.
    async fn mark_before(&self, write: Command) -> Result<Option<Arc<Mark>>, Error> {
        let known = self.mark.known();
        if known.is_some() || self.mark.is_unmarked() {
            return Ok(known);
        }
        Box::pin(self.read_mark()).await.map_err(|error| {
            self.errors.of([COMMANDS[write as usize], error.code()]).inc();
            // Callers would mistake `Corrupt` for the state of the record, rather than that of the mark.
            let kind = Some(error.kind()).filter(|kind| *kind != ErrorKind::Corrupt);
            Error::new(
                kind.unwrap_or(ErrorKind::Unavailable),
                Certainty::NotApplied,
                error.to_string(),
            )
        })
    }

    /// Refuses a reservation on a marked store, unless the key already has a record that leads to a replay or a
    /// refusal, so that nothing is executed.
    async fn admit(&self, id: &Identity, on_unknown: OnUnknown) -> Result<(), Error> {
        let Some(mark) = self.mark_before(Command::reserve).await? else { return Ok(()) };
        let record = if mark.is_current() { self.peek(id).await.ok().flatten() } else { None };
        let is_answered = record.is_some_and(|record| match record.state {
            State::Completed { .. } | State::Tombstone { .. } | State::Expired { .. } => true,
            State::Dispatched { .. } | State::Unknown { .. } => on_unknown == OnUnknown::Hold,
            State::Claimed { .. } => false,
        });
        if is_answered { Ok(()) } else { Err(mark.refusal(Certainty::NotApplied)) }
    }

    /// Runs `change` unless the store has a mark. If a mark appears meanwhile, a move may miss the change, so
    /// the result is then an error with `MaybeApplied`.
    async fn unless_marked<T>(
        &self,
        command: Command,
        change: impl Future<Output = Result<T, Error>>,
    ) -> Result<T, Error> {
        if let Some(mark) = self.mark_before(command).await? {
            return Err(mark.refusal(Certainty::NotApplied));
        }
        let done = change.await?;
        let in_doubt =
            |why: Error| Error::new(why.kind(), Certainty::MaybeApplied, why.to_string());
        self.confirm().await.map(|()| done).map_err(in_doubt)
    }
}

impl MeteredStore {
    pub(crate) fn new(inner: Arc<dyn Store>, metrics: &Metrics) -> Self {
        let durations = COMMANDS.map(|command| metrics.store_duration.of([command]));
        Self {
            inner,
            durations,
            errors: metrics.store_errors.clone(),
            unknown: UnknownIndex::default(),
            mark: MarkState::default(),
            awaits_check: AtomicBool::new(false),
            failures: Counter::default(),
        }
    }

    async fn timed<T>(&self, command: Command, call: StoreFuture<'_, T>) -> Result<T, Error> {
        let started = Instant::now();
        let command = command as usize;
        let answered = call.await;
        self.durations[command].observe(started.elapsed());
        if let Err(error) = &answered {
            self.errors.of([COMMANDS[command], error.code()]).inc();
            self.failures.inc();
        }
        answered
    }

    /// Whether the store has any record. It may read all of the store.
    pub(crate) async fn has_records(&self) -> Result<bool, Error> {
        let first = Box::pin(list_all(&*self.inner, 1, ScanFilter::All));
        Ok(!self.timed(Command::scan, first).await?.is_empty())
    }

    /// Copies the store's own state into the metrics, before a scrape.
    pub(crate) fn update(&self, metrics: &Metrics) {
        metrics.store_ready.set(i64::from(self.health().ready));
        metrics.store_reconnects.inner().store(self.inner.reconnects(), Ordering::Relaxed);
    }

    /// The durations of all commands since the start. Scans are left out: they are slow by design.
    pub(crate) fn durations(&self) -> Distribution {
        let commands = COMMANDS.iter().zip(&self.durations);
        let quick = commands.filter(|(name, _)| !["scan", "list"].contains(name));
        quick.fold(Distribution::default(), |sum, (_, times)| sum.plus(Distribution::of(times)))
    }

    /// The number of failed commands since the start.
    pub(crate) fn failures(&self) -> u64 {
        self.failures.get()
    }

    /// The store's state for requests.
    pub(crate) fn health(&self) -> Health {
        let mut health = self.health_before_check();
        if health.ready && self.awaits_check.load(Ordering::Acquire) {
            (health.ready, health.problem) = (false, Some(AWAITS_CHECK.to_owned()));
        }
        health
    }

    /// A store that is being moved is ready, because it still replays. With any other mark it is not.
    pub(crate) fn health_before_check(&self) -> Health {
        let mut health = self.inner.health();
        match self.mark.known() {
            Some(mark) if mark.is_current() => {
                health.warnings.push(StoreWarning::risk(mark.describe()))
            }
            Some(mark) => (health.ready, health.problem) = (false, Some(mark.describe())),
            None => {}
        }
        health
    }

    /// Whether the store would be ready without a mark.
    pub(crate) fn is_usable(&self) -> bool {
        self.inner.health().ready
    }

    pub(crate) async fn close(&self) {
        self.inner.close().await;
    }
}
