//! Sends calls that arrive together in one run of their script. Starting a script is a third of
//! what a call costs Redis.
//!
//! A *turn* sends all waiting calls, in one command for each script. While [`TURNS_MAX`] turns are
//! unanswered, further calls collect. So batches grow when Redis is busy, and an idle one delays no call.
//!
//! One call cannot make another fail. A call that Redis refuses or leaves undone in a batch is sent again alone, and
//! then gets its own error.
//!
//! A script's keys must be on one server. So there are no batches in a cluster, or behind a proxy that
//! spreads keys over several servers.

use std::io;
use std::sync::Arc;

use futures::StreamExt;
use futures::future::{join_all, try_join_all};
use futures::stream::FuturesUnordered;
use redis::aio::MultiplexedConnection;
use redis::{Cmd, InfoDict, RedisResult, Value};
use tokio::sync::{mpsc, oneshot};

use super::call::ScriptCall;
use super::keyspace::Keyspace;
use super::replicas::AwaitedReplicas;
use super::reply::classify;
use super::scripts::Scripts;
use crate::Certainty;

/// How many turns may wait for their replies. A full turn is sent even beyond that.
const TURNS_MAX: usize = 2;
/// The most calls in one turn. Redis serves nobody else for the millisecond that they take.
const CALLS_MAX: usize = 64;
/// A larger call gains nothing from a batch, which copies it once more.
const CALL_BYTES_MAX: usize = 16 << 10;
/// How many keys `has_one_server` tests. With two servers, the chance that all of them lead to one is 1 in 2^31.
const TRIAL_KEYS: u32 = 32;

struct Waiting {
    call: Arc<ScriptCall>,
    /// Gets `None` if the caller must send the command alone.
    reply: oneshot::Sender<Option<RedisResult<Value>>>,
}

/// Collects the calls of one connection.
#[derive(Debug)]
pub(super) struct Batcher {
    /// It has no limit, because every caller waits for its reply.
    queue: mpsc::UnboundedSender<Waiting>,
}

impl Batcher {
    /// Starts a task on `runtime`, which ends with this value.
    pub(super) fn start(
        runtime: &tokio::runtime::Handle,
        connection: MultiplexedConnection,
        scripts: &'static Scripts,
        awaited: AwaitedReplicas,
    ) -> Self {
        let (queue, calls) = mpsc::unbounded_channel();
        runtime.spawn(collect(connection, scripts, awaited, calls));
        Self { queue }
    }

    /// The reply to `call`, or `None` if it must be sent alone.
    pub(super) async fn send(&self, call: &Arc<ScriptCall>) -> Option<RedisResult<Value>> {
        let (reply, replied) = oneshot::channel();
        self.queue.send(Waiting { call: Arc::clone(call), reply }).ok()?;
        // If the reply channel is dropped, the runtime has ended, possibly after it sent the call.
        let broken = || Some(Err(io::Error::from(io::ErrorKind::BrokenPipe).into()));
        replied.await.unwrap_or_else(|_| broken())
    }
}

/// Whether a call is small, and of a script that has many calls.
pub(super) fn is_batchable(scripts: &Scripts, call: &ScriptCall) -> bool {
    scripts.batchable().into_iter().any(|script| std::ptr::eq(call.script, script))
        && call.bytes() <= CALL_BYTES_MAX
}

/// The task of a `Batcher`: takes calls from the queue, and sends them in turns.
async fn collect(
    connection: MultiplexedConnection,
    scripts: &'static Scripts,
    awaited: AwaitedReplicas,
    mut queue: mpsc::UnboundedReceiver<Waiting>,
) {
    let mut waiting = Vec::new();
    let mut turns = FuturesUnordered::new();
    loop {
        let room = CALLS_MAX - waiting.len();
        tokio::select! {
            biased;
            Some(_) = turns.next() => {}
            count = queue.recv_many(&mut waiting, room) => if count == 0 { return },
        }
        // With replicas, turns are not limited. Each turn can be blocked behind a `WAIT`, and a call's timeout
        // has room for only one such delay.
        let turns_max = if awaited.get() > 0 { usize::MAX } else { TURNS_MAX };
        if waiting.len() == CALLS_MAX || !waiting.is_empty() && turns.len() < turns_max {
            let mut calls =
                Vec::from_iter(waiting.drain(..).filter(|entry| !entry.reply.is_closed()));
            let mut commands = Vec::new();
            for script in scripts.batchable() {
                let of_script =
                    calls.extract_if(.., |entry| std::ptr::eq(entry.call.script, script));
                let of_script: Vec<Waiting> = of_script.collect();
                if !of_script.is_empty() {
                    commands.push(run(&connection, of_script));
                }
            }
            // For so few futures, `join_all` polls them in their order.
            turns.push(join_all(commands));
        }
    }
}

/// Runs calls of one script. Like a single command, it is not sent if all its callers leave first.
async fn run(connection: &MultiplexedConnection, mut calls: Vec<Waiting>) {
    let command = match &calls[..] {
        [] => return,
        [only] => only.call.command(),
        several @ [first, .., last] => merged(several, &first.call, last.call.time),
    };
    let callers_gone = async {
        for entry in &mut calls {
            entry.reply.closed().await;
        }
    };
    let mut connection = connection.clone();
    let result = tokio::select! {
        biased;
        result = connection.send_packed_command(&command) => result,
        () = callers_gone => return,
    };
    if calls.len() == 1 {
        return drop(calls.remove(0).reply.send(Some(result)));
    }
    let mut replies = match result {
        Ok(Value::Array(replies)) => split(&calls, replies),
        // Without replies, each call gets `None` and is sent again alone.
        result if is_refused(&result) => Vec::new(),
        result => vec![result; calls.len()],
    }
    .into_iter();
    for entry in calls {
        drop(entry.reply.send(replies.next()));
    }
}

/// Whether Redis has certainly run nothing of a command.
fn is_refused(result: &RedisResult<Value>) -> bool {
    let error = result.clone().and_then(Value::extract_error).err();
    error.is_some_and(|error| classify(error).error.certainty() == Certainty::NotApplied)
}

/// One command for all calls. See `scripts/calls.lua`. It declares only the keys of the records. Also declaring those
/// of their markers and labels would make a replay a tenth more expensive.
fn merged(waiting: &[Waiting], first: &ScriptCall, time: Option<u64>) -> Cmd {
    let calls = || waiting.iter().map(|entry| &*entry.call);
    let bytes: usize = calls().map(ScriptCall::bytes).sum();
    let mut command = Cmd::with_capacity(6 + 2 * waiting.len(), 96 + bytes);
    command.arg("EVALSHA").arg(first.script.get_hash()).arg(waiting.len());
    for call in calls() {
        command.arg(&call.name);
    }
    command.arg(calls().map(|call| &call.args.head[..]).collect::<Vec<_>>().concat());
    for call in calls() {
        command.arg(&call.args.response);
    }
    command.arg(&first.number).arg(time);
    command
}

/// Splits the reply to a batch into the replies that its calls would get alone. The result is shorter than `calls` if
/// the batch ended early. If the reply belongs to another command, every call gets `Nil`, which it rejects.
fn split(calls: &[Waiting], replies: Vec<Value>) -> Vec<RedisResult<Value>> {
    let mut replies = replies.into_iter();
    let is_first = |number: &[u8]| calls.first().is_some_and(|first| first.call.number == number);
    if !matches!(replies.next(), Some(Value::BulkString(number)) if is_first(&number)) {
        return vec![Ok(Value::Nil); calls.len()];
    }
    let reply = |entry: &Waiting| {
        let Value::BulkString(verdict) = replies.next()? else { return Some(Ok(Value::Nil)) };
        let verdict = Value::BulkString([&entry.call.number[..], &verdict].concat());
        Some(Ok(match replies.next() {
            Some(Value::Nil) => verdict,
            Some(record) => Value::Array(vec![verdict, record]),
            None => Value::Nil,
        }))
    };
    calls.iter().map_while(reply).collect()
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::redis::reply::ScriptReply;
    use crate::redis::scripts::SCRIPTS;

    const NUMBERS: [&[u8; 8]; 2] = [b"number-1", b"number-2"];

    /// For each of two calls, what its script has said. `None` if it gets an error.
    fn said(replies: &[&[u8]]) -> Vec<Option<Vec<u8>>> {
        let calls = NUMBERS.map(|number| {
            let (name, args) = Default::default();
            let call =
                ScriptCall { script: &SCRIPTS.reserve, name, args, number: *number, time: None };
            Waiting { call: Arc::new(call), reply: oneshot::channel().0 }
        });
        let value = |bytes: &&[u8]| match bytes {
            [] => Value::Nil,
            _ => Value::BulkString(bytes.to_vec()),
        };
        let replies = split(&calls, replies.iter().map(value).collect()).into_iter().zip(NUMBERS);
        let parse = |(reply, number): (RedisResult<Value>, _)| {
            Some(ScriptReply::parse(number, reply.ok()?).ok()?.bytes().to_vec())
        };
        replies.map(parse).collect()
    }

    #[test]
    fn only_the_reply_to_this_batch_reaches_its_calls() {
        let [one, two] = [b"1", b"2"].map(|code| Some(code.to_vec()));
        assert_eq!(said(&[b"number-1", b"1", b"", b"2", b"record"]), [one.clone(), two]);
        assert_eq!(said(&[b"number-1", b"1", b""]), [one], "the second call is sent alone");
        assert_eq!(said(&[b"number-0", b"1", b"", b"2", b""]), [None, None]);
        assert_eq!(said(&[b"number-14", b"the record of a single call"]), [None, None]);
        assert_eq!(said(&[]), [None, None]);
    }
}
