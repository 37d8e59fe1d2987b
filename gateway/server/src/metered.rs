//! The store as the gateway uses it: times every command and counts every failure.
//!
//! This wrapper does not implement [`Store`]: that would box each future a second time. It therefore
//! inherits no default method, and a command that is missing here cannot be called at all.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use oncegate_core::{
    Dispatch, DispatchVerdict, Finish, FinishVerdict, Identity, Reassert, ReassertVerdict, Record,
    Release, ReleaseVerdict, Renew, RenewVerdict, Reserve, ReserveVerdict, Resolve, ResolveVerdict,
};
use oncegate_store::{
    Error, Health, Heartbeat, LedgerPage, Listing, ScanFilter, Store, StoreFuture, Subscription,
    Watch,
};
use prometheus_client::metrics::counter::Counter;

use crate::metrics::{Labelled, Latency, Metrics};

pub(crate) struct MeteredStore {
    inner: Arc<dyn Store>,
    durations: [Latency; COMMANDS.len()],
    errors: Labelled<Counter, 2>,
}

/// Defines a timed method for each store command, and the list of their names.
macro_rules! commands {
    ($($name:ident($($argument:ident: $type:ty),*) -> $answer:ty;)*) => {
        const COMMANDS: [&str; [$(stringify!($name)),*].len()] = [$(stringify!($name)),*];

        #[allow(non_camel_case_types)]
        enum Command { $($name,)* }

        impl MeteredStore {
            $(
                #[doc = concat!("See [`Store::", stringify!($name), "`].")]
                pub(crate) async fn $name(&self, $($argument: $type),*) -> Result<$answer, Error> {
                    self.timed(Command::$name, self.inner.$name($($argument),*)).await
                }
            )*
        }
    };
}

commands! {
    reserve(id: &Identity, event: Reserve) -> ReserveVerdict;
    dispatch(id: &Identity, event: Dispatch) -> DispatchVerdict;
    renew(id: &Identity, event: Renew) -> RenewVerdict;
    reassert(id: &Identity, event: Reassert) -> ReassertVerdict;
    finish(id: &Identity, event: Finish) -> FinishVerdict;
    release(id: &Identity, event: Release) -> ReleaseVerdict;
    resolve(id: &Identity, event: Resolve) -> ResolveVerdict;
    peek(id: &Identity) -> Option<Record>;
    scan(limit: usize, filter: ScanFilter) -> Vec<(Identity, Record)>;
    list(from: Option<&str>, limit: usize, filter: ScanFilter) -> Listing;
    watch(id: &Identity) -> Watch;
    publish(channel: &str, message: Vec<u8>) -> ();
    subscribe(channel: &str) -> Option<Subscription>;
    note(hour: u64, added: LedgerPage) -> ();
    noted(hour: u64) -> LedgerPage;
    memo(name: &str) -> Option<Vec<u8>>;
    put_memo(name: &str, text: Vec<u8>, kept: Duration) -> Option<Vec<u8>>;
    sign(gateway: &str, number: u64) -> Vec<Heartbeat>;
}

impl MeteredStore {
    pub(crate) fn new(inner: Arc<dyn Store>, metrics: &Metrics) -> Self {
        let durations = COMMANDS.map(|command| metrics.store_duration.of([command]));
        Self { inner, durations, errors: metrics.store_errors.clone() }
    }

    async fn timed<T>(&self, command: Command, call: StoreFuture<'_, T>) -> Result<T, Error> {
        let (started, command) = (Instant::now(), command as usize);
        let answered = call.await;
        self.durations[command].observe(started.elapsed());
        if let Err(error) = &answered {
            self.errors.of([COMMANDS[command], error.code()]).inc();
        }
        answered
    }

    /// Copies the store's own state into the metrics, before a scrape.
    pub(crate) fn update(&self, metrics: &Metrics) {
        metrics.store_ready.set(i64::from(self.inner.health().ready));
        metrics.store_reconnects.inner().store(self.inner.reconnects(), Ordering::Relaxed);
    }

    pub(crate) fn health(&self) -> Health {
        self.inner.health()
    }

    pub(crate) async fn close(&self) {
        self.inner.close().await;
    }
}
