//! How many commands Redis gets for one request. `INFO commandstats` cannot say: it also counts what
//! scripts call. `MONITOR` shows each command with who sent it.

use std::io::{BufRead, BufReader, Write};
use std::net::{SocketAddr, TcpStream};
use std::thread::sleep;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use oncegate_test_support::findings::{Finding, Limit, Spread};

use crate::contenders::{Contender, Contenders};
use crate::series::{FIRST, PASS, REPLAY, Series, run_load};
use crate::trials::Trial;

const REQUESTS: u64 = 1000;
/// Background commands come every 1 to 20 seconds. In a shorter time, one more of them changes the result by 2 %.
const QUIET: Duration = Duration::from_secs(60);
const IDLE_LIMIT: Limit = Limit::AtMost(5.0);
/// The argument of the command that marks the end of the count.
const END: &str = "nothing more is counted";

pub(crate) fn commands(trial: &Trial<'_>) -> Result<Vec<Finding>> {
    let field = Contenders::start(&[Series(Contender::Gateway, FIRST)], trial.scratch)?;
    let mut findings = Vec::new();
    for (load, most) in [(FIRST, 2.0), (REPLAY, 1.0), (PASS, 0.0)] {
        run_load(&field, Contender::Gateway, &load, REQUESTS, 0)?;
        let commands = for_one_request(&field, &Series(Contender::Gateway, load), 1)?;
        ensure!(commands > 0.0 || load == PASS, "{}: the requests passed unprotected", load.name);
        let says = format!("Redis commands, {}", load.name);
        findings.push(Finding::new("P6", says, Limit::AtMost(most), Spread::of(vec![commands])));
    }
    let says = "Redis commands a second while nobody asks".to_owned();
    findings.push(Finding::new("P6", says, IDLE_LIMIT, while_idle(&field, |_| true)?));
    Ok(findings)
}

/// The unavoidable part of an idle gateway's commands: the heartbeat that detects lost records, and the
/// read of the mark of a move.
pub(crate) fn safety_commands(trial: &Trial<'_>) -> Result<Vec<Finding>> {
    let field = Contenders::start(&[Series(Contender::Gateway, FIRST)], trial.scratch)?;
    let is_for_safety = |line: &str| line.contains(":{sign-") || line.contains(":{memo-move-");
    let says = "heartbeats and reads of the mark of a move, a second".to_owned();
    Ok(vec![Finding::new("F6", says, IDLE_LIMIT, while_idle(&field, is_for_safety)?)])
}

/// The commands a second without requests, of those that `counts` accepts.
fn while_idle(field: &Contenders, counts: fn(&str) -> bool) -> Result<Spread> {
    let wire = Monitor::tap(field.store(Contender::Gateway))?;
    sleep(QUIET);
    Ok(Spread::of(vec![wire.count(counts)? as f64 / QUIET.as_secs_f64()]))
}

/// The commands for one request of a warmed-up contender. `round` must be an unused round number.
pub(crate) fn for_one_request(field: &Contenders, series: &Series, round: usize) -> Result<f64> {
    let Series(contender, load) = series;
    let wire = Monitor::tap(field.store(*contender))?;
    let report = run_load(field, *contender, load, REQUESTS, round)?;
    let bad = report.bad([200, load.also_expected]);
    ensure!(bad * 100 < REQUESTS, "{}: {:?}", load.name, report.statuses);
    let commands = wire.count(|_| true)? as f64 / report.done as f64;
    // Round off the periodic health checks of the store, which do not belong to a request.
    Ok((commands * 50.0).round() / 50.0)
}

struct Monitor(BufReader<TcpStream>);

impl Monitor {
    fn tap(redis: SocketAddr) -> Result<Self> {
        let mut stream = TcpStream::connect(redis)?;
        stream.set_read_timeout(Some(Duration::from_secs(10)))?;
        stream.write_all(b"MONITOR\r\n")?;
        let mut wire = Self(BufReader::new(stream));
        ensure!(wire.line()? == "+OK", "Redis does not let us watch");
        Ok(wire)
    }

    /// The number of commands that clients sent since `MONITOR` began, of those that `counts` accepts.
    fn count(mut self, counts: fn(&str) -> bool) -> Result<u64> {
        let mut other = TcpStream::connect(self.0.get_ref().peer_addr()?)?;
        write!(other, "ECHO \"{END}\"\r\n")?;
        let mut count = 0;
        loop {
            let line = self.line()?;
            if line.contains(END) {
                return Ok(count);
            }
            // `+TIME [DATABASE CLIENT] "COMMAND" …`; what a script calls has the client `lua`.
            let (_, client) = line.split_once(" [").context("a command of MONITOR")?;
            let client = client.split(']').next().unwrap_or_default();
            count += u64::from(!client.ends_with(" lua") && counts(&line));
        }
    }

    fn line(&mut self) -> Result<String> {
        let mut line = String::new();
        self.0.read_line(&mut line)?;
        Ok(line.trim_end().to_owned())
    }
}
