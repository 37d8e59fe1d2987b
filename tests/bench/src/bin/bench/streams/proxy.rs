//! The gateway or nginx, between the driver's clients and its service.

use std::path::Path;

use anyhow::{Context, Result, bail, ensure};

use super::client::{Client, PATH};
use super::service::{Service, Stream};
use crate::gateway::{self, Setup};
use crate::nginx;
use crate::process::Process;

pub(super) struct Proxy {
    pub(super) process: Process,
    pub(super) service: Service,
    /// The `Idempotency-Status` of a new stream. It shows that the gateway's route is guarded.
    outcome: Option<&'static str>,
    /// The number of the next stream.
    next: usize,
}

impl Proxy {
    /// The route waits, so the gateway keeps each stream ready for a retry that joins it.
    pub(super) fn gateway(
        name: &str,
        store: &str,
        environment: &[(&str, &str)],
        scratch: &Path,
    ) -> Result<Self> {
        let service = Service::start()?;
        let setup = Setup {
            name,
            store,
            more: &gateway::guarded("complete", PATH, "client-key"),
            upstream_fields: "max_requests = 4096\n",
            environment,
            ..Setup::default()
        };
        let process = gateway::start(&setup, service.address()?, scratch)?;
        Ok(Self { process, service, outcome: Some("fresh"), next: 0 })
    }

    pub(super) fn nginx(scratch: &Path) -> Result<Self> {
        let service = Service::start()?;
        let process = nginx::unbuffered_proxy(service.address()?, scratch)?;
        Ok(Self { process, service, outcome: None, next: 0 })
    }

    pub(super) fn connect(&self) -> Result<Client> {
        Client::connect(self.process.address)
    }

    /// Requests a new stream, and returns when its first event has arrived.
    pub(super) fn open(&mut self, client: &mut Client) -> Result<Stream> {
        let number = self.next;
        self.next += 1;
        client.request(number)?;
        let Some(mut stream) = self.service.begin(number, client.socket())? else {
            bail!("stream {number} was refused: {:?} {}", client.head()?, client.text()?);
        };
        stream.send(1)?;
        let head = client.head()?;
        ensure!(
            head.status() == Some("200") && head.header("idempotency-status") == self.outcome,
            "stream {number} has an unexpected head: {head:?}"
        );
        client.expect(&stream.last_sent)?;
        Ok(stream)
    }

    /// Opens a stream for each client, sends `events` on each, and then ends all at once.
    ///
    /// A stream gets its next write only when its client has read the previous one. So the proxy
    /// cannot merge two writes, and nothing waits in the kernel's buffers.
    pub(super) fn run_together(
        &mut self,
        clients: &mut [Client],
        events: usize,
        events_per_write: usize,
    ) -> Result<()> {
        let opened = clients.iter_mut().map(|client| self.open(client));
        let mut streams = opened.collect::<Result<Vec<_>>>()?;
        for sent in (1..events).step_by(events_per_write) {
            for stream in &mut streams {
                stream.send(events_per_write.min(events - sent))?;
            }
            for (client, stream) in clients.iter_mut().zip(&streams) {
                client.expect(&stream.last_sent)?;
            }
        }
        streams.into_iter().try_for_each(|stream| self.service.end(stream))?;
        clients.iter_mut().try_for_each(Client::expect_end).context("at the end of the streams")
    }
}
