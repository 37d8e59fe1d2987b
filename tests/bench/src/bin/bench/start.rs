//! Measures the time from process start to the first response.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use oncegate_test_support::findings::{Finding, Limit, Spread};
use oncegate_test_support::redis::RedisServer;

use crate::defaults::{self, CALLER};
use crate::gateway::{self, Setup};
use crate::nginx;
use crate::process::Process;
use crate::trials::Trial;

/// Keeps compiled plugins from one start to the next.
const COMPILED_BEFORE: &str = "[plugin_cache]\ndirectory = \"compiled\"\n\n\
                               [secrets]\nfingerprint = \"a secret of this benchmark alone\"\n";

/// A gateway on Redis is started, and asked to execute something as soon as it listens. So is nginx with
/// Lua. The gateway's first start compiles the plugin.
pub(crate) fn first_response(trial: &Trial<'_>) -> Result<Vec<Finding>> {
    let upstream = nginx::upstream(trial.scratch)?;
    let redis = RedisServer::start();
    let (store, scripts) = (&redis.url(), nginx::load_scripts(&redis));
    let setup = Setup { name: "starting", store, sections: COMPILED_BEFORE, ..Setup::default() };
    let gateway = || gateway::start(&setup, upstream.address, trial.scratch);
    let nginx = || nginx::with_lua(upstream.address, redis.port(), &scripts, trial.scratch);
    // Runs `init` now, so that its time does not count for the first start.
    defaults::of_init()?;
    let pair = |round| Ok((time_ms(gateway, 2 * round)?, time_ms(nginx, 2 * round + 1)?));
    let pairs: Vec<_> = (0..=trial.rounds).map(pair).collect::<Result<_>>()?;
    let ((compiling, _), (ratio, [own, nginx])) = (pairs[0], Spread::of_pairs(&pairs[1..]));
    let says = format!(
        "time from the start to the first answer, to nginx with Lua: {own:.0} and {nginx:.0} ms \
         ({compiling:.0} ms without compiled plugins)"
    );
    Ok(vec![Finding::new("P10", says, Limit::AtMost(4.0), ratio)])
}

fn time_ms(start: impl Fn() -> Result<Process>, key: usize) -> Result<f64> {
    let began = Instant::now();
    let server = start()?;
    execute(server.address, key)?;
    Ok(began.elapsed().as_secs_f64() * 1000.0)
}

fn execute(address: SocketAddr, key: usize) -> Result<()> {
    let mut stream = TcpStream::connect(address)?;
    stream.set_read_timeout(Some(Duration::from_secs(10)))?;
    write!(
        stream,
        "POST /v1/orders HTTP/1.1\r\nHost: {address}\r\nIdempotency-Key: start-{key}\r\n\
         {CALLER}\r\nContent-Length: 0\r\nConnection: close\r\n\r\n"
    )?;
    let mut response = String::new();
    stream.read_to_string(&mut response)?;
    ensure!(response.starts_with("HTTP/1.1 200 "), "the first answer was {response:?}");
    Ok(())
}
