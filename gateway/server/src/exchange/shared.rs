//! What several steps of a request use. Nothing here calls a step.

pub(crate) mod completion;
pub(crate) mod context;
pub(crate) mod contract;
pub(crate) mod echo;
pub(crate) mod identity;
pub(crate) mod labelling;
pub(crate) mod lookup;
pub(crate) mod permit;
pub(crate) mod protocol;
pub(crate) mod repeats;
pub(crate) mod reply;
pub(crate) mod settle;
pub(crate) mod stage;
pub(crate) mod stored_answer;
pub(crate) mod target;
pub(crate) mod telemetry;
pub(crate) mod watched;
