//! The fixture of the stream tests: a store, a [`LiveUpstream`], and gateways with many routes.

use std::sync::atomic::{AtomicUsize, Ordering};

use super::{Call, LiveUpstream, Reader, Version};
use crate::gateway::{Gateway, Launch};
use crate::http1::Request;
use crate::policy::{Policy, Route};
use crate::response::Response;
use crate::store::{Store, StoreKind};
use crate::wait::until;
use crate::world::BODY;

/// Gateways, their upstream and their store. Dropped in this order.
pub struct LiveWorld {
    /// The first one executes. Retries go to the last one, unless a test names another.
    pub gateways: Vec<Gateway>,
    /// What they protect.
    pub upstream: LiveUpstream,
    /// Where they keep their records.
    pub store: Store,
    keys: AtomicUsize,
}

impl LiveWorld {
    /// A guarded route at `/NAME`, whose upstream speaks HTTP/1.1.
    pub fn route(name: &str) -> Route {
        Route::guarded(name, &format!("/{name}"))
    }

    /// The same, with an upstream that speaks HTTP/2.
    pub fn http2_route(name: &str) -> Route {
        Self::route(name).set("upstream", "\"http2\"")
    }

    /// A store and an upstream, without a gateway yet.
    pub async fn empty(kind: StoreKind) -> Self {
        let (upstream, store) = (LiveUpstream::start().await, Store::start(kind));
        Self { gateways: Vec::new(), upstream, store, keys: AtomicUsize::new(0) }
    }

    /// One gateway with these routes.
    pub async fn start(kind: StoreKind, routes: &[Route]) -> Self {
        let mut world = Self::empty(kind).await;
        world.add_gateway(&world.policy(routes)).await;
        world
    }

    /// As [`LiveWorld::start`], with a second gateway on Redis. On the other stores, a retry joins a stream
    /// only at the gateway that executes it.
    pub async fn with_peer(kind: StoreKind, routes: &[Route]) -> Self {
        let mut world = Self::start(kind, routes).await;
        if kind == StoreKind::Redis {
            world.add_gateway(&world.policy(routes)).await;
        }
        world
    }

    /// A policy with these routes, the upstreams that they name, and the plugin `client-key`.
    pub fn policy(&self, routes: &[Route]) -> Policy {
        let url = self.upstream.url();
        let policy = Policy::new()
            .upstream("payments", &[&url])
            .section(&format!("[upstream.http2]\nendpoints = [{url:?}]\nprotocol = \"http2\"\n"))
            .plugin("client-key", "builtin:header-key", "{ required = false }");
        routes.iter().cloned().fold(policy, Policy::route)
    }

    /// Starts one more gateway.
    pub async fn add_gateway(&mut self, policy: &Policy) {
        self.gateways.push(Launch::new(&self.store, policy).start().await);
    }

    /// A key that no request has had.
    pub fn new_key(&self) -> String {
        format!("key-{:08}", self.keys.fetch_add(1, Ordering::Relaxed))
    }

    /// A JSON request to the route of this name, under a new key.
    pub fn request(&self, route: &str) -> Request {
        Request::post(&format!("/{route}")).key(self.new_key()).header("TE", "trailers").json(BODY)
    }

    /// Sends a request to the first gateway, and asserts that it is executed.
    pub async fn execute(&self, version: Version, request: &Request) -> (Reader, Call) {
        let mut reader = Reader::open(version, self.gateways[0].address(), request).await;
        let mut call = tokio::select! {
            call = self.upstream.next_call() => call,
            _ = reader.head() => {
                let response = reader.finish().await;
                panic!("{} was not executed: {}\n{response:?}", request.target(), response.text())
            }
        };
        call.receive(usize::MAX).await;
        (reader, call)
    }

    /// Sends a request to this gateway, waits for the head, and asserts that nothing is executed.
    pub async fn join(&self, version: Version, gateway: &Gateway, request: &Request) -> Reader {
        let mut reader = Reader::open(version, gateway.address(), request).await;
        tokio::select! {
            _ = self.upstream.next_call() => panic!("{} was executed", request.target()),
            _ = reader.head() => {}
        }
        reader
    }

    /// As [`LiveWorld::join`] at the last gateway, and reads the whole response.
    pub async fn retry_over(&self, version: Version, request: &Request) -> Response {
        let gateway = self.gateways.last().expect("a gateway runs");
        self.join(version, gateway, request).await.finish().await
    }

    /// The same, over HTTP/2.
    pub async fn retry(&self, request: &Request) -> Response {
        self.retry_over(Version::Http2, request).await
    }

    /// Retries until the first attempt has ended and the store answers.
    pub async fn settled(&self, request: &Request) -> Response {
        until("the first attempt to be settled", async || {
            Some(self.retry(request).await).filter(is_settled)
        })
        .await
    }

    /// Retries until the first attempt has ended, and asserts that its outcome is unknown. A retry
    /// that still joins the stream is broken off with it, and is sent again.
    pub async fn until_unknown(&self, request: &Request) {
        let gateway = self.gateways.last().expect("a gateway runs");
        let response = until("the first attempt to be settled", async || {
            let retry = self.join(Version::Http2, gateway, request).await;
            retry.try_finish().await.ok().filter(is_settled)
        });
        response.await.is_unknown();
    }

    /// Waits until this sum of the first gateway's metrics has this value.
    pub async fn until_metric(&self, name: &str, labels: &[(&str, &str)], value: u64) {
        until(&format!("{name} {labels:?} to be {value}"), async || {
            let found = self.gateways[0].metrics().await.sum(name, labels);
            let is_counter = name.ends_with("_total");
            assert!(!is_counter || found <= value, "{name} {labels:?} is {found}, not {value}");
            (found == value).then_some(())
        })
        .await;
    }
}

fn is_settled(response: &Response) -> bool {
    !matches!(response.outcome(), Some("in-progress" | "store-error"))
}
