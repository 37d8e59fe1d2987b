//! An API that keeps receipts, and whose responses a test can damage after their commit.

use std::collections::HashMap;
use std::sync::Arc;

use parking_lot::Mutex;

use crate::upstream::{End, Execution};
use crate::wait::until;
use crate::{Gateway, Reply, Request, Upstream};

/// The header of the contract.
pub const HEADER: &str = "Idempotency-Receipt";

/// What becomes of a response after its transaction.
type Damage = Box<dyn FnOnce(Reply) -> Reply + Send>;

/// An API that follows the contract.
#[derive(Clone, Default)]
pub struct Shop(Arc<Mutex<Books>>);

#[derive(Default)]
struct Books {
    /// The digest and the order of each id.
    receipts: HashMap<String, (String, usize)>,
    orders: usize,
    damages: Vec<Damage>,
    response: Option<Box<dyn Fn(usize) -> Reply + Send>>,
}

impl Shop {
    /// Lets the shop answer all requests of this upstream.
    pub fn behind(upstream: &Upstream) -> Self {
        let shop = Self::default();
        let handler = shop.clone();
        upstream.always(move |request| handler.handle(request));
        shop
    }

    fn handle(&self, request: &Execution) -> Reply {
        let mut books = self.0.lock();
        let sent = receipt_of(request).unwrap_or_default();
        let pairs: Vec<_> = sent.split(", ").filter_map(|one| one.split_once('.')).collect();
        let found = pairs.iter().find_map(|(id, _)| Some((id, books.receipts.get(*id)?.clone())));
        let (order, stored) = match found {
            Some((id, (digest, order))) => (order, format!("{id}.{digest}")),
            None => {
                books.orders += 1;
                let order = books.orders;
                books.receipts.extend(
                    pairs.iter().map(|(id, digest)| ((*id).into(), ((*digest).into(), order))),
                );
                (order, sent.clone())
            }
        };
        let reply = books.response.as_ref().map_or_else(|| Reply::counted(order), |it| it(order));
        let reply = if stored.is_empty() { reply } else { reply.header(HEADER, &stored) };
        match books.damages.pop() {
            Some(damage) => damage(reply),
            None => reply,
        }
    }

    /// The next request commits, and its response is replaced.
    pub fn then(&self, damage: impl FnOnce(Reply) -> Reply + Send + 'static) {
        self.0.lock().damages.insert(0, Box::new(damage));
    }

    /// Makes each response from the number of its order.
    pub fn respond_with(&self, response: impl Fn(usize) -> Reply + Send + 'static) {
        self.0.lock().response = Some(Box::new(response));
    }

    /// Leaves the key without an outcome: the request commits, and its resend is refused.
    pub async fn leave_in_doubt(&self, gateway: &Gateway, request: Request) {
        self.then(cut);
        self.then(|_| Reply::status(429));
        let response = gateway.send(request).await;
        assert_eq!(
            (response.status, response.outcome()),
            (429, Some("unconfirmed")),
            "{response:?}"
        );
    }

    /// How many effects there are.
    pub fn orders(&self) -> usize {
        self.0.lock().orders
    }
}

/// Lets the handler of `request` confirm a receipt, so that the gateway sends its later requests again. That is one
/// run of the upstream, and replaces its behaviour: call this before [`Shop::behind`].
pub async fn introduce(gateway: &Gateway, upstream: &Upstream, request: Request) {
    upstream.always(|run| Reply::status(201).header(HEADER, &receipt_of(run).unwrap_or_default()));
    gateway.send(request).await.is_fresh(201);
}

/// Waits until the gateway has heard that a handler keeps receipts.
pub async fn until_exactly_once(gateway: &Gateway) {
    until("the gateway to know a handler", async || {
        let status = gateway.status().await;
        let mut routes = status["routes"].as_array()?.iter();
        routes.any(|route| route["level"] == "exactly-once").then_some(())
    })
    .await;
}

/// The value of the request's header.
pub fn receipt_of(request: &Execution) -> Option<String> {
    request.headers.all(HEADER).first().map(|value| String::from_utf8_lossy(value).into_owned())
}

/// A damage: the connection breaks.
pub fn cut(_: Reply) -> Reply {
    Reply::nothing(End::Reset)
}
