//! The setting `stream` of a route: which responses are passed to the client while they arrive, and what
//! happens when no client reads such a stream any more.

use std::time::Duration;

use oncegate_config::scalar::choices;
use oncegate_config::size::Size;
use oncegate_config::table::table;

/// The validated `stream` settings of a route.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StreamSettings {
    /// Which successful responses are streams.
    pub responses: StreamedResponses,
    /// What happens to the operation when the last reader of its stream has left.
    pub on_disconnect: OnDisconnect,
    /// How long a stream continues without a reader.
    pub continue_for: Duration,
    /// How many bytes a stream may have while it has no reader.
    pub continue_size: usize,
    /// How long the upstream may send nothing.
    pub idle_timeout: Duration,
    /// What happens to a call with a key in which the client streams.
    pub client_streams: ClientStreams,
}

/// Which successful responses are streams.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StreamedResponses {
    /// Those whose media type is a streaming format.
    ByType,
    /// Every response that has a body.
    All,
    /// None: each response is stored before the client sees it.
    None,
}

/// What happens to an operation when the last reader of its stream has left.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OnDisconnect {
    /// It continues, within the route's limits.
    Continue,
    /// It is cancelled, and its outcome is unknown.
    Cancel,
}

/// What happens to a gRPC or Connect call with a key in which the client streams.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClientStreams {
    /// It counts as one request if it ends within the limits of a body.
    Buffer,
    /// It is refused.
    Refuse,
}

choices! {
    StreamedResponses { "by-type" => ByType, "all" => All, "none" => None }
    OnDisconnect { "continue" => Continue, "cancel" => Cancel }
    ClientStreams { "buffer" => Buffer, "refuse" => Refuse }
}

table! {
    /// `stream = { … }` of a route
    StreamDocument {
        /// Which successful responses are streamed to the client. You can stream only those whose
        /// media type is a streaming format, all of them, or none.
        "answers" => responses: StreamedResponses { default "by-type"; },
        /// What happens to the operation when the last reader of its stream has left. A cancelled
        /// operation has an unknown outcome.
        "on_disconnect" => on_disconnect: OnDisconnect { default "continue"; },
        /// How long a stream may continue while no client reads it. After that, it is cancelled.
        "continue_for" => continue_for: Duration {
            default "10m";
            from "10ms" to "24h";
        },
        /// How much a stream may send while no client reads it. After that, it is cancelled.
        "continue_size" => continue_size: Size {
            default "64MiB";
            from "1B" to "1GiB";
        },
        /// How long the upstream may be silent before the stream is cancelled.
        "idle_timeout" => idle_timeout: Duration {
            default "15m";
            from "100ms" to "7d";
        },
        /// How to treat a client-streaming gRPC or Connect call that has a key. It is either always
        /// refused, or treated as one request if it ends within the limits for a body.
        "client_streams" => client_streams: ClientStreams {
            default "refuse";
            see "[gRPC](../guide/grpc.md#client-streams)";
        },
    }
}

impl From<StreamDocument> for StreamSettings {
    fn from(document: StreamDocument) -> Self {
        Self {
            responses: document.responses.value,
            on_disconnect: document.on_disconnect.value,
            continue_for: document.continue_for.value,
            continue_size: document.continue_size.value.0,
            idle_timeout: document.idle_timeout.value,
            client_streams: document.client_streams.value,
        }
    }
}
