//! Sends calls that arrive together in one run of their script. Starting a script is a third of
//! what a call costs Redis.
//!
//! A *turn* sends all waiting calls, in one command for each script. While [`TURNS_MAX`] turns are
//! unanswered, further calls collect. So batches grow when Redis is busy, and an idle one delays no call.
//!
//! One call cannot fail another. Whatever Redis refuses or leaves undone is sent again alone, and gets its
//! own error there.
//!
//! A script's keys must be on one server. So there are no batches in a cluster, or behind a proxy that
//! spreads keys over several servers.

use std::io;

use futures::StreamExt;
use futures::future::try_join_all;
use futures::stream::FuturesUnordered;
use redis::aio::MultiplexedConnection;
use redis::{Arg, Cmd, InfoDict, RedisResult, Value};
use tokio::sync::{mpsc, oneshot};

use super::keyspace::Keyspace;
use super::reply::classify;
use super::scripts::Scripts;
use crate::Certainty;

/// How many turns may wait for their replies. A full turn is sent even beyond that.
const TURNS_MAX: usize = 2;
/// The calls of one turn. Redis serves nobody else for the millisecond that they take.
const CALLS_MAX: usize = 64;
/// A larger call gains nothing from a batch, which copies it once more.
const CALL_BYTES_MAX: usize = 16 << 10;
/// How many keys must lead to one server. With two servers, all do so in one of 2^31 cases.
const TRIAL_KEYS: u32 = 32;

/// The words of a call's command: `EVALSHA`, the hash, the number of keys, the keys, the arguments.
const HASH: usize = 1;
/// A batch leaves out the names of marker and label, which would cost a replay a tenth more.
const NAME: std::ops::Range<usize> = 3..4;
const ARGUMENTS: std::ops::Range<usize> = 6..9;

struct Call {
    command: Cmd,
    /// Gets `None` if the caller must send the command alone.
    reply: oneshot::Sender<Option<RedisResult<Value>>>,
}

/// Collects the calls of one connection.
#[derive(Debug)]
pub(super) struct Batcher {
    scripts: &'static Scripts,
    /// It has no limit, because every caller waits for its reply.
    queue: mpsc::UnboundedSender<Call>,
}

impl Batcher {
    /// Starts a task on `runtime`, which ends with this value.
    pub(super) fn start(
        runtime: &tokio::runtime::Handle,
        connection: MultiplexedConnection,
        scripts: &'static Scripts,
        waits_for_replicas: bool,
    ) -> Self {
        // Each turn can be behind a `WAIT`, and a call's timeout has room for only one of them.
        let turns_max = if waits_for_replicas { usize::MAX } else { TURNS_MAX };
        let (queue, calls) = mpsc::unbounded_channel();
        runtime.spawn(collect(connection, scripts, turns_max, calls));
        Self { scripts, queue }
    }

    /// The reply to `command`, or `None` if it must be sent alone.
    pub(super) async fn send(&self, command: &Cmd) -> Option<RedisResult<Value>> {
        let is_small = words(command).map(<[u8]>::len).sum::<usize>() <= CALL_BYTES_MAX;
        if !is_small || !batched(self.scripts).iter().any(|hash| has_hash(command, hash)) {
            return None;
        }
        let (reply, replied) = oneshot::channel();
        self.queue.send(Call { command: command.clone(), reply }).ok()?;
        // The runtime has ended, and may have sent the call before.
        let broken = || Some(Err(io::Error::from(io::ErrorKind::BrokenPipe).into()));
        replied.await.unwrap_or_else(|_| broken())
    }
}

/// The hashes of the scripts that every execution runs.
fn batched(scripts: &Scripts) -> [&str; 2] {
    [scripts.finish.get_hash(), scripts.reserve.get_hash()]
}

fn words(command: &Cmd) -> impl Iterator<Item = &[u8]> {
    command
        .args_iter()
        .filter_map(|word| if let Arg::Simple(word) = word { Some(word) } else { None })
}

fn has_hash(command: &Cmd, hash: &str) -> bool {
    words(command).nth(HASH) == Some(hash.as_bytes())
}

async fn collect(
    connection: MultiplexedConnection,
    scripts: &'static Scripts,
    turns_max: usize,
    mut queue: mpsc::UnboundedReceiver<Call>,
) {
    let (mut waiting, mut turns) = (Vec::new(), FuturesUnordered::new());
    loop {
        let room = CALLS_MAX - waiting.len();
        tokio::select! {
            biased;
            Some(()) = turns.next() => {}
            count = queue.recv_many(&mut waiting, room) => if count == 0 { return },
        }
        if waiting.len() == CALLS_MAX || !waiting.is_empty() && turns.len() < turns_max {
            let [finish, reserve] = batched(scripts);
            let (finishes, reserves) = waiting
                .drain(..)
                .filter(|call| !call.reply.is_closed())
                .partition(|call| has_hash(&call.command, finish));
            let connection = &connection;
            turns.push(async move {
                // In this order, so that a retry finds the answer that has just come.
                tokio::join!(biased; run(connection, finish, finishes), run(connection, reserve, reserves));
            });
        }
    }
}

/// Runs calls of one script. Like a single command, it is not sent if all its callers leave first.
async fn run(connection: &MultiplexedConnection, hash: &str, mut calls: Vec<Call>) {
    let command = match &mut calls[..] {
        [] => return,
        [only] => std::mem::take(&mut only.command),
        several => merged(hash, several),
    };
    let all_left = async {
        for call in &mut calls {
            call.reply.closed().await;
        }
    };
    let mut connection = connection.clone();
    let result = tokio::select! {
        biased;
        result = connection.send_packed_command(&command) => result,
        () = all_left => return,
    };
    let mut replies = match result {
        result if calls.len() == 1 => vec![result],
        Ok(Value::Array(replies)) => replies.into_iter().map(Ok).collect(),
        result if is_refused(&result) => Vec::new(),
        result => vec![result; calls.len()],
    }
    .into_iter();
    for call in calls {
        drop(call.reply.send(replies.next()));
    }
}

/// Whether Redis has certainly run nothing of a command.
fn is_refused(result: &RedisResult<Value>) -> bool {
    let error = result.clone().and_then(Value::extract_error).err();
    error.is_some_and(|error| classify(error).error.certainty() == Certainty::NotApplied)
}

/// One command with the names of all records, and then their arguments. See `scripts/calls.lua`.
fn merged(hash: &str, calls: &[Call]) -> Cmd {
    let bytes = calls.iter().flat_map(|call| words(&call.command)).map(<[u8]>::len).sum();
    let mut command = Cmd::with_capacity(ARGUMENTS.end * calls.len(), bytes);
    command.arg("EVALSHA").arg(hash).arg(calls.len());
    for part in [NAME, ARGUMENTS] {
        for word in
            calls.iter().flat_map(|call| words(&call.command).take(part.end).skip(part.start))
        {
            command.arg(word);
        }
    }
    // The time of a test's clock.
    command.arg(calls.last().and_then(|call| words(&call.command).nth(ARGUMENTS.end)));
    command
}

/// Whether scripts with keys of different hash tags are accepted, and all run on the same server. A proxy
/// that sends a script to the server of its first key would put the other records in the wrong place.
pub(super) async fn has_one_server(
    connection: &MultiplexedConnection,
    keyspace: &Keyspace,
    scripts: &Scripts,
) -> bool {
    let server_of = async |number: u32| {
        let mut command = redis::cmd("EVALSHA");
        command.arg(scripts.server.get_hash()).arg(2);
        command.arg(keyspace.write_check(number)).arg(keyspace.write_check(number + 1));
        let info: InfoDict = command.query_async(&mut connection.clone()).await.or(Err(()))?;
        info.get::<String>("run_id").ok_or(())
    };
    let servers = try_join_all((0..TRIAL_KEYS).map(server_of)).await;
    servers.is_ok_and(|servers| servers.iter().all(|server| *server == servers[0]))
}
