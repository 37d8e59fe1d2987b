//! Heartbeats, which gateways write to a store to detect that it has lost data.
//!
//! Each write of a heartbeat number returns the previous one. If that is not the number which the gateway wrote last,
//! the store has lost writes. A *shard* is a part of a store that can lose data on its own, such as a Redis primary.

use std::time::Duration;

/// How long a heartbeat is kept.
pub const HEARTBEAT_TTL: Duration = Duration::from_secs(60 * 60);

/// A gateway's previous heartbeat in one shard of a store. See [`crate::Store::heartbeat`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Heartbeat {
    /// The number that the gateway wrote last.
    Number(u64),
    /// The shard has no heartbeat of this gateway.
    Nothing,
    /// The number that the shard had, if any. The replicas that writes wait for have not confirmed the new one. So a
    /// failover may lose the new number without losing a record.
    Unconfirmed(Option<u64>),
    /// The shard is unavailable.
    Away,
}
