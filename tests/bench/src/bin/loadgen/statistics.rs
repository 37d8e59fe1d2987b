//! Counts the results and latencies of requests.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use nix::time::ClockId;
use serde::Serialize;

pub(crate) struct Statistics {
    start: Instant,
    /// The time of the last response.
    end: Instant,
    latencies_ns: Vec<u64>,
    statuses: BTreeMap<u16, u64>,
    broken: u64,
    unanswered: u64,
    cpu_at_start: Duration,
    cpu: Duration,
}

#[derive(Serialize)]
pub(crate) struct Report {
    /// Answers, of whatever status.
    done: u64,
    /// Requests whose connection ended without a response, or whose time was over.
    errors: u64,
    statuses: BTreeMap<u16, u64>,
    per_second: f64,
    p50_us: f64,
    p99_us: f64,
    p999_us: f64,
    /// Processor time of this process for one response.
    cpu_us: f64,
}

impl Statistics {
    pub(crate) fn begin(start: Instant, requests: u64) -> Self {
        let latencies_ns = Vec::with_capacity(usize::try_from(requests).unwrap_or(0).min(1 << 20));
        let statuses = BTreeMap::new();
        Self {
            start,
            end: start,
            latencies_ns,
            statuses,
            broken: 0,
            unanswered: 0,
            cpu_at_start: own_cpu(),
            cpu: Duration::ZERO,
        }
    }

    /// The number of requests that got a response or failed.
    pub(crate) fn ended(&self) -> u64 {
        self.latencies_ns.len() as u64 + self.broken
    }

    pub(crate) fn answered(&mut self, status: u16, due: Instant) {
        self.end = Instant::now();
        let latency = self.end.saturating_duration_since(due);
        self.latencies_ns.push(latency.as_nanos() as u64);
        *self.statuses.entry(status).or_default() += 1;
    }

    pub(crate) fn broken(&mut self) {
        self.broken += 1;
    }

    pub(crate) fn finish(&mut self, sent: u64) {
        self.cpu = own_cpu().saturating_sub(self.cpu_at_start);
        self.unanswered = sent - self.ended();
        self.latencies_ns.sort_unstable();
    }

    pub(crate) fn report(&self) -> Report {
        let done = self.latencies_ns.len() as u64;
        let seconds = self.end.duration_since(self.start).max(Duration::from_micros(1));
        Report {
            done,
            errors: self.broken + self.unanswered,
            statuses: self.statuses.clone(),
            per_second: done as f64 / seconds.as_secs_f64(),
            p50_us: self.quantile_us(0.5),
            p99_us: self.quantile_us(0.99),
            p999_us: self.quantile_us(0.999),
            cpu_us: self.cpu.as_secs_f64() * 1e6 / done.max(1) as f64,
        }
    }

    fn quantile_us(&self, part: f64) -> f64 {
        let place = (self.latencies_ns.len() as f64 * part) as usize;
        self.latencies_ns.get(place).map_or(0.0, |latency| *latency as f64 / 1000.0)
    }
}

fn own_cpu() -> Duration {
    ClockId::CLOCK_PROCESS_CPUTIME_ID.now().map_or(Duration::ZERO, Duration::from)
}
