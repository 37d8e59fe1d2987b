//! Keeps the gateway within its limit of open files, in which every connection counts.
//!
//! A process that reaches that limit cannot accept a health check, or reconnect to its store. So some files are
//! reserved for those, and the rest is divided between the connections of clients and those to upstreams.

use nix::sys::resource::{Resource, getrlimit, setrlimit};
use oncegate_policy::process::Settings;

/// For the store, the admin port, logs, policies and name lookups.
const RESERVED: usize = 128;
/// Each runtime has files of its own, and its own connections to the store.
const RESERVED_PER_THREAD: usize = 16;

/// The advice for a limit that is too low.
pub(crate) const RAISE_THE_LIMIT: &str = "Raise the hard limit of open files, and restart: `LimitNOFILE` in systemd, \
                                          or `--ulimit nofile` in Docker.";

/// How many connections fit into the limit of open files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct FileBudget {
    /// The connections of clients: `listener.max_connections`, or fewer.
    pub(crate) clients: usize,
    /// The connections to all upstreams together.
    pub(crate) upstreams: usize,
    limit: usize,
    /// The limit with which `listener.max_connections` would fit.
    needed: usize,
}

impl FileBudget {
    /// Raises this process's soft limit to its hard limit, and divides the result.
    pub(crate) fn of_process(settings: &Settings, threads: usize) -> Self {
        let connections = settings.listener.max_connections;
        Self::divide(raise_limit(), threads, connections, settings.overload.max_running)
    }

    /// A warning for the operator, if the limit is too low for `listener.max_connections`.
    pub(crate) fn shortage(&self) -> Option<String> {
        let Self { clients, limit, needed, .. } = self;
        (limit < needed).then(|| {
            format!(
                "The process may open only {limit} files, and `listener.max_connections` needs {needed}. \
                 The gateway keeps at most {clients} connections of clients, and closes idle ones to make room."
            )
        })
    }

    /// Divides `limit` files. `connections` is `listener.max_connections`, and `running` is
    /// `overload.max_running`.
    fn divide(limit: usize, threads: usize, connections: usize, running: usize) -> Self {
        let reserved_max = RESERVED + RESERVED_PER_THREAD * threads;
        let reserved = reserved_max.min(limit.div_ceil(2));
        // Each running operation needs a connection to its upstream. The other clients are mostly idle.
        let wanted = connections + connections.min(running);
        let room = limit - reserved;
        // Clients may have all that the running operations do not need, and at least half.
        let fitting = (room / 2).max(room.saturating_sub(running));
        let clients = connections.min(fitting).max(1);
        Self {
            clients,
            upstreams: room.saturating_sub(clients).max(1),
            limit,
            needed: wanted + reserved_max.min(wanted),
        }
    }
}

/// Returns the soft limit that applies afterwards.
fn raise_limit() -> usize {
    let Ok((soft, hard)) = getrlimit(Resource::RLIMIT_NOFILE) else { return usize::MAX };
    // No call if the limits are equal, as in our systemd unit, whose filter ends a process that calls `setrlimit`.
    let is_raised = soft < hard && setrlimit(Resource::RLIMIT_NOFILE, hard, hard).is_ok();
    usize::try_from(if is_raised { hard } else { soft }).unwrap_or(usize::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_files_are_divided_between_clients_and_upstreams() {
        for (limit, connections, clients, upstreams) in [
            (524_288, 4096, 4096, 520_032),
            (65_536, 60_000, 60_000, 5376),
            (5280, 4096, 4096, 1024),
            (4096, 4096, 2912, 1024),
            (1024, 4096, 432, 432),
            (1024, 100, 100, 764),
            (128, 4096, 32, 32),
            (0, 4096, 1, 1),
        ] {
            let budget = FileBudget::divide(limit, 2, connections, 1024);
            assert_eq!((budget.clients, budget.upstreams), (clients, upstreams), "{limit} files");
        }
    }

    #[test]
    fn a_shortage_is_reported_exactly_if_fewer_clients_are_served() {
        for (threads, connections, running) in [(2, 4096, 1024), (2, 100, 50), (64, 100, 1024)] {
            for limit in 4..6000 {
                let budget = FileBudget::divide(limit, threads, connections, running);
                let is_short = budget.clients < connections;
                assert_eq!(budget.shortage().is_some(), is_short, "{budget:?}");
            }
        }
    }
}
