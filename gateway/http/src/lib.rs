//! HTTP on both sides of the gateway: the [`listener`] for clients, and the [`upstream`] client. It
//! knows no keys and no records, and only its own settings of a policy.

mod deprecated;
pub mod errors;
mod flow_control;
mod forwarded;
pub mod headers;
pub mod hops;
mod interim;
#[doc(hidden)]
pub mod internal;
pub mod listener;
mod peer;
mod released;
mod responder;
pub mod upstream;

pub use self::interim::Interim;
pub use self::peer::Peer;
