//! Serves the plugins of `plugins/conformance/real-work`, which parse a payroll of 1 MB.

use std::fmt::{self, Display};
use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use oncegate_test_support::gateway::{Launch, binary};
use oncegate_test_support::http1::Request;
use oncegate_test_support::policy::{Policy, Route};
use oncegate_test_support::{Gateway, Store, StoreKind, Upstream};

use super::environment::text;

/// Below the default `max_body` of 1 MiB.
const PAYROLL_BYTES: usize = 1_000_000;
/// A debug build on a busy machine needs more than the defaults.
const LIMITS: &str = "[plugin_limits]\nwall_time = \"10s\"\ncompile_time = \"10m\"\n";
const LOAD_TIMEOUT: Duration = Duration::from_secs(600);
/// A request that waited for the compiler would take about as long as the load.
const DELAY_MAX: Duration = Duration::from_secs(2);
/// The pause between two requests while the plugin loads.
const PAUSE: Duration = Duration::from_millis(20);

/// What the plugin costs in a gateway.
pub(super) struct Times {
    /// A hot reload with an empty cache.
    load: Duration,
    /// The slowest request on another route during that reload.
    slowest: Duration,
    restart: Duration,
    /// The first execution of each kind of payroll.
    requests: Vec<(Format, Duration)>,
}

impl Display for Times {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { load, slowest, restart, requests } = self;
        write!(out, "loads in {load:.1?} (slowest request meanwhile: {slowest:.0?}), ")?;
        write!(out, "restarts in {restart:.1?}")?;
        requests.iter().try_for_each(|(format, time)| {
            write!(out, "; a request with 1 MB of {} takes {time:.0?}", format.media_type())
        })
    }
}

#[derive(Clone, Copy)]
enum Format {
    /// As Excel writes it: with a byte order mark and CRLF.
    Csv,
    Xml,
}

impl Format {
    fn media_type(self) -> &'static str {
        match self {
            Self::Csv => "text/csv",
            Self::Xml => "text/xml",
        }
    }

    /// A payroll whose last row has this amount, and its key.
    fn payroll(self, last: usize) -> (Request, String) {
        let row = |name: &str, amount: usize| match self {
            Self::Csv => format!("{name},2026-12-31,{amount}\r\n"),
            Self::Xml => format!("<row name=\"{name}\" day=\"2026-12-31\" amount=\"{amount}\"/>\n"),
        };
        let (start, end) = match self {
            Self::Csv => ("\u{feff}name,day,amount\r\n", ""),
            Self::Xml => {
                ("<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n<payroll>\n", "</payroll>\n")
            }
        };
        let (mut body, mut rows, mut sum) = (start.to_owned(), 1, last);
        while body.len() < PAYROLL_BYTES {
            body += &row(&format!("Zoë Müller {rows}"), rows);
            (rows, sum) = (rows + 1, sum + rows);
        }
        // Nine characters in ten bytes.
        body += &(row("José Ruiz", last) + end);
        let request = Request::post("/payrolls?a=1&a=2").header("Content-Type", self.media_type());
        (request.body(body), format!("{rows}-{sum}-9"))
    }
}

/// Adds the plugin to a running gateway, sends it payrolls, and restarts the gateway. `home` is a
/// directory for the gateway's cache; the policy names none, like that of a template.
pub(super) async fn serve(language: &str, component: &Path, home: &Path) -> Result<Times> {
    if home.exists() {
        fs::remove_dir_all(home)?;
    }
    let (upstream, store) = (Upstream::start().await, Store::start(StoreKind::Embedded));
    let without = Policy::payments(&upstream).section(LIMITS);
    let route = Route::guarded("payroll", "/payrolls").set("key", "[\"own\"]");
    let with = Policy::payments(&upstream).section(LIMITS);
    let with = with.plugin("own", &text(component), "{}").route(route);
    let start = |policy: &Policy| {
        Launch::new(&store, policy)
            .program(&binary())
            .patience(LOAD_TIMEOUT)
            .env("XDG_CACHE_HOME", &text(&home.join("cache")))
            .env("XDG_STATE_HOME", &text(&home.join("state")))
            .env("RUST_LOG", "info,oncegate_plugin_host=debug")
            .start()
    };
    let gateway = start(&without).await;
    let (load, slowest) = reload_under_traffic(&gateway, &with).await?;
    ensure!(slowest < DELAY_MAX, "a request took {slowest:?} while the plugin was loading");

    let formats: &[Format] = match language {
        "python" => &[Format::Csv, Format::Xml],
        "typescript" => &[Format::Xml],
        _ => &[Format::Csv],
    };
    let (mut requests, mut executed) = (Vec::new(), Vec::new());
    for &format in formats {
        for last in [1, 2] {
            let (request, key) = format.payroll(last);
            let began = Instant::now();
            let response = gateway.send(request).await;
            requests.extend((last == 2).then(|| (format, began.elapsed())));
            ensure!(response.status == 201, "{}:\n{}", response.status, failures(&gateway));
            ensure!(upstream.runs_of(&key) == 1, "no request has the key {key}");
            executed.push((format.payroll(last).0, response));
        }
    }
    if language == "python" {
        gateway.send(Request::post("/payrolls").header("X-Import", "1")).await;
        gateway.until_logged("add `import fractions` at the top of plugin.py").await;
    }
    ensure!(gateway.log().contains("a component was compiled"), "the log does not show compiling");
    gateway.terminate().await;

    let began = Instant::now();
    let gateway = start(&with).await;
    let restart = began.elapsed();
    for (request, response) in executed {
        gateway.send(request).await.is_replay_of(&response);
    }
    ensure!(!gateway.log().contains("a component was compiled"), "the restart compiled a plugin");
    Ok(Times { load, slowest, restart, requests })
}

/// Returns how long the reload took, and the slowest request during it.
async fn reload_under_traffic(gateway: &Gateway, policy: &Policy) -> Result<(Duration, Duration)> {
    let (before, began, mut slowest) = (gateway.generation().await, Instant::now(), Duration::ZERO);
    gateway.write(policy);
    while gateway.generation().await == before {
        let error = &gateway.status().await["last_reload"]["error"];
        ensure!(error.is_null(), "the plugin does not load: {error}");
        ensure!(began.elapsed() < LOAD_TIMEOUT, "the plugin does not load in time");
        let request = Request::post("/v1/payments").key(began.elapsed().as_nanos().to_string());
        let sent = Instant::now();
        gateway.send(request.json("{}")).await.is_fresh(201);
        slowest = slowest.max(sent.elapsed());
        tokio::time::sleep(PAUSE).await;
    }
    Ok((began.elapsed(), slowest))
}

fn failures(gateway: &Gateway) -> String {
    gateway.log().lines().filter(|line| line.contains("a plugin failed")).collect()
}
