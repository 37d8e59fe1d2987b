//! Sends the attempts of each kind, and summarises each outcome as a short text.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use aws_lc_rs::digest::{Context, SHA256};
use futures::StreamExt as _;
use oncegate_test_support::service::Service;
use oncegate_test_support::wait::{patiently, until};
use oncegate_test_support::{Connection, Gateway, Response};
use serde_json::Value;

use crate::kinds::{Kind, OPERATION, hex};

const AT_ONCE: usize = 4;

/// What an outcome ends with if the upstream executed the request.
pub(crate) const EXECUTED: &str = "EXECUTED";

/// What an outcome has in place of a digest, if the response has nothing from the upstream but its status.
pub(crate) const STATUS_ONLY: &str = "status-only";

/// The attempts of a kind, in their order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Step {
    /// The request.
    First,
    /// A retry while the upstream works on the first attempt.
    During,
    /// A retry after it.
    Retry,
    /// An operator looks for the record.
    Find,
    /// A retry with a new signature, time or boundary.
    Varied,
    /// The request with another amount.
    Other,
    /// One more retry: the attempts between have not changed the record.
    Last,
}

impl Step {
    pub(crate) const ALL: [Self; 7] =
        [Self::First, Self::During, Self::Retry, Self::Find, Self::Varied, Self::Other, Self::Last];

    pub(crate) fn name(self) -> String {
        format!("{self:?}").to_lowercase()
    }
}

/// How each attempt of a kind ended, such as `201 fresh EXECUTED` or `422 key-reused new-key`.
pub type Outcomes = BTreeMap<Step, String>;

/// The outcomes of kinds, by their names.
pub type Results = BTreeMap<String, Outcomes>;

/// Tests all kinds, a few at a time, and adds their outcomes to `results`.
pub(crate) async fn each<'a, F: Future<Output = Outcomes>>(
    kinds: &'a [Kind],
    results: &mut Results,
    send: impl Fn(&'a Kind) -> F,
) {
    let mut ended = futures::stream::iter(kinds)
        .map(|kind| {
            let outcomes = send(kind);
            async move { (kind, outcomes.await) }
        })
        .buffer_unordered(AT_ONCE);
    while let Some((kind, outcomes)) = ended.next().await {
        results.entry(kind.name.clone()).or_default().extend(outcomes);
    }
}

pub(crate) async fn first(service: &Service, kind: &Kind, gateway: &Gateway) -> Outcomes {
    let outcome = attempt(service, kind, gateway, &kind.request).await;
    until_expired(kind, gateway).await;
    Outcomes::from([(Step::First, outcome)])
}

/// Everything after the first attempt, at one gateway.
pub(crate) async fn retries(service: &Service, kind: &Kind, gateway: &Gateway) -> Outcomes {
    retries_at(service, kind, gateway, gateway).await
}

/// All attempts, on two gateways that serve at the same time. The first and the last go to `one`.
pub(crate) async fn whole(
    service: &Service,
    kind: &Kind,
    one: &Gateway,
    two: &Gateway,
) -> Outcomes {
    let hold = service.hold(&kind.operation);
    let mut outcomes = Outcomes::new();
    let mut first = std::pin::pin!(send(one.address(), &kind.request));
    let first = tokio::select! {
        refused = &mut first => {
            drop(hold);
            outcome(kind, &refused, 0)
        }
        () = hold.arrived() => {
            outcomes.insert(Step::During, attempt(service, kind, two, &kind.request).await);
            let before = service.runs(&kind.operation);
            drop(hold);
            let response = first.await;
            outcome(kind, &response, 1 + service.runs(&kind.operation) - before)
        }
    };
    outcomes.insert(Step::First, first);
    until_expired(kind, one).await;
    outcomes.extend(retries_at(service, kind, two, one).await);
    outcomes
}

async fn retries_at(service: &Service, kind: &Kind, gateway: &Gateway, last: &Gateway) -> Outcomes {
    let mut outcomes = look_ups(service, kind, gateway).await;
    if let Some(other) = &kind.other {
        outcomes.insert(Step::Other, attempt(service, kind, gateway, other).await);
    }
    outcomes.insert(Step::Last, attempt(service, kind, last, &kind.request).await);
    outcomes
}

/// A kept request for the admin listener, with the token that the gateway has generated, if it has one.
async fn with_token(gateway: &Gateway, request: &[u8]) -> Vec<u8> {
    let Some(token) = gateway.generated_token().await else { return request.to_vec() };
    let header = format!("\r\nAuthorization: Bearer {token}\r\n");
    String::from_utf8_lossy(request).replacen("\r\n", &header, 1).into_bytes()
}

/// Only the attempts that show whether the record is found.
async fn look_ups(service: &Service, kind: &Kind, gateway: &Gateway) -> Outcomes {
    let mut outcomes = Outcomes::new();
    outcomes.insert(Step::Retry, attempt(service, kind, gateway, &kind.request).await);
    if let Some(search) = &kind.find {
        let response = send(gateway.admin_address(), &with_token(gateway, search).await).await;
        let found: Value = serde_json::from_slice(&response.body).unwrap_or_default();
        let state = found["record"]["state"].as_str().unwrap_or("no record");
        outcomes.insert(Step::Find, format!("{} {state}", response.status));
    }
    if let Some(varied) = &kind.varied {
        outcomes.insert(Step::Varied, attempt(service, kind, gateway, varied).await);
    }
    outcomes
}

async fn until_expired(kind: &Kind, gateway: &Gateway) {
    if kind.expires() {
        until("the retention to end", async || {
            (send(gateway.address(), &kind.request).await.status == 410).then_some(())
        })
        .await;
    }
}

async fn attempt(service: &Service, kind: &Kind, gateway: &Gateway, request: &[u8]) -> String {
    let before = service.runs(&kind.operation);
    let response = send(gateway.address(), request).await;
    outcome(kind, &response, service.runs(&kind.operation) - before)
}

async fn send(address: SocketAddr, request: &[u8]) -> Response {
    patiently("an answer", async {
        let mut connection = Connection::to(address).await;
        // A gateway may reject a request before it has read the body, so only the response counts.
        let sent = connection.send_bytes(request).await;
        let response = connection.response("POST").await;
        response.unwrap_or_else(|error| panic!("no answer: {error} (sent: {sent:?})"))
    })
    .await
}

fn outcome(kind: &Kind, response: &Response, runs: usize) -> String {
    let mut words = vec![response.status.to_string()];
    if response.header("Content-Type") == Some("application/problem+json") {
        let problem = response.problem();
        words.extend([problem.code, problem.retry]);
    } else {
        words.push(response.outcome().unwrap_or("unguarded").to_owned());
        if response.header(OPERATION).is_none() && response.body.is_empty() {
            words.push(STATUS_ONLY.to_owned());
        } else if response.header(OPERATION) != Some(&kind.operation) {
            words.push("of another operation".to_owned());
        } else if runs == 0 {
            words.push(content(response));
        }
    }
    words.extend(std::iter::repeat_n(EXECUTED.to_owned(), runs));
    words.join(" ")
}

/// A short digest of what the upstream has put into a response.
fn content(response: &Response) -> String {
    let mut digest = Context::new(&SHA256);
    for name in ["Content-Type", "Content-Encoding", "Location", "Link"] {
        digest.update(&response.headers.all(name).join(&b'\n'));
        digest.update(b"\0");
    }
    digest.update(&response.body);
    format!("#{}", hex(&digest.finish().as_ref()[..3]))
}
