//! Keeps the public API of earlier releases of this crate working.
//!
//! These items take or return the *released* types of a policy, which the crate `oncegate-policy` still
//! exports. They convert them to the internal types and call the real implementation. The gateway itself uses
//! nothing from here.

pub(crate) mod app;
pub mod epoch;
pub mod explain;
pub(crate) mod generation;
pub mod refusals;
#[cfg(test)]
mod tests;
