//! The pool of connections to the primary. A background task, the *monitor*, opens them, so no call
//! waits for a login.
//!
//! A write that waits for a missing standby keeps its connection, even after its timeout. If the
//! connection were closed, the server would not notice, and its process would keep waiting. Each new
//! attempt would then leave one more process there, until nobody can log in.
//!
//! A write is *overdue* while it waits beyond its timeout. During that time, further writes are refused
//! at once. Writes never take the last connection, so reads continue.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore, watch};
use tokio::time::{sleep, timeout};
use tokio_postgres::Row;

use super::connection::{Access, Connection, Failure, Parameter};
use crate::warning::StoreWarning;
use crate::{Certainty, ErrorKind, Health};

/// The size of the pool. The monitor has its own connection in addition.
const CONNECTIONS: usize = 4;
/// How often the monitor checks the server.
pub(super) const CHECK_EVERY: Duration = Duration::from_secs(1);
pub(super) const WAITS_FOR_STANDBY: &str = "PostgreSQL waits for a synchronous standby that does \
                                            not respond: nothing is sent upstream until it does";
const OVERDUE: &str =
    "PostgreSQL has not responded to a write in time; further writes are held back";

pub(super) struct Pool {
    /// `store.timeout`
    pub(super) timeout: Duration,
    state: watch::Sender<PoolState>,
    /// Asks the monitor to check the server now.
    suspicion: Arc<Notify>,
}

enum PoolState {
    Starting,
    Connected { link: Arc<Link>, warnings: Vec<StoreWarning> },
    Failed(String),
    Closed,
}

/// The connections to one server, from its discovery until it is given up.
pub(super) struct Link {
    idle: Mutex<VecDeque<Connection>>,
    /// One permit for each idle connection.
    available: Semaphore,
    /// One permit for each write. There is one fewer than connections, to leave one for reads.
    writers: Arc<Semaphore>,
    /// The number of connections, idle or in use.
    open: AtomicUsize,
    overdue_writes: AtomicUsize,
    waits_for_standby: AtomicBool,
    /// The value that the monitor has checked. Each write sets it, because a pooler may hand out any session.
    synchronous_commit: watch::Sender<Arc<str>>,
    has_ended: watch::Sender<bool>,
    suspicion: Arc<Notify>,
}

/// A connection that is in use; unrelated to the lease of a record. Dropping it returns the connection
/// to the pool. If a statement is still running, the connection is closed instead.
pub(super) struct Lease {
    link: Arc<Link>,
    connection: Option<Connection>,
    access: Access,
    _writer: Option<OwnedSemaphorePermit>,
}

impl Pool {
    pub(super) fn new(timeout: Duration) -> Self {
        Self { timeout, state: watch::Sender::new(PoolState::Starting), suspicion: Arc::default() }
    }

    /// A link without connections, which is not in use yet.
    pub(super) fn new_link(&self) -> Arc<Link> {
        Arc::new(Link {
            idle: Mutex::default(),
            available: Semaphore::new(0),
            writers: Arc::new(Semaphore::new(CONNECTIONS - 1)),
            open: AtomicUsize::new(0),
            overdue_writes: AtomicUsize::new(0),
            waits_for_standby: AtomicBool::new(false),
            synchronous_commit: watch::Sender::new("on".into()),
            has_ended: watch::Sender::new(false),
            suspicion: Arc::clone(&self.suspicion),
        })
    }

    pub(super) fn set_connected(&self, link: &Arc<Link>, warnings: Vec<StoreWarning>) {
        self.replace(PoolState::Connected { link: Arc::clone(link), warnings });
    }

    pub(super) fn set_failed(&self, problem: String) {
        self.replace(PoolState::Failed(problem));
    }

    pub(super) fn close(&self) {
        self.replace(PoolState::Closed);
    }

    /// Changes the state, and ends a link that is no longer used. A closed pool stays closed.
    fn replace(&self, new: PoolState) {
        self.state.send_modify(|state| match (&*state, &new) {
            (PoolState::Closed, _) => {}
            (PoolState::Connected { link: old, .. }, PoolState::Connected { link, .. })
                if Arc::ptr_eq(old, link) =>
            {
                *state = new;
            }
            (PoolState::Connected { link, .. }, _) => {
                link.end();
                *state = new;
            }
            (PoolState::Starting | PoolState::Failed(_), _) => *state = new,
        });
    }

    /// Returns when the first attempt to connect has ended.
    pub(super) async fn until_started(&self) {
        drop(self.state.subscribe().wait_for(|state| !matches!(state, PoolState::Starting)).await);
    }

    pub(super) async fn until_suspicion(&self) {
        self.suspicion.notified().await;
    }

    pub(super) fn health(&self) -> Health {
        let (link, warnings) = match &*self.state.borrow() {
            PoolState::Connected { link, warnings } => (Arc::clone(link), warnings.clone()),
            other @ (PoolState::Starting | PoolState::Failed(_) | PoolState::Closed) => {
                return Health::bad(other.problem());
            }
        };
        // Only an overdue write makes the store unready. A missing standby does not, because the store
        // can still replay responses, as Redis can without its replicas.
        let refusal = link.admit(Access::Write).err();
        let problem = refusal.filter(|why| why.kind == ErrorKind::HeldBack).map(|why| why.message);
        Health { ready: problem.is_none(), problem, warnings }
    }

    /// Returns the link, if it accepts this kind of access now.
    pub(super) fn admit(&self, access: Access) -> Result<Arc<Link>, Failure> {
        match &*self.state.borrow() {
            PoolState::Connected { link, .. } => link.admit(access).map(|()| Arc::clone(link)),
            other @ (PoolState::Starting | PoolState::Failed(_) | PoolState::Closed) => {
                Err(Failure::unavailable(other.problem()))
            }
        }
    }

    /// Waits for a free connection.
    pub(super) async fn lease(&self, access: Access) -> Result<Lease, Failure> {
        let leasing = timeout(self.timeout, self.admit(access)?.lease(access));
        leasing.await.unwrap_or_else(|_| Err(Failure::timed_out(Certainty::NotApplied)))
    }
}

impl PoolState {
    fn problem(&self) -> &str {
        match self {
            Self::Starting => "not connected to PostgreSQL yet",
            Self::Connected { .. } => "",
            Self::Failed(problem) => problem,
            Self::Closed => "the store is closed",
        }
    }
}

impl Link {
    /// How many connections the monitor should add.
    pub(super) fn missing(&self) -> usize {
        // Pass each idle connection through `give_back`, which drops those that the server has closed.
        for _ in 0..self.available.available_permits() {
            let Ok(permit) = self.available.try_acquire() else { break };
            permit.forget();
            let connection = self.idle().pop_front();
            connection.into_iter().for_each(|connection| self.give_back(connection));
        }
        CONNECTIONS.saturating_sub(self.open.load(Ordering::Relaxed))
    }

    pub(super) fn is_empty(&self) -> bool {
        self.open.load(Ordering::Relaxed) == 0
    }

    pub(super) fn add(&self, connection: Connection) {
        self.open.fetch_add(1, Ordering::Relaxed);
        self.give_back(connection);
    }

    pub(super) fn set_commits(&self, synchronous_commit: &str, waits_for_standby: bool) {
        self.synchronous_commit.send_replace(synchronous_commit.into());
        self.waits_for_standby.store(waits_for_standby, Ordering::Relaxed);
    }

    pub(super) fn has_overdue_writes(&self) -> bool {
        self.overdue_writes.load(Ordering::Relaxed) > 0
    }

    fn give_back(&self, connection: Connection) {
        if connection.is_usable() {
            self.idle().push_back(connection);
            self.available.add_permits(1);
        } else {
            self.open.fetch_sub(1, Ordering::Relaxed);
            self.suspicion.notify_one();
        }
    }

    fn admit(&self, access: Access) -> Result<(), Failure> {
        let refuse = |kind, why: &str| Err(Failure::new(kind, Certainty::NotApplied, why));
        match access {
            Access::Write if self.waits_for_standby.load(Ordering::Relaxed) => {
                refuse(ErrorKind::NotReplicated, WAITS_FOR_STANDBY)
            }
            Access::Write if self.has_overdue_writes() => refuse(ErrorKind::HeldBack, OVERDUE),
            Access::Read | Access::Write => Ok(()),
        }
    }

    async fn lease(self: Arc<Self>, access: Access) -> Result<Lease, Failure> {
        let ended = |_| lost(Certainty::NotApplied);
        let writer = match access {
            Access::Read => None,
            Access::Write => Some(Arc::clone(&self.writers).acquire_owned().await.map_err(ended)?),
        };
        loop {
            self.available.acquire().await.map_err(ended)?.forget();
            let connection = self.idle().pop_front();
            match connection {
                Some(connection) if connection.is_usable() => {
                    let connection = Some(connection);
                    return Ok(Lease { link: self, connection, access, _writer: writer });
                }
                Some(closed) => self.give_back(closed),
                None => {}
            }
        }
    }

    fn end(&self) {
        self.has_ended.send_replace(true);
        self.available.close();
        self.writers.close();
        self.idle().clear();
    }

    /// Returns when it is time to give up a statement that was sent just now. After `limit`, a write
    /// counts as overdue until this future ends or is dropped.
    async fn until_hopeless(&self, access: Access, limit: Duration) {
        struct Overdue<'a>(&'a AtomicUsize);
        impl Drop for Overdue<'_> {
            fn drop(&mut self) {
                self.0.fetch_sub(1, Ordering::Relaxed);
            }
        }

        sleep(limit).await;
        self.suspicion.notify_one();
        let _overdue = (access == Access::Write).then(|| {
            self.overdue_writes.fetch_add(1, Ordering::Relaxed);
            Overdue(&self.overdue_writes)
        });
        // Time for the server's own timeout, and for the monitor to find the cause.
        sleep(3 * CHECK_EVERY).await;
        while access == Access::Write && self.waits_for_standby.load(Ordering::Relaxed) {
            sleep(CHECK_EVERY).await;
        }
    }

    fn idle(&self) -> MutexGuard<'_, VecDeque<Connection>> {
        self.idle.lock()
    }
}

impl Lease {
    /// As [`Connection::run`]. It may take longer than `limit`, so whoever serves a request needs a deadline.
    pub(super) async fn run(
        mut self,
        limit: Duration,
        sql: &str,
        parameters: &[Parameter<'_>],
    ) -> Result<Vec<Row>, Failure> {
        let access = self.access;
        let mut has_ended = self.link.has_ended.subscribe();
        let connection = self.connection.as_mut().expect("a lease has it until it is dropped");
        let level =
            (access == Access::Write).then(|| Arc::clone(&self.link.synchronous_commit.borrow()));
        tokio::select! {
            biased;
            rows = connection.run(access, limit, level.as_deref(), sql, parameters) => rows,
            _ = has_ended.wait_for(|has_ended| *has_ended) => Err(lost(access.without_reply())),
            () = self.link.until_hopeless(access, limit) => {
                Err(Failure::timed_out(access.without_reply()))
            }
        }
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        self.connection.take().into_iter().for_each(|connection| self.link.give_back(connection));
    }
}

fn lost(certainty: Certainty) -> Failure {
    Failure::new(ErrorKind::Unavailable, certainty, "the connection to PostgreSQL was lost")
}
