//! A call of a Lua script for one Redis key, and its encoding as a command.

use std::borrow::Cow;
use std::sync::Arc;

use redis::{Arg, Cmd, RedisWrite, Script};

use super::keyspace::{LABEL_SUFFIX, MARKER_SUFFIX};
use super::scripts::{SCRIPTS, ScriptArgs};

/// The script and its arguments. `scripts/calls.lua` describes how the script reads them.
pub(super) struct ScriptCall {
    pub(super) script: &'static Script,
    /// The name of the key.
    pub(super) name: String,
    pub(super) args: ScriptArgs,
    /// Identifies the call. The reply repeats it, so that a reply to another call is detected.
    pub(super) number: [u8; 8],
    /// The time for the script, in tests with a manual clock. Otherwise the script reads Redis's clock.
    pub(super) time: Option<u64>,
}

impl ScriptCall {
    /// The size of the name and the arguments.
    pub(super) fn bytes(&self) -> usize {
        self.name.len() + self.args.head.len() + self.args.response.len()
    }

    /// The command for this call alone.
    pub(super) fn command(&self) -> Cmd {
        let Self { script, name, args, number, time } = self;
        let mut command = Cmd::with_capacity(10, 96 + 2 * name.len() + self.bytes());
        // Three keys: the record, its expiry marker, and its label.
        command.arg("EVALSHA").arg(script.get_hash()).arg(3).arg(name);
        for suffix in [MARKER_SUFFIX, LABEL_SUFFIX] {
            command.write_arg_fmt(format_args!("{name}{suffix}"));
        }
        command.arg(&args.head).arg(&args.response).arg(number).arg(time);
        command
    }
}

/// A command for a `Node` to send. The variant says how it is treated.
#[derive(Clone, Copy)]
pub(super) enum Command<'a> {
    Single(&'a Cmd),
    /// Part of a listing or a copy. An error reply to it never closes the connections, which requests use too.
    Bulk(&'a Cmd),
    /// May be sent together with others. See [`super::batch`].
    Batchable(&'a Arc<ScriptCall>),
}

impl<'a> Command<'a> {
    /// Whether it only reads values or records.
    pub(super) fn is_read(self) -> bool {
        let command = match self {
            Self::Single(command) | Self::Bulk(command) => command,
            Self::Batchable(call) => return std::ptr::eq(call.script, &SCRIPTS.get),
        };
        let mut words = command.args_iter();
        match (words.next(), words.next()) {
            (Some(Arg::Simple(b"GET")), _) => true,
            (_, Some(Arg::Simple(hash))) => [&SCRIPTS.peek, &SCRIPTS.read]
                .iter()
                .any(|script| hash == script.get_hash().as_bytes()),
            _ => false,
        }
    }

    /// The Redis command for sending this outside of a batch.
    pub(super) fn alone(self) -> Cow<'a, Cmd> {
        match self {
            Self::Single(command) | Self::Bulk(command) => Cow::Borrowed(command),
            Self::Batchable(call) => Cow::Owned(call.command()),
        }
    }
}
