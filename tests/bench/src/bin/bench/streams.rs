//! Streams of server-sent events on a guarded route, beside nginx passing them through unbuffered.

mod client;
mod head;
mod memory;
mod proxy;
mod service;

use std::io::{Read, Write};
use std::net::TcpStream;
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use oncegate_test_support::findings::{Finding, Limit, Spread};

pub(crate) use self::memory::many_streams;
use self::proxy::Proxy;
use crate::contenders::syncing;
use crate::trials::Trial;

/// How many first events, or `PING`s, give the median of one turn.
const SAMPLES: f64 = 200.0;
/// The pause before each, so that all programs are idle when it begins.
const PAUSE: Duration = Duration::from_millis(2);

/// Streams at a time while CPU time is measured.
const STREAMS: f64 = 16.0;
/// Events in each of them.
const EVENTS: usize = 1_000;

/// How much later the first event arrives than through nginx plus one Redis round trip.
pub(crate) fn first_event(trial: &Trial<'_>) -> Result<Vec<Finding>> {
    let redis = syncing("everysec");
    let mut gateway = Proxy::gateway("first-event", &redis.url(), &[], trial.scratch)?;
    let mut nginx = Proxy::nginx(trial.scratch)?;
    let mut store = TcpStream::connect(redis.address())?;
    let samples = (SAMPLES * trial.share) as usize;
    let rounds = alternate(
        trial.rounds,
        [
            &mut || first_event_ms(&mut gateway, samples),
            &mut || first_event_ms(&mut nginx, samples),
            &mut || median_ms(samples, || ping(&mut store)),
        ],
    )?;
    let later = rounds.iter().map(|[gateway, nginx, ping]| gateway - nginx - ping).collect();
    let [gateway, nginx, ping] =
        [0, 1, 2].map(|side| Spread::of(rounds.iter().map(|round| round[side]).collect()).median);
    let says = format!(
        "first event: ms later than nginx and one trip to Redis: \
         {gateway:.2}, {nginx:.2} and {ping:.2} ms"
    );
    Ok(vec![Finding::new("P13", says, Limit::AtMost(1.0), Spread::of(later))])
}

/// The CPU time for a stream of [`EVENTS`] events, as a ratio to that of nginx.
pub(crate) fn cpu_for_events(trial: &Trial<'_>) -> Result<Vec<Finding>> {
    let redis = syncing("everysec");
    let mut gateway = Proxy::gateway("events", &redis.url(), &[], trial.scratch)?;
    let mut nginx = Proxy::nginx(trial.scratch)?;
    let streams = (STREAMS * trial.share) as usize;
    let rounds = alternate(
        trial.rounds,
        [&mut || cpu_ms(&mut gateway, streams), &mut || cpu_ms(&mut nginx, streams)],
    )?;
    let pairs: Vec<(f64, f64)> = rounds.into_iter().map(Into::into).collect();
    let (ratio, [gateway, nginx]) = Spread::of_pairs(&pairs);
    let says = format!(
        "{EVENTS} events, {streams} streams at a time: CPU, to nginx: {gateway:.1} and {nginx:.1} ms"
    );
    Ok(vec![Finding::new("P14", says, Limit::AtMost(1.5), ratio)])
}

/// The results of each round, after one round to warm up. Every other round runs backwards.
fn alternate<const SIDES: usize>(
    rounds: usize,
    turns: [&mut dyn FnMut() -> Result<f64>; SIDES],
) -> Result<Vec<[f64; SIDES]>> {
    let mut played = Vec::new();
    for round in 0..=rounds {
        let mut results = [0.0; SIDES];
        for place in 0..SIDES {
            let side = if round % 2 == 0 { SIDES - 1 - place } else { place };
            results[side] = turns[side]()?;
        }
        played.push(results);
    }
    Ok(played.split_off(1))
}

/// The median time from a request to its first event, over one kept connection.
fn first_event_ms(proxy: &mut Proxy, samples: usize) -> Result<f64> {
    let mut client = proxy.connect()?;
    median_ms(samples, || {
        let start = Instant::now();
        let mut stream = proxy.open(&mut client)?;
        let took = start.elapsed();
        stream.send(1)?;
        client.expect(&stream.last_sent)?;
        proxy.service.end(stream)?;
        client.expect_end()?;
        Ok(took)
    })
}

fn ping(redis: &mut TcpStream) -> Result<Duration> {
    let mut response = [0; 7];
    let start = Instant::now();
    redis.write_all(b"PING\r\n")?;
    redis.read_exact(&mut response)?;
    let took = start.elapsed();
    ensure!(&response == b"+PONG\r\n", "Redis did not answer PING");
    Ok(took)
}

fn median_ms(samples: usize, mut sample: impl FnMut() -> Result<Duration>) -> Result<f64> {
    let after_pause = |_| {
        sleep(PAUSE);
        Ok(sample()?.as_secs_f64() * 1e3)
    };
    Ok(Spread::of((0..samples).map(after_pause).collect::<Result<_>>()?).median)
}

/// The CPU time for one stream, from its request to its end. For the gateway, that includes the
/// reservation and storing the stream.
fn cpu_ms(proxy: &mut Proxy, streams: usize) -> Result<f64> {
    let mut clients = (0..streams).map(|_| proxy.connect()).collect::<Result<Vec<_>>>()?;
    let before = proxy.process.cpu();
    proxy.run_together(&mut clients, EVENTS, 1)?;
    Ok((proxy.process.cpu() - before).as_secs_f64() * 1e3 / streams as f64)
}
