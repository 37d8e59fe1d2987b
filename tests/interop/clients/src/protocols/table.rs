//! The protocols, their client libraries and servers, and the cases of each.

use crate::launch::PYTHON;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Case {
    First,
    Repeat,
    /// Another request under a key that was used.
    ReusedKey,
    /// The same request twice at a time.
    Together,
    /// The connection breaks before the first piece of the response.
    CutBefore,
    /// The connection breaks in the middle of the response.
    CutDuring,
    /// The executing gateway is killed.
    Killed,
    /// As `Together`, on a route that does not wait.
    InProgress,
    /// The client's deadline passes while the operation runs.
    Deadline,
    /// The library sends twins by itself.
    Hedged,
    /// The client streams.
    ClientStream,
    /// The tool asks the user before it runs.
    InputRequired,
    /// A tool that the policy does not name.
    Unguarded,
}

/// The cases for each of a protocol's `calls`.
pub(super) const USUAL_CASES: [Case; 7] = [
    Case::First,
    Case::Repeat,
    Case::ReusedKey,
    Case::Together,
    Case::CutBefore,
    Case::CutDuring,
    Case::Killed,
];

/// What the servers offer. The programs know each by its name in lower case.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Method {
    /// Answers with one piece.
    Pay,
    /// Answers with a stream. In MCP, all pieces but the last are progress notifications.
    Watch,
    /// Answers each message of the client's stream with a piece.
    Chat,
    /// As `Pay`, after an elicitation.
    Confirm,
    /// As `Pay`, and not guarded.
    Look,
}

impl Method {
    pub(super) fn pieces(self) -> usize {
        match self {
            Self::Watch | Self::Chat => 3,
            Self::Pay | Self::Confirm | Self::Look => 1,
        }
    }
}

/// Where a call has its key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum KeyIn {
    Header,
    /// A protobuf field, an argument or `_meta` of a tool, or `MessageID`.
    Message,
    Nowhere,
}

pub(crate) struct Protocol {
    pub(super) name: &'static str,
    pub(super) policy: &'static str,
    pub(super) calls: &'static [(Method, KeyIn)],
    pub(super) more_cases: &'static [(Case, Method, KeyIn)],
    /// The codes that a library must show for these three refusals.
    pub(super) key_reused: &'static str,
    pub(super) in_progress: &'static str,
    pub(super) unknown: &'static str,
}

pub(crate) struct Library {
    /// As in `make clients CLIENTS="grpcio zeep"`.
    pub(crate) name: &'static str,
    /// Whether it is one of `CLIENTS=quick`.
    pub(crate) is_quick: bool,
    pub(super) protocol: &'static Protocol,
    pub(super) command: &'static [&'static str],
    /// The variants or revisions of the protocol. Every case is run in each.
    pub(super) modes: &'static [&'static str],
    /// Whether it retries by itself, as long as no response has begun.
    pub(super) retries: bool,
    /// Whether its program can report `Idempotency-Status`.
    pub(super) shows_outcome: bool,
}

pub(crate) struct Server {
    pub(super) name: &'static str,
    pub(super) is_quick: bool,
    pub(super) protocol: &'static Protocol,
    pub(super) command: &'static [&'static str],
}

const GRPC: Protocol = Protocol {
    name: "gRPC",
    policy: include_str!("../../policies/grpc.toml"),
    calls: &[
        (Method::Pay, KeyIn::Header),
        (Method::Pay, KeyIn::Message),
        (Method::Watch, KeyIn::Header),
        (Method::Watch, KeyIn::Message),
    ],
    more_cases: &[
        (Case::InProgress, Method::Pay, KeyIn::Header),
        (Case::Deadline, Method::Pay, KeyIn::Header),
        (Case::Deadline, Method::Watch, KeyIn::Message),
        (Case::Hedged, Method::Pay, KeyIn::Message),
        (Case::Hedged, Method::Watch, KeyIn::Header),
        (Case::ClientStream, Method::Chat, KeyIn::Header),
        (Case::ClientStream, Method::Chat, KeyIn::Message),
        (Case::ClientStream, Method::Chat, KeyIn::Nowhere),
    ],
    key_reused: "INVALID_ARGUMENT",
    in_progress: "UNAVAILABLE",
    unknown: "UNKNOWN",
};

const CONNECT: Protocol = Protocol {
    name: "Connect",
    policy: include_str!("../../policies/connect.toml"),
    more_cases: &[
        (Case::InProgress, Method::Pay, KeyIn::Header),
        (Case::InProgress, Method::Watch, KeyIn::Header),
        (Case::Deadline, Method::Pay, KeyIn::Header),
        (Case::Deadline, Method::Watch, KeyIn::Message),
    ],
    ..GRPC
};

const MODELS: Protocol = Protocol {
    name: "models",
    policy: include_str!("../../policies/models.toml"),
    calls: &[(Method::Pay, KeyIn::Header), (Method::Watch, KeyIn::Header)],
    more_cases: &[(Case::InProgress, Method::Watch, KeyIn::Header)],
    key_reused: "422",
    in_progress: "409",
    unknown: "409",
};

const MCP: Protocol = Protocol {
    name: "MCP",
    policy: include_str!("../../policies/mcp.toml"),
    calls: &[(Method::Pay, KeyIn::Message), (Method::Watch, KeyIn::Message)],
    more_cases: &[
        (Case::InProgress, Method::Pay, KeyIn::Message),
        (Case::Deadline, Method::Watch, KeyIn::Message),
        (Case::InputRequired, Method::Confirm, KeyIn::Message),
        (Case::Unguarded, Method::Look, KeyIn::Message),
    ],
    key_reused: "-32000",
    in_progress: "-32000",
    unknown: "-32000",
};

const SOAP: Protocol = Protocol {
    name: "SOAP",
    policy: include_str!("../../policies/soap.toml"),
    calls: &[(Method::Pay, KeyIn::Message)],
    more_cases: &[(Case::InProgress, Method::Pay, KeyIn::Message)],
    key_reused: "Sender",
    in_progress: "Receiver",
    unknown: "Receiver",
};

const MCP_WITH_SESSIONS: &str = "2025-11-25";
const MCP_REVISIONS: &[&str] = &[MCP_WITH_SESSIONS, "2026-07-28"];

const DESCRIPTORS: &str = "{installed}/shop.binpb";
const GRPCIO: &str = "{common}/grpc_peer.py";
const GRPC_GO: &str = "{installed}/grpc-go";
const GRPC_JS: &str = "{programs}/node/grpc.js";
const CONNECT_JS: &str = "{programs}/node/connect.js";
const MODELS_CLIENT: &str = "{common}/models_client.py";
const MCP_PYTHON: &str = "{common}/mcp_client.py";
const MCP_JS: &str = "{programs}/node/mcp.js";
const SOAP_PYTHON: &str = "{programs}/python/soap_peer.py";

pub(crate) static LIBRARIES: [Library; 10] = [
    retrying("grpcio", &GRPC, &[PYTHON, GRPCIO, "client"]),
    Library {
        is_quick: false,
        ..retrying("grpc-go", &GRPC, &[GRPC_GO, "client", DESCRIPTORS, "{common}/grpc.json"])
    },
    retrying("grpc-js", &GRPC, &["node", GRPC_JS, "client"]),
    Library {
        modes: &["connect", "connect-json", "grpc-web"],
        ..library("connect", &CONNECT, &["node", CONNECT_JS, "client", DESCRIPTORS])
    },
    retrying("openai", &MODELS, &[PYTHON, MODELS_CLIENT, "openai"]),
    retrying("anthropic", &MODELS, &[PYTHON, MODELS_CLIENT, "anthropic"]),
    Library {
        shows_outcome: false,
        ..library("ollama", &MODELS, &[PYTHON, MODELS_CLIENT, "ollama"])
    },
    mcp("mcp-python", &[PYTHON, MCP_PYTHON]),
    mcp("mcp-typescript", &["node", MCP_JS, "client"]),
    Library {
        modes: &["soap-1.1", "soap-1.2"],
        ..library("zeep", &SOAP, &[PYTHON, SOAP_PYTHON, "client"])
    },
];

/// The longest runs come first.
pub(super) static SERVERS: [Server; 8] = [
    server("mcp-python", &MCP, &[PYTHON, "{common}/mcp_server.py"]),
    server("mcp-typescript", &MCP, &["node", MCP_JS, "server"]),
    server("grpcio", &GRPC, &[PYTHON, GRPCIO, "server"]),
    server("grpc-js", &GRPC, &["node", GRPC_JS, "server"]),
    Server { is_quick: false, ..server("grpc-go", &GRPC, &[GRPC_GO, "server", DESCRIPTORS]) },
    server("models", &MODELS, &[PYTHON, "{common}/models_server.py"]),
    server("connect", &CONNECT, &["node", CONNECT_JS, "server", DESCRIPTORS]),
    server("soap", &SOAP, &[PYTHON, SOAP_PYTHON, "server"]),
];

type Command = &'static [&'static str];

const fn library(name: &'static str, protocol: &'static Protocol, command: Command) -> Library {
    let modes = &[""];
    Library { name, is_quick: true, protocol, command, modes, retries: false, shows_outcome: true }
}

const fn retrying(name: &'static str, protocol: &'static Protocol, command: Command) -> Library {
    Library { retries: true, ..library(name, protocol, command) }
}

const fn mcp(name: &'static str, command: Command) -> Library {
    Library { modes: MCP_REVISIONS, shows_outcome: false, ..library(name, &MCP, command) }
}

const fn server(name: &'static str, protocol: &'static Protocol, command: Command) -> Server {
    Server { name, is_quick: true, protocol, command }
}

/// Whether the library and the server have what the case needs.
pub(super) fn is_possible(case: Case, library: &Library, mode: &str, server: &Server) -> bool {
    match (case, mode) {
        // grpcio and grpc-go do not implement `hedgingPolicy`.
        (Case::Hedged, _) => library.name == "grpc-js",
        // After a timeout, such a client sends `notifications/cancelled`, which may stop the tool.
        (Case::Deadline, MCP_WITH_SESSIONS) => false,
        // The other server keeps no sessions, so it cannot ask such a client.
        (Case::InputRequired, MCP_WITH_SESSIONS) => server.name == "mcp-python",
        (_, _) => true,
    }
}
