//! Finds the Redis primary: at a fixed address, or through Redis Sentinel.
//!
//! Sentinels number their configurations with an *epoch* (`config-epoch`), which rises at each failover.

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use parking_lot::Mutex;
use redis::{Cmd, Value};

use super::connect::query_once;
use super::target::{Address, ServerOptions, Topology};

/// How often a connected server is checked again.
pub(super) const RECHECK_EVERY: Duration = Duration::from_secs(10);
/// The same interval with sentinels. It is short because a partitioned primary does not know that
/// it was replaced.
const SENTINEL_RECHECK_EVERY: Duration = Duration::from_secs(1);

/// How long an older epoch is rejected. Sentinels learn of a failover within seconds.
const FORGET_AFTER: Duration = Duration::from_secs(60);

/// Finds the address of the primary.
#[derive(Clone, Debug)]
pub(super) enum PrimaryLocator {
    Fixed(Address),
    Sentinels {
        sentinels: Vec<Address>,
        primary: String,
        description: String,
        /// The highest epoch seen. A sentinel with an older one names a replaced primary, which
        /// must not be used again.
        latest: Arc<Mutex<EpochTracker>>,
    },
}

impl PrimaryLocator {
    /// `None` for a cluster, which has several primaries.
    pub(super) fn new(topology: &Topology) -> Option<Self> {
        match topology {
            Topology::Standalone(address) => Some(Self::Fixed(address.clone())),
            Topology::Sentinel(sentinels, primary) => Some(Self::Sentinels {
                sentinels: sentinels.clone(),
                primary: primary.clone(),
                description: topology.to_string(),
                latest: Arc::default(),
            }),
            Topology::Cluster(_) => None,
        }
    }

    pub(super) fn recheck_every(&self) -> Duration {
        match self {
            Self::Fixed(_) => RECHECK_EVERY,
            Self::Sentinels { .. } => SENTINEL_RECHECK_EVERY,
        }
    }

    /// The primary's current address. The error is a message for the operator.
    pub(super) async fn find(&self, server: &ServerOptions) -> Result<Address, String> {
        match self {
            Self::Fixed(address) => Ok(address.clone()),
            Self::Sentinels { sentinels, primary, latest, .. } => {
                let info = query_sentinels(sentinels, primary, server).await?;
                let mut latest = latest.lock();
                if let Err(known) = latest.observe(info.epoch, Instant::now()) {
                    return Err(format!(
                        "the sentinels that respond still name {} as the primary {primary:?} \
                         (decision {}), and decision {known} has replaced it",
                        info.address, info.epoch
                    ));
                }
                if info.is_replaced {
                    return Err(format!(
                        "the sentinels are replacing {}, the primary {primary:?}, and do not name \
                         the next one yet",
                        info.address
                    ));
                }
                Ok(info.address)
            }
        }
    }
}

/// Tracks the highest `config-epoch` that a sentinel has reported.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct EpochTracker {
    epoch: u64,
    /// Since when sentinels have reported only older epochs.
    behind_since: Option<Instant>,
}

impl EpochTracker {
    /// Rejects an older epoch, and returns the highest one. After [`FORGET_AFTER`] it is accepted,
    /// because sentinels that were set up again count from zero.
    fn observe(&mut self, epoch: u64, now: Instant) -> Result<(), u64> {
        if epoch < self.epoch {
            let since = *self.behind_since.get_or_insert(now);
            if now.duration_since(since) < FORGET_AFTER {
                return Err(self.epoch);
            }
        }
        *self = Self { epoch, behind_since: None };
        Ok(())
    }
}

impl std::fmt::Display for PrimaryLocator {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Fixed(address) => write!(f, "Redis at {address}"),
            Self::Sentinels { description, .. } => f.write_str(description),
        }
    }
}

/// Queries all sentinels, because a partitioned one may name a replaced primary. Returns the reply
/// with the highest epoch as soon as a majority has replied.
async fn query_sentinels(
    sentinels: &[Address],
    primary: &str,
    server: &ServerOptions,
) -> Result<PrimaryInfo, String> {
    let mut command = redis::cmd("SENTINEL");
    command.arg("MASTER").arg(primary);
    let mut replies: FuturesUnordered<_> =
        sentinels.iter().map(|sentinel| query_sentinel(sentinel, server, &command)).collect();
    let mut problems = Vec::new();
    let mut infos: Vec<PrimaryInfo> = Vec::new();
    while let Some(reply) = replies.next().await {
        match reply {
            Ok(reply) => infos.push(reply),
            Err(problem) => problems.push(problem),
        }
        if infos.len() > sentinels.len() / 2 {
            break;
        }
    }
    match infos.into_iter().max_by_key(|info| (info.epoch, !info.is_replaced)) {
        Some(latest) => Ok(latest),
        None => Err(format!("no sentinel names the primary {primary:?}: {}", problems.join("; "))),
    }
}

/// A primary and its `config-epoch`, as one sentinel reports them.
struct PrimaryInfo {
    address: Address,
    epoch: u64,
    /// A failover has promoted another server. The sentinel that leads it shows the old address
    /// with the new epoch until all replicas are reconfigured.
    is_replaced: bool,
}

/// The states of a failover (Redis 7.0, `sentinel.c`) in which a replica has become the primary.
const PROMOTED: [&str; 2] = ["reconf_slaves", "update_config"];

async fn query_sentinel(
    sentinel: &Address,
    server: &ServerOptions,
    command: &Cmd,
) -> Result<PrimaryInfo, String> {
    let reply = query_once(server, sentinel, &server.sentinel_login, command).await?;
    parse_primary(reply).ok_or_else(|| format!("{sentinel} gave a response that no sentinel gives"))
}

/// Parses the reply to `SENTINEL MASTER`: alternating names and values.
fn parse_primary(reply: Value) -> Option<PrimaryInfo> {
    let fields: Vec<String> = redis::from_redis_value(reply).ok()?;
    let value = |name: &str| {
        let (pairs, _) = fields.as_chunks();
        pairs.iter().find(|[key, _]| key == name).map(|[_, value]| value.clone())
    };
    let address = Address { host: value("ip")?, port: value("port")?.parse().ok()? };
    let is_replaced = value("failover-state").is_some_and(|at| PROMOTED.contains(&at.as_str()));
    Some(PrimaryInfo { address, epoch: value("config-epoch")?.parse().ok()?, is_replaced })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_older_epoch_is_accepted_only_after_a_long_time_without_a_newer_one() {
        let mut latest = EpochTracker::default();
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        assert_eq!(latest.observe(3, at(0)), Ok(()));
        assert_eq!(latest.observe(2, at(1)), Err(3));
        assert_eq!(latest.observe(3, at(50)), Ok(()));
        assert_eq!(latest.observe(2, at(61)), Err(3), "heard of again in between");
        assert_eq!(latest.observe(0, at(120)), Err(3));
        assert_eq!(latest.observe(0, at(121)), Ok(()), "set up anew");
        assert_eq!(latest.observe(1, at(122)), Ok(()));
    }

    #[test]
    fn a_sentinel_that_replaces_the_primary_does_not_name_it() {
        let reply = |state: &str| {
            let mut fields = vec!["ip", "::1", "port", "7000", "config-epoch", "3"];
            fields.extend(["failover-state", state]);
            Value::Array(fields.iter().map(|field| Value::BulkString((*field).into())).collect())
        };
        for (state, is_replaced) in [
            ("wait_start", false),
            ("select_slave", false),
            ("send_slaveof_noone", false),
            ("wait_promotion", false),
            ("reconf_slaves", true),
            ("update_config", true),
        ] {
            let info = parse_primary(reply(state)).expect("an answer");
            assert_eq!(info.is_replaced, is_replaced, "{state}");
        }
    }

    #[test]
    fn an_invalid_sentinel_reply_names_no_primary() {
        let text = |text: &str| Value::BulkString(text.into());
        let reply =
            |fields: &[&str]| Value::Array(fields.iter().map(|field| text(field)).collect());
        let info = parse_primary(reply(&["ip", "::1", "port", "7000", "config-epoch", "3"]));
        assert!(info.is_some_and(|info| info.epoch == 3 && info.address.port == 7000));
        for wrong in [
            Value::Nil,
            reply(&[]),
            reply(&["ip", "::1", "port", "x", "config-epoch", "3"]),
            reply(&["ip", "::1", "port", "7000"]),
        ] {
            assert!(parse_primary(wrong).is_none());
        }
    }
}
