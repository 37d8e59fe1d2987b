//! Compares a key setting of two policies by digests, where different values can be equivalent.
//!
//! For example, a new build of a plugin has another digest. But with `same_keys_as`, the policy declares that it
//! makes the same keys as the old build. So a setting has the digest of its value, and those of the values that it
//! accepts.

use oncegate_core::hex;
use sha2::{Digest, Sha256};

/// The digests of one setting.
#[derive(Clone, Debug, Default)]
pub(crate) struct Digests {
    /// The digest of its value.
    pub(crate) value: String,
    /// The digest of its value without the plugin settings that affect no key, such as a retention. `None` if it
    /// has no such settings. This cannot replace `value`, which earlier releases compare.
    pub(crate) of_keys: Option<String>,
    /// The digests of equivalent earlier values.
    pub(crate) same_as: Vec<String>,
}

impl Digests {
    pub(crate) fn of(value: &str) -> Self {
        Self { value: digest(value), ..Self::default() }
    }

    pub(super) fn add_equivalent(&mut self, value: &str) {
        let equivalent = digest(value);
        if equivalent != self.value && !self.same_as.contains(&equivalent) {
            self.same_as.push(equivalent);
        }
    }

    /// The digests that stand for its present value.
    pub(super) fn present(&self) -> impl Iterator<Item = &String> {
        [&self.value].into_iter().chain(&self.of_keys)
    }

    /// Whether one of the two accepts the present value of the other. This is not transitive: a common earlier
    /// value does not make two settings equivalent.
    pub(super) fn is_equivalent_to(&self, other: &Self) -> bool {
        self.accepts(other) || other.accepts(self)
    }

    fn accepts(&self, other: &Self) -> bool {
        let mut accepted = self.present().chain(&self.same_as);
        accepted.any(|own| other.present().any(|others| own == others))
    }
}

pub(crate) fn digest(text: &str) -> String {
    hex(&Sha256::digest(text.as_bytes()))
}
