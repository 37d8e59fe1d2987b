//! The way from a record's name to the server that has it.
//!
//! In a cluster that is where nodes say. What is on its way from one to another, or what two
//! nodes say of each other, is asked for again after a short pause: nothing was run, and such an
//! answer is no time-out to the breaker and no damage to the connection.

use std::sync::Arc;
use std::time::{Duration, Instant};

use redis::{Cmd, Script, Value};

use super::cluster::Cluster;
use super::finder::Finder;
use super::link::{Deadline, Link, Up};
use super::reply::{Failed, Redirect};
use super::scripts::Scripts;
use super::slots::slot_of;
use super::target::{Address, Target, Whereabouts};
use crate::{Error, ErrorKind, Health};

/// How often one call is sent on without a pause. Nodes that send it back and forth are out of
/// step: after a move each may name the other, until both have heard of it.
const REDIRECTS_AT_ONCE: usize = 5;
/// Between two attempts at keys that no node has now: at first, and at most.
const TRY_AGAIN_AFTER: (Duration, Duration) = (Duration::from_millis(2), Duration::from_millis(50));

/// All connections of one store.
#[derive(Debug)]
pub(super) enum Links {
    /// A primary, wherever it is at the moment.
    One(Arc<Link>),
    /// Several primaries, each with a part of the keys.
    Many(Cluster),
}

/// A connection that a call uses.
pub(super) struct Lane {
    link: Arc<Link>,
    up: Up,
    /// The node is taking the slot over, and has to be told that we know.
    asking: bool,
}

impl Links {
    /// Starts connecting, and does not wait for it.
    pub(super) fn start(target: &Target, scripts: &'static Scripts) -> Self {
        let (whereabouts, server) = (&target.whereabouts, target.server.clone());
        match (Finder::new(whereabouts), whereabouts) {
            (None, Whereabouts::Cluster(seeds)) => {
                let name = whereabouts.to_string();
                Self::Many(Cluster::start(seeds.clone(), name, server, scripts))
            }
            (Some(finder), _) => Self::One(Arc::new(Link::start(finder, server, scripts))),
            (None, Whereabouts::Standalone(_) | Whereabouts::Sentinel(..)) => {
                unreachable!("only a cluster has no one primary")
            }
        }
    }

    /// Runs a script on the record of that name, wherever that is.
    pub(super) async fn run(
        &self,
        name: &str,
        script: &Script,
        command: &Cmd,
    ) -> Result<(Value, Lane), Error> {
        let mut lane = self.lane(name)?;
        let by = lane.link.deadline(lane.up.since);
        match lane.link.send(&mut lane.up, command, by).await {
            Ok(reply) => Ok((reply, lane)),
            Err(failed) => {
                Box::pin(self.recover(Call { name, script, command, by }, lane, failed)).await
            }
        }
    }

    /// Goes on after the first attempt, if Redis has run nothing and said why.
    async fn recover(
        &self,
        call: Call<'_>,
        mut lane: Lane,
        failed: Failed,
    ) -> Result<(Value, Lane), Error> {
        match (lane.run_after(failed, &call).await, self) {
            (Ok(reply), _) => Ok((reply, lane)),
            (Err(failed), Self::One(_)) => Err(failed.error),
            (Err(failed), Self::Many(cluster)) => call.run_elsewhere(cluster, lane, failed).await,
        }
    }

    fn lane(&self, name: &str) -> Result<Lane, Error> {
        let link = match self {
            Self::One(link) => link.clone(),
            Self::Many(cluster) => cluster.link(slot_of(name))?,
        };
        match Lane::on(link, false) {
            Ok(lane) => Ok(lane),
            Err(error) => {
                if let Self::Many(cluster) = self {
                    cluster.suspect();
                }
                Err(error)
            }
        }
    }

    /// A connection to every primary, for listings.
    pub(super) fn everywhere(&self) -> Result<Vec<Lane>, Error> {
        let links = match self {
            Self::One(link) => vec![link.clone()],
            Self::Many(cluster) => cluster.primaries()?,
        };
        links.into_iter().map(|link| Lane::on(link, false)).collect()
    }

    pub(super) async fn ready(&self, within: Duration) -> Health {
        match self {
            Self::One(link) => link.ready(within).await,
            Self::Many(cluster) => cluster.ready(within).await,
        }
    }

    pub(super) fn health(&self) -> Health {
        match self {
            Self::One(link) => link.health(),
            Self::Many(cluster) => cluster.health(),
        }
    }

    pub(super) fn close(&self) {
        match self {
            Self::One(link) => link.close(),
            Self::Many(cluster) => cluster.close(),
        }
    }
}

/// A call whose first attempt has failed.
struct Call<'a> {
    name: &'a str,
    script: &'a Script,
    command: &'a Cmd,
    by: Deadline,
}

impl Call<'_> {
    /// Goes on from node to node until one runs it, or its time is over.
    async fn run_elsewhere(
        self,
        cluster: &Cluster,
        mut lane: Lane,
        mut failed: Failed,
    ) -> Result<(Value, Lane), Error> {
        let by = self.by;
        let (mut redirects, mut pause) = (0, TRY_AGAIN_AFTER.0);
        loop {
            let Some(redirect) = failed.redirect else {
                if matches!(failed.error.kind(), ErrorKind::Unavailable | ErrorKind::TimedOut) {
                    cluster.suspect();
                }
                return Err(failed.error);
            };
            let waits = redirect == Redirect::TryAgain || redirects >= REDIRECTS_AT_ONCE;
            if waits {
                // A slot moves in many small steps, and nodes hear of each other's within a
                // second, so this is worth half of the call's time; the other half is for the
                // last attempt, so that it is not cut off with an open end.
                if by.left() <= by.timeout() / 2 + pause {
                    return Err(Error::unavailable(unsettled(&redirect)));
                }
                tokio::time::sleep(pause).await;
                pause = (pause * 2).min(TRY_AGAIN_AFTER.1);
            }
            let next = match redirect {
                Redirect::Moved(to) => Some(Next::Moved(to)),
                Redirect::Ask(to) => Some(Next::Ask(to)),
                Redirect::TryAgain => None,
            };
            lane = match next {
                Some(next) => {
                    redirects += 1;
                    follow(cluster, next, self.name, &lane, by).await?
                }
                None => Lane::on(lane.link, lane.asking)?,
            };
            failed = match lane.run(&self).await {
                Ok(reply) => return Ok((reply, lane)),
                Err(failed) => failed,
            };
        }
    }
}

/// Where a node has sent a call.
enum Next {
    /// It has the slot now.
    Moved(Address),
    /// It is taking the slot over, and has this key already.
    Ask(Address),
}

/// Why a call was not sent on any longer.
fn unsettled(last: &Redirect) -> &'static str {
    match last {
        Redirect::TryAgain => {
            "the key's slot is being moved, and no node of the cluster has it whole"
        }
        Redirect::Moved(_) | Redirect::Ask(_) => {
            "the nodes of the Redis Cluster do not agree on who has the key's slot"
        }
    }
}

/// Goes where a node has sent the call. Nothing was run there.
async fn follow(
    cluster: &Cluster,
    next: Next,
    name: &str,
    lane: &Lane,
    by: Deadline,
) -> Result<Lane, Error> {
    let (to, asking) = match next {
        Next::Moved(to) => {
            let to = lane.beside(to);
            cluster.note_moved(slot_of(name), &to);
            (to, false)
        }
        Next::Ask(to) => (lane.beside(to), true),
    };
    let link = cluster.link_to(&to)?;
    link.tried(by.left()).await;
    Lane::on(link, asking)
}

impl Lane {
    fn on(link: Arc<Link>, asking: bool) -> Result<Self, Error> {
        let up = link.up()?;
        Ok(Self { link, up, asking })
    }

    /// An address without a host is on the one that named it.
    fn beside(&self, address: Address) -> Address {
        match address.host.is_empty() {
            true => Address { host: self.up.address().host.clone(), ..address },
            false => address,
        }
    }

    async fn run(&mut self, call: &Call<'_>) -> Result<Value, Failed> {
        match self.send_by(call.command, call.by).await {
            Err(failed) => self.run_after(failed, call).await,
            done => done,
        }
    }

    /// Loads the script and sends the call again, if Redis had forgotten the script.
    async fn run_after(&mut self, failed: Failed, call: &Call<'_>) -> Result<Value, Failed> {
        if !failed.is_no_script() {
            return Err(failed);
        }
        self.link.load(&mut self.up, call.script, call.by).await?;
        self.send_by(call.command, call.by).await
    }

    async fn send_by(&mut self, command: &Cmd, by: Deadline) -> Result<Value, Failed> {
        match self.asking {
            true => Box::pin(self.link.send_asking(&mut self.up, command, by)).await,
            false => self.link.send(&mut self.up, command, by).await,
        }
    }

    /// Sends a command that is about no record.
    pub(super) async fn send(&mut self, command: &Cmd) -> Result<Value, Error> {
        let by = self.link.deadline(Instant::now());
        self.send_by(command, by).await.map_err(Failed::into_error)
    }

    /// See [`Link::replicated`].
    pub(super) async fn replicated(&mut self) -> Result<(), Error> {
        self.link.replicated(&mut self.up).await
    }

    /// An answer that makes no sense may be another call's, so its connection goes.
    pub(super) fn give_up(&self, why: &Error) {
        self.link.drop_connection(self.up.number(), why);
    }
}
