//! Counts executions. The upstream reports each piece of work here before it answers, so the count survives
//! its crash. The reply lets a scenario overload it, or hold it before or after the work.
//!
//! A program sends one line for each connection, `COMMAND ITEM`, and reads one line. `programs/common` has
//! the commands as functions for Python and Node.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use oncegate_test_support::Gate;
use oncegate_test_support::proxy::{FaultProxy, How};
use parking_lot::{Mutex, MutexGuard};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};

/// What happens to the next request for an item.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fault {
    /// The upstream refuses it, and does no work.
    Overloaded,
    /// The upstream stops before the work, and never does it.
    StopBefore,
    /// The upstream does the work, and waits before it answers.
    HoldAfter,
}

/// A fault that was asked for.
#[derive(Clone, Debug, Default)]
pub(crate) struct Planned {
    /// Opens when the request has met the fault.
    pub(crate) reached: Gate,
    /// Lets a held request go on.
    pub(crate) release: Gate,
}

#[derive(Default)]
struct Entries {
    executed: Vec<String>,
    /// The fault is taken when it happens.
    plans: BTreeMap<String, (Option<Fault>, Planned)>,
    /// The counts that a client program expects, in a scenario of its own.
    expected: BTreeMap<String, usize>,
    /// The network between the client and the gateway.
    network: Option<Arc<FaultProxy>>,
}

#[derive(Clone)]
pub(crate) struct Journal {
    address: SocketAddr,
    entries: Arc<Mutex<Entries>>,
}

impl Journal {
    /// Listens until the suite ends.
    pub(crate) async fn start() -> io::Result<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let journal = Self { address: listener.local_addr()?, entries: Arc::default() };
        let serving = journal.clone();
        tokio::spawn(async move {
            while let Ok((connection, _)) = listener.accept().await {
                tokio::spawn(serving.clone().serve(connection));
            }
        });
        Ok(journal)
    }

    pub(crate) fn address(&self) -> SocketAddr {
        self.address
    }

    /// Names the network that the command `cut` breaks.
    pub(crate) fn cuts(&self, network: Arc<FaultProxy>) {
        self.entries().network = Some(network);
    }

    pub(crate) fn plan(&self, item: &str, fault: Fault) -> Planned {
        let planned = Planned::default();
        self.entries().plans.insert(item.to_owned(), (Some(fault), planned.clone()));
        planned
    }

    pub(crate) fn count(&self, item: &str) -> usize {
        self.entries().executed.iter().filter(|done| *done == item).count()
    }

    /// Returns the executions so far, in order, and forgets them.
    pub(crate) fn take_executed(&self) -> Vec<String> {
        std::mem::take(&mut self.entries().executed)
    }

    pub(crate) fn take_expected(&self) -> BTreeMap<String, usize> {
        std::mem::take(&mut self.entries().expected)
    }

    fn entries(&self) -> MutexGuard<'_, Entries> {
        self.entries.lock()
    }

    async fn serve(self, connection: TcpStream) -> io::Result<()> {
        let mut connection = BufReader::new(connection);
        let mut line = String::new();
        connection.read_line(&mut line).await?;
        let (command, item) = line.trim_end().split_once(' ').unwrap_or((line.trim_end(), ""));
        let reply = self.reply(command, item).await.unwrap_or_else(|| "wrong".to_owned());
        connection.write_all(format!("{reply}\n").as_bytes()).await
    }

    async fn reply(&self, command: &str, item: &str) -> Option<String> {
        let planned = || self.entries().plans.get(item).map(|(_, planned)| planned.clone());
        match command {
            "work" => return Some(self.work(item).await.to_string()),
            "overload" => drop(self.plan(item, Fault::Overloaded)),
            "hold" => drop(self.plan(item, Fault::HoldAfter)),
            "reached" => planned()?.reached.passed().await,
            "release" => planned()?.release.open(),
            "cut" => self.entries().network.as_ref()?.end_all(How::Reset),
            "expect" => {
                let (count, item) = item.split_once(' ')?;
                self.entries().expected.insert(item.to_owned(), count.parse().ok()?);
            }
            "count" => (),
            _ => return None,
        }
        Some(self.count(item).to_string())
    }

    /// The number of this execution among those of its item, or 0 if the upstream must refuse it.
    async fn work(&self, item: &str) -> usize {
        let plan = {
            let mut entries = self.entries();
            let plan = entries.plans.get_mut(item);
            plan.and_then(|(fault, planned)| Some((fault.take()?, planned.clone())))
        };
        let number = match plan {
            Some((Fault::Overloaded | Fault::StopBefore, _)) => 0,
            Some((Fault::HoldAfter, _)) | None => {
                self.entries().executed.push(item.to_owned());
                self.count(item)
            }
        };
        if let Some((fault, planned)) = plan {
            planned.reached.open();
            if fault != Fault::Overloaded {
                planned.release.passed().await;
            }
        }
        number
    }
}
