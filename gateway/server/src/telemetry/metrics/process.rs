//! Process metrics, with the names that Prometheus's own libraries use.

use std::fs;
use std::io;
use std::sync::LazyLock;
use std::time::{Duration, SystemTime};

use nix::sys::resource::{RLIM_INFINITY, Resource, Usage, UsageWho, getrlimit, getrusage};
use nix::sys::time::{TimeVal, TimeValLike};
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::gauge::ConstGauge;
use prometheus_client::registry::Registry;

use crate::base::clock::since_1970;

static STARTED: LazyLock<SystemTime> = LazyLock::new(SystemTime::now);

/// The time of the first call, which the process makes at its start.
pub(crate) fn started() -> SystemTime {
    *STARTED
}

/// Values that the system does not report are omitted.
pub(super) fn registry() -> Registry {
    let mut registry = Registry::with_prefix("process");
    if let Ok(usage) = getrusage(UsageWho::RUSAGE_SELF) {
        let cpu = ConstCounter::new(processor_time(&usage).as_secs_f64());
        registry.register("cpu_seconds", "User and system CPU time", cpu);
    }
    let mut gauge = |name: &str, help: &str, value: Option<f64>| {
        if let Some(value) = value {
            registry.register(name, help, ConstGauge::new(value));
        }
    };
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let bytes = |field| number(&status, field).map(|kib| kib * 1024.0);
    gauge("resident_memory_bytes", "Memory in use", bytes("VmRSS:"));
    gauge("virtual_memory_bytes", "Address space", bytes("VmSize:"));
    gauge("threads", "Threads", number(&status, "Threads:"));
    gauge("open_fds", "Open files and connections", open_files().ok());
    gauge("max_fds", "The limit of open files and connections", open_files_max());
    let since = Some(since_1970(started()).as_secs_f64());
    gauge(
        "start_time_seconds",
        "Start time of the process, in seconds since the Unix epoch",
        since,
    );
    registry
}

fn processor_time(usage: &Usage) -> Duration {
    let span = |time: TimeVal| Duration::from_micros(time.num_microseconds().unsigned_abs());
    span(usage.user_time()) + span(usage.system_time())
}

/// Parses a line such as `VmRSS: 51236 kB`.
fn number(status: &str, field: &str) -> Option<f64> {
    let rest = status.lines().find_map(|line| line.strip_prefix(field))?;
    rest.split_whitespace().next()?.parse().ok()
}

fn open_files() -> io::Result<f64> {
    // One descriptor is the directory being read.
    Ok(fs::read_dir("/proc/self/fd")?.count().saturating_sub(1) as f64)
}

fn open_files_max() -> Option<f64> {
    let (most, _) = getrlimit(Resource::RLIMIT_NOFILE).ok()?;
    Some(if most == RLIM_INFINITY { f64::INFINITY } else { most as f64 })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fields_are_read_as_the_kernel_writes_them() {
        let status = "Name:\toncegate\nVmSize:\t  102400 kB\nVmRSS:\t   51236 kB\nThreads:\t7\n";
        assert_eq!(number(status, "VmRSS:"), Some(51236.0));
        assert_eq!(number(status, "Threads:"), Some(7.0));
        assert_eq!(number(status, "VmSwap:"), None);
        assert_eq!(number("VmRSS:\n", "VmRSS:"), None);
    }
}
