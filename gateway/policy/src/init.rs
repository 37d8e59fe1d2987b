//! Generates the first policy for `oncegate init`.
//!
//! A *recipe* is a ready-made policy for one kind of API, from `policies/recipes`. `init` fits the chosen recipes
//! to the operator's answers, and joins them. Start reading at `first_policy`.
//!
//! The policy is meant to stand in front of a whole application. So a request is forwarded unprotected if it has no
//! key, does not identify its caller, or is outside the guarded paths. The generated text is validated like a file,
//! and a warning counts as an error.

mod answers;
mod authenticator;
mod caller;
mod edit;
mod first_policy;
mod key_header;
mod neighbours;
mod operations;
mod receipts;
mod recipe;
mod routes;
mod setup;

pub use self::answers::{Api, Caller, SENDERS, parse_sender, parse_upstream};
pub use self::authenticator::{Issuer, UserCheck, Userinfo, is_jwt};
pub use self::first_policy::{FirstPolicy, NewSecrets, first_policy, has_policies, needs_caller};
pub use self::key_header::parse_key_header;
pub use self::operations::Write;
pub use self::receipts::ReceiptHandler;
pub use self::recipe::{RECIPES, Recipe, example_lines};
pub use self::setup::Setup;
