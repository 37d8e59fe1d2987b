//! The exported items that take or return the released types of a policy. They convert them to the product's
//! own, which uses nothing from here.

pub(crate) mod app;
pub mod epoch;
pub mod explain;
pub(crate) mod generation;
pub mod refusals;
#[cfg(test)]
mod tests;
