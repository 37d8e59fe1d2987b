//! The worst bodies for each reader, at `max_body`, through the recipes that use the reader.
//!
//! A gateway with 512 MiB gets each shape once alone, and then twenty times at once. It must stay within
//! its memory, serve the one alone, and answer small requests meanwhile.

mod rows;
mod site;

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use futures::future::join_all;
use oncegate_test_support::shapes::Shape;
use tokio::task::JoinSet;

pub use self::rows::{ROWS, Row, Way};
use self::site::{LIMIT_MIB, SMALL_BYTES, Site};

const AT_ONCE: usize = 20;
/// The peak memory above idle for one body, as a multiple of its content.
const MULTIPLE_MAX: f64 = 8.0;
/// The pause between small requests.
const SMALL_EVERY: Duration = Duration::from_millis(100);
/// Leaves room for a busy machine.
const SMALL_LATENCY_MAX: Duration = Duration::from_secs(3);

/// Sends one shape to a new gateway, and describes what was seen.
pub async fn run(row: &Row, shape: &Shape) -> Result<String> {
    let site = Arc::new(Site::start(row, shape).await?);
    let (small, large) = (row.body(shape, SMALL_BYTES)?, row.body(shape, site.max_body)?);
    let usual = site.send(&small).await?;
    ensure!(usual < 500, "a small request got {usual}");
    // Forgets the peak of the start, when plugins were compiled.
    std::fs::write(format!("/proc/{}/clear_refs", site.gateway.process()), "5")?;
    let idle = site.gateway.memory_bytes();
    let alone = site.send(&large).await?;
    let multiple =
        site.gateway.memory_peak_bytes().saturating_sub(idle) as f64 / site.max_body as f64;
    ensure!(
        alone == usual || Some(alone) == row.refusal,
        "a large request got {alone}, and a small one {usual}"
    );

    let (mut answered, mut slowest) = (0, Duration::ZERO);
    let meanwhile = async {
        loop {
            let began = Instant::now();
            let status = site.send(&small).await?;
            ensure!(status == usual, "beside large requests, a small one got {status}");
            (answered, slowest) = (answered + 1, slowest.max(began.elapsed()));
            tokio::time::sleep(SMALL_EVERY).await;
        }
    };
    // In its own task, so that copying the large bodies here does not count as latency of the small ones.
    let sender = Arc::clone(&site);
    let mut sending = JoinSet::new();
    sending.spawn(async move { join_all((0..AT_ONCE).map(|_| sender.send(&large))).await });
    let results = tokio::select! {
        Some(results) = sending.join_next() => results?,
        failed = meanwhile => return failed,
    };
    let statuses = results.into_iter().collect::<Result<Vec<u16>>>()?;
    let served = statuses.iter().filter(|status| **status == alone).count();
    let peak_mib = site.gateway.memory_peak_bytes() >> 20;
    let seen = format!(
        "{} MiB: alone {multiple:.1} times that, peak {peak_mib} of {LIMIT_MIB} MiB{}, {served} of {AT_ONCE} got {alone}, \
         {answered} small ones within {slowest:.0?}",
        site.max_body >> 20,
        if site.is_enforced { " (enforced)" } else { "" },
    );
    ensure!(statuses.iter().all(|status| [alone, 503].contains(status)), "{seen}: {statuses:?}");
    ensure!(peak_mib < LIMIT_MIB && served > 0 && slowest < SMALL_LATENCY_MAX, "{seen}");
    ensure!(multiple <= MULTIPLE_MAX, "{seen}");
    Ok(seen)
}
