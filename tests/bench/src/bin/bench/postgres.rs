//! The store in PostgreSQL: its round trips, its rate with a large table, and its size under lasting load.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use oncegate_test_support::findings::{Finding, Limit, Spread};
use oncegate_test_support::postgres::{OWNER, Postgres};
use oncegate_test_support::proxy::{FaultProxy, Filter, Network, Toward};
use oncegate_test_support::usage::{cpu_of, cpu_of_reaped, tree};

use crate::gateway::{self, Setup};
use crate::load::LoadRun;
use crate::nginx;
use crate::process::Process;
use crate::trials::Trial;

/// How many requests are sent one by one, to count round trips.
const COUNTED: f64 = 1000.0;
/// For how long the calls of an idle gateway are counted.
const QUIET: Duration = Duration::from_secs(3);

/// Files of 16 MiB, enough for the turns of one run.
const LOG_FILES: u32 = 30;

const LARGE_ROWS: f64 = 5_000_000.0;
const ROWS_STEP: u64 = 250_000;
/// Requests of a turn.
const REQUESTS: f64 = 10_000.0;

/// The lasting load has this many steps of a minute.
const STEPS: usize = 20;
const LASTING_RATE: f64 = 300.0;
/// The growth in the second half of the load. A table that is never cleaned has 2.
const GROWTH_LIMIT: Limit = Limit::AtMost(1.1);

/// A gateway with its own PostgreSQL.
pub(crate) struct Site {
    pub(crate) gateway: Process,
    pub(crate) server: Postgres,
}

/// The processor time of all processes of a server so far. Those of autovacuum come and go.
pub(crate) fn cpu(server: &Postgres) -> Duration {
    let pid = server.process().id();
    tree(pid).into_iter().map(cpu_of).sum::<Duration>() + cpu_of_reaped(pid)
}

/// Gives a new server files for its write-ahead log to reuse, as a server has after its first checkpoint. Creating
/// one holds up all commits.
pub(crate) fn recycle_log_files(server: &Postgres) {
    // Without a write in between, a switch does nothing.
    server.sql(&format!(
        "SELECT pg_logical_emit_message(false, 'bench', ''), pg_switch_wal() \
         FROM generate_series(1, {LOG_FILES})"
    ));
    server.sql("CHECKPOINT");
}

/// Requests are sent one by one, so that they share no statement.
pub(crate) fn round_trips(trial: &Trial<'_>) -> Result<Vec<Finding>> {
    let upstream = nginx::upstream(trial.scratch)?;
    let server = Postgres::with_default_sizes();
    let (proxy, trips) = counting_proxy(&server);
    let store = &format!("postgres://{OWNER}@{}/postgres", proxy.address());
    let setup = Setup { name: "trips", store, ..Setup::default() };
    let gateway = gateway::start(&setup, upstream.address, trial.scratch)?;

    // Round trips, transactions that wrote or locked a row, and seconds.
    let during = |work: &dyn Fn() -> Result<()>| -> Result<[f64; 3]> {
        let counts = || -> Result<[f64; 2]> {
            let writes = server.sql("SELECT pg_snapshot_xmax(pg_current_snapshot())").parse()?;
            Ok([trips.load(Ordering::Relaxed).into(), writes])
        };
        let (before, began) = (counts()?, Instant::now());
        work()?;
        let after = counts()?;
        Ok([after[0] - before[0], after[1] - before[1], began.elapsed().as_secs_f64()])
    };
    let requests = (COUNTED * trial.share).round();
    let send = |keys: &str| {
        let load = format!("--keys {keys} --connections 1 --seconds 300 --requests {requests}");
        LoadRun::start(&gateway, &load)?.answered(200).map(drop)
    };
    send("fresh --label warm")?;
    let [idle_trips, idle_writes, idle_seconds] = during(&|| {
        sleep(QUIET);
        Ok(())
    })?;
    // The gateway's background calls are subtracted, and what is left of them is rounded off.
    let for_one = |keys: &str| -> Result<[f64; 2]> {
        let [trips, writes, seconds] = during(&|| send(keys))?;
        Ok([(trips, idle_trips), (writes, idle_writes)].map(|(all, idle)| {
            let own = (all - idle * seconds / idle_seconds).max(0.0);
            (own / requests * 10.0).round() / 10.0
        }))
    };
    let [first_trips, _] = for_one("fresh")?;
    let [replay_trips, replay_writes] = for_one("known --known 100")?;
    let counts = [
        ("round trips to PostgreSQL, first execution", 2.0, first_trips),
        ("round trips to PostgreSQL, replay", 1.0, replay_trips),
        ("transactions that write, replay", 0.0, replay_writes),
    ];
    let finding = |(says, most, count): (&str, f64, f64)| {
        Finding::new("P22", says.to_owned(), Limit::AtMost(most), Spread::of(vec![count]))
    };
    Ok(counts.map(finding).into())
}

/// First executions a second with a table that is far larger than `shared_buffers`, relative to an empty one.
pub(crate) fn large_table(trial: &Trial<'_>) -> Result<Vec<Finding>> {
    let upstream = nginx::upstream(trial.scratch)?;
    let large = Site::start("large-table", "", upstream.address, trial)?;
    let rows = (LARGE_ROWS * trial.share.powi(2)) as u64;
    large.fill(rows)?;
    let empty = Site::start("empty-table", "", upstream.address, trial)?;
    let requests = (REQUESTS * trial.share) as u64;
    let round = |round: usize| -> Result<(f64, f64)> {
        let load = format!("--keys fresh --label {round} --requests {requests}");
        let turn = |site: &Site| -> Result<f64> {
            Ok(LoadRun::prepared(&site.gateway, &load)?.answered(200)?.per_second)
        };
        // The order alternates, so that warm caches favour neither.
        Ok(match round % 2 {
            0 => (turn(&large)?, turn(&empty)?),
            _ => turn(&empty).and_then(|second| Ok((turn(&large)?, second)))?,
        })
    };
    let pairs: Vec<_> = (0..=trial.rounds).map(round).collect::<Result<_>>()?;
    // The first round warms up.
    let (ratios, [on_large, on_empty]) = Spread::of_pairs(&pairs[1..]);
    let [table, indexes] = large.sizes()?.map(|bytes| bytes / 1e6);
    let says = format!(
        "PostgreSQL with {rows} records ({table:.0} MB, indexes {indexes:.0} MB): first executions a \
         second, to an empty table: {on_large:.0} and {on_empty:.0}"
    );
    Ok(vec![Finding::new("P23", says, Limit::AtLeast(0.5), ratios)])
}

/// With a retention of one minute, the sweep and autovacuum must make room as fast as it is taken.
pub(crate) fn steady_size(trial: &Trial<'_>) -> Result<Vec<Finding>> {
    let upstream = nginx::upstream(trial.scratch)?;
    let route = gateway::guarded("create-order-for-a-minute", "/minute", "client-key")
        + "retention = \"1m\"\n";
    let site = Site::start("lasting", &route, upstream.address, trial)?;
    let step_seconds = 60.0 * trial.share.powi(2);
    let requests = (LASTING_RATE * step_seconds).round() as u64;
    let mut sizes = Vec::new();
    println!("\n| seconds | table, MB | indexes, MB |\n| --- | --- | --- |");
    for step in 1..=STEPS {
        let load = format!(
            "--keys fresh --label {step} --path /minute --rate {LASTING_RATE} --requests {requests} \
             --seconds 300"
        );
        let report = LoadRun::start(&site.gateway, &load)?.report()?;
        // A load that has fallen behind would let the table stop growing too.
        ensure!(
            report.bad([200; 2]) * 100 <= requests && report.per_second >= 0.9 * LASTING_RATE,
            "the load was not kept up: {:.0} requests a second, with {:?} and {} errors",
            report.per_second,
            report.statuses,
            report.errors
        );
        let [table, indexes] = site.sizes()?.map(|bytes| bytes / 1e6);
        println!("| {:.0} | {table:.1} | {indexes:.1} |", step as f64 * step_seconds);
        sizes.push([table, indexes]);
    }
    println!();
    let finding = |(at, part): (usize, &str)| {
        let (half, end) = (sizes[STEPS / 2 - 1][at], sizes[STEPS - 1][at]);
        let says = format!(
            "PostgreSQL after {:.0} s at {LASTING_RATE}/s: {part}, to that at half time: \
             {end:.1} and {half:.1} MB",
            STEPS as f64 * step_seconds
        );
        Finding::new("P24", says, GROWTH_LIMIT, Spread::of(vec![end / half]))
    };
    Ok([(0, "size of the table"), (1, "size of its indexes")].map(finding).into())
}

impl Site {
    /// `more` has further routes.
    pub(crate) fn start(
        name: &str,
        more: &str,
        upstream: SocketAddr,
        trial: &Trial<'_>,
    ) -> Result<Self> {
        let server = Postgres::with_default_sizes();
        let setup = Setup { name, store: &server.url("postgres"), more, ..Setup::default() };
        Ok(Self { gateway: gateway::start(&setup, upstream, trial.scratch)?, server })
    }

    /// The bytes of the table with its large values, and of its indexes.
    pub(crate) fn sizes(&self) -> Result<[f64; 2]> {
        let sizes = "SELECT pg_table_size('oncegate_store'), pg_indexes_size('oncegate_store')";
        let sizes = self.server.sql(sizes);
        let (table, indexes) = sizes.split_once('|').context("two sizes")?;
        Ok([table.parse()?, indexes.parse()?])
    }

    /// Adds copies of a real record, with random keys, as if 1,000 had come in each second. They are inserted
    /// with the indexes in place: an index that is built afterwards has fuller pages than one that has grown.
    fn fill(&self, rows: u64) -> Result<()> {
        LoadRun::start(&self.gateway, "--keys fresh --label model --requests 100")?
            .answered(200)?;
        let model = "CREATE TABLE model AS SELECT * FROM oncegate_store WHERE kind = 'r' LIMIT 1";
        self.server.sql(model);
        for from in (0..rows).step_by(ROWS_STEP as usize) {
            let to = (from + ROWS_STEP).min(rows) - 1;
            self.server.sql(&format!(
                "INSERT INTO oncegate_store \
                   (version, sweep_minute, kind, has_marker, key, namespace, name, value, label) \
                 SELECT version, sweep_minute + n / 60000, kind, has_marker, md5(n::text)::uuid, \
                   namespace, sha256(int4send(n)), value, label \
                 FROM model, generate_series({from}, {to}) n"
            ));
        }
        // Neither is left to run during a turn.
        self.server.sql("VACUUM ANALYZE oncegate_store");
        self.server.sql("CHECKPOINT");
        let found: u64 = self.server.sql("SELECT count(*) FROM oncegate_store").parse()?;
        ensure!(found >= rows, "the table has only {found} rows");
        Ok(())
    }
}

/// A proxy, and how often a connection's server has begun to answer.
fn counting_proxy(server: &Postgres) -> (FaultProxy, Arc<AtomicU32>) {
    let trips = Arc::new(AtomicU32::new(0));
    let counted = Arc::clone(&trips);
    let filter = move || -> Filter {
        let (counted, mut last) = (Arc::clone(&counted), Toward::Client);
        Box::new(move |toward, _| {
            let has_turned = (last, toward) == (Toward::Server, Toward::Client);
            counted.fetch_add(has_turned.into(), Ordering::Relaxed);
            last = toward;
            None
        })
    };
    let network = Network { filter: Some(Box::new(filter)), ..Network::default() };
    (FaultProxy::start_in_background_with(([127, 0, 0, 1], server.port()).into(), network), trips)
}
