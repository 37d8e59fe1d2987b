//! What a route says about responses: which status means what, streams, and the form of its own errors.

pub(crate) mod contract;
pub(crate) mod problem_form;
pub(crate) mod rpc_status;
pub(crate) mod settle;
pub(crate) mod stream;

pub use self::contract::{Contract, ROUTE_REFUSALS, RefusalRule, UNROUTED_REFUSALS};
pub use self::problem_form::{ProblemForm, ProblemPart, ProblemTemplate};
pub use self::rpc_status::RpcStatus;
pub use self::settle::{
    Delivery, Evidence, Judgement, Meaning, Proof, RELEASED_BY_DEFAULT, SettleTable, StatusPattern,
    listed_rpc_status, listed_status,
};
pub use self::stream::{ClientStreams, OnDisconnect, StreamSettings, StreamedResponses};
