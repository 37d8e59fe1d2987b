//! The first policy that `oncegate init` writes: recipes from `policies/recipes`, fitted to the
//! operator's answers.
//!
//! It is meant to stand in front of a whole application: a request without a key, without its caller
//! or outside the guarded paths passes. The text is validated like a file, and a warning is an error.

mod answers;
mod authenticator;
mod caller;
mod edit;
mod key_header;
mod neighbours;
mod operations;
mod receipts;
mod recipe;
mod routes;
pub(crate) mod setup;

pub use self::answers::{Api, Caller, Kind, SENDERS, Starter, parse_sender, parse_upstream};
pub use self::authenticator::{Issuer, UserCheck, Userinfo, is_jwt};
pub use self::key_header::parse_key_header;
pub use self::operations::Write;
pub use self::receipts::ReceiptHandler;
pub use self::recipe::{RECIPES, Recipe, example_lines};
pub use self::setup::{FirstPolicy, Setup, first_policy, has_policies, needs_caller};
