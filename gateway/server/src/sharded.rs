//! A value that every request writes to, once for each thread that serves.
//!
//! A processor that writes to memory first takes it from the caches of all others. That takes longer than
//! the write, and longer the more processors there are.

use std::iter::repeat_with;

use crate::cores;

/// More threads share them. Each route in use has a sharded histogram, so this bounds its memory.
const SHARDS_MAX: usize = 16;

/// See the module.
#[derive(Debug)]
pub(crate) struct Sharded<T>(Box<[Shard<T>]>);

/// No two of them share a cache line.
#[derive(Debug)]
#[repr(align(64))]
struct Shard<T>(T);

impl<T> Sharded<T> {
    pub(crate) fn new(make: impl FnMut() -> T) -> Self {
        Self(repeat_with(make).map(Shard).take(cores::count().min(SHARDS_MAX)).collect())
    }

    /// The shard of this thread. Other threads may use it, too.
    pub(crate) fn here(&self) -> &T {
        &self.0[cores::current() % self.0.len()].0
    }

    pub(crate) fn all(&self) -> impl Iterator<Item = &T> {
        self.0.iter().map(|shard| &shard.0)
    }
}

impl<T: Default> Default for Sharded<T> {
    fn default() -> Self {
        Self::new(T::default)
    }
}
