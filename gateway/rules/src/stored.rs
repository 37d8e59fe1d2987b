//! The formats in which the store and the admin API describe the policies that have served. A new policy is
//! compared with them, to check that retries still find their records. **These are stored formats,** which earlier
//! releases read too.
//!
//! Only this module turns a [`Rule`](crate::rule::Rule), which is one set of key settings, into text, and text into
//! a rule.

pub mod definitions;
mod epoch;
pub mod policy_history;
pub mod records_made;
mod rule_set;
mod rule_text;
#[cfg(test)]
mod tests;

pub(crate) use self::epoch::parse_callers;
pub use self::epoch::{Epoch, describe_scope};
pub use self::rule_set::{KnownRoutes, RuleSet, ScopeUse};
