//! The methods of `Starter` that earlier releases exported, kept for the users of this crate. A `Starter`
//! describes the first policy that `oncegate init` writes.

use crate::init::setup::{Setup, first_policy, join};
pub use crate::init::{Api, Caller, Kind, SENDERS, Starter, Write, parse_sender, parse_upstream};

impl Starter {
    /// Whether the policy stores cookies, and so holds the key that seals them.
    pub fn has_secret(&self) -> bool {
        join(self, &Setup::default()).is_ok_and(|joined| joined.stores_cookies)
    }

    /// The policy in TOML. `sealing_key` is 32 random bytes in base64.
    ///
    /// The text must be valid for the released [`load`](crate::load()). So where a recipe compares bodies with
    /// the mode `media-type`, this policy uses `multipart`.
    pub fn policy(&self, sealing_key: &str) -> Result<String, String> {
        let setup = Setup { is_for_released_load: true, ..Setup::default() };
        Ok(first_policy(self, &setup, sealing_key)?.text)
    }
}
