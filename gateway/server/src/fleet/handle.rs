//! `Handle` gives the background work in `fleet/` access to the store, the policies and other shared parts of
//! the gateway. That work cannot use `Gateway`, which belongs to the request path.

use std::sync::Arc;

use arc_swap::ArcSwap;
use tokio_util::task::TaskTracker;

use crate::base::blocking_pool::BlockingPool;
use crate::generation::Generation;
use crate::records::metered::MeteredStore;
use crate::records::waiters::Waiters;
use crate::telemetry::audit::Audit;
use crate::telemetry::metrics::Metrics;

pub(crate) struct Handle {
    /// The random name of this process, in heartbeats and in the member list.
    pub(crate) id: String,
    pub(crate) store: Arc<MeteredStore>,
    /// Whether other gateways can use the same store.
    pub(crate) is_store_shared: bool,
    pub(crate) namespace: String,
    pub(crate) generation: Arc<ArcSwap<Generation>>,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) audit: Arc<Audit>,
    pub(crate) waiters: Arc<Waiters>,
    pub(crate) blocking_pool: BlockingPool,
    /// A graceful shutdown waits for these tasks.
    pub(crate) tasks: TaskTracker,
}
