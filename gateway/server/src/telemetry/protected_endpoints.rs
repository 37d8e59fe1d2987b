//! Remembers the endpoints that have had protected writes, in a Bloom filter of a fixed size. An *endpoint* is
//! an operation, a method, and a path without its ids. Only warnings use this.
//!
//! A search or a sign-in never has a key, and that is fine. An order that had a key yesterday and has none
//! today is a problem. This filter tells the two apart. The store keeps a copy, so a restart does not forget
//! it.
//!
//! Paths with names in them could fill the filter, and then every endpoint would seem to have been protected.
//! So it stops learning endpoints when an eighth of its bits are set.

use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU32, Ordering};

use oncegate_core::Operation;
use xxhash_rust::xxh3::xxh3_64_with_seed as hash;

use super::metrics::Miss;

/// The size of the filter. Stored filters depend on it, and on the hashes below.
const BYTES: usize = 4096;
/// Enough for about 700 endpoints. One in 500 others is then mistaken for a known one.
const BITS_SET_MAX: u32 = 4096;

/// A digest of an operation, a method, and a path without its ids.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Endpoint(u64);

impl Endpoint {
    /// A segment with a digit counts as an id.
    pub(crate) fn of(operation: &Operation, method: &str, path: &str) -> Self {
        let names = path.split('/').filter(|name| !name.bytes().any(|byte| byte.is_ascii_digit()));
        let start = hash(method.as_bytes(), Self::any_of(operation).0);
        Self(names.fold(start, |sum, name| hash(name.as_bytes(), sum)))
    }

    /// Stands for all endpoints of an operation.
    fn any_of(operation: &Operation) -> Self {
        Self(hash(operation.as_str().as_bytes(), 0))
    }

    /// Stands for this endpoint if all its writes can be expected to have a key.
    fn with_keys(self) -> Self {
        Self(hash(b"keys", self.0))
    }

    /// Stands for this endpoint while the plugins have the configurations with this digest.
    fn under(self, configs: u64) -> Self {
        Self(self.0 ^ configs)
    }

    /// The byte and the mask of each of its bits.
    fn bits(self) -> [(usize, u8); 3] {
        [0, 16, 32].map(|shift| {
            let bit = (self.0 >> shift) as usize % (8 * BYTES);
            (bit / 8, 1 << (bit % 8))
        })
    }
}

pub(crate) struct ProtectedEndpoints {
    bytes: Box<[AtomicU8]>,
    bits_set: AtomicU32,
    /// Whether the store may lack one of the bits.
    pub(crate) is_unsaved: AtomicBool,
}

impl Default for ProtectedEndpoints {
    fn default() -> Self {
        let bytes = (0..BYTES).map(|_| AtomicU8::new(0)).collect();
        Self { bytes, bits_set: 0.into(), is_unsaved: false.into() }
    }
}

impl ProtectedEndpoints {
    /// Remembers a protected write. `shows_keys` says that all writes to its endpoint can be expected to have a key.
    pub(crate) fn learn(
        &self,
        operation: &Operation,
        endpoint: Endpoint,
        shows_keys: bool,
        configs: u64,
    ) {
        let any = Endpoint::any_of(operation);
        self.add(any);
        if !shows_keys {
            self.add(any.under(configs));
        }
        if self.bits_set.load(Ordering::Relaxed) < BITS_SET_MAX {
            self.add(endpoint);
            if shows_keys {
                self.add(endpoint.with_keys());
            }
        }
    }

    /// Whether a missed write counts: its route has protected such writes before, or has never protected any.
    pub(crate) fn expects(&self, operation: &Operation, endpoint: Endpoint, why: Miss) -> bool {
        let lacks_key = matches!(why, Miss::NoKey | Miss::NoForm | Miss::UnlistedCall);
        self.contains(if lacks_key { endpoint.with_keys() } else { endpoint })
            || !self.contains(Endpoint::any_of(operation))
    }

    /// For a route whose requests name a method or tool in the body: whether it has protected such a call since
    /// the plugins got the configurations with the digest `configs`. If not, its unlisted calls count as
    /// missed, because the change may have removed them from the list.
    pub(crate) fn has_protected_a_call(&self, operation: &Operation, configs: u64) -> bool {
        self.contains(Endpoint::any_of(operation).under(configs))
    }

    fn contains(&self, endpoint: Endpoint) -> bool {
        endpoint.bits().iter().all(|(at, mask)| self.bytes[*at].load(Ordering::Relaxed) & mask != 0)
    }

    /// For a known endpoint, this only reads.
    fn add(&self, endpoint: Endpoint) {
        if !self.contains(endpoint) {
            for (at, mask) in endpoint.bits() {
                self.set(at, mask);
            }
            self.is_unsaved.store(true, Ordering::Release);
        }
    }

    /// Adds the endpoints of a stored filter, and returns all. A value of another size is ignored.
    pub(crate) fn merge(&self, stored: Option<&[u8]>) -> Vec<u8> {
        let stored = stored.filter(|stored| stored.len() == BYTES).unwrap_or(&[0; BYTES]);
        stored.iter().enumerate().map(|(at, mask)| self.set(at, *mask)).collect()
    }

    /// Returns the new value of the byte.
    fn set(&self, at: usize, mask: u8) -> u8 {
        let before = self.bytes[at].fetch_or(mask, Ordering::Relaxed);
        self.bits_set.fetch_add((mask & !before).count_ones(), Ordering::Relaxed);
        before | mask
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_endpoint_is_found_with_any_id_in_a_stored_copy_and_not_in_a_flooded_filter() {
        let operation = Operation::parse("write").expect("a name");
        let endpoint = |method, path| Endpoint::of(&operation, method, path);
        let first = ProtectedEndpoints::default();
        let second = ProtectedEndpoints::default();
        first.add(endpoint("POST", "/orders/17/refunds"));
        second.merge(Some(&[0xff; 3]));
        second.merge(Some(&first.merge(None)));
        assert!(second.contains(endpoint("POST", "/orders/ord_9x/refunds")));
        assert!(!second.contains(endpoint("PUT", "/orders/17/refunds")));
        assert!(!second.contains(endpoint("POST", "/orders/search")));

        (0..100_000).for_each(|name| first.learn(&operation, Endpoint(name).with_keys(), true, 0));
        assert!(!first.expects(&operation, endpoint("POST", "/orders/search"), Miss::NoKey));
    }
}
