//! The gateway as a sidecar, between a proxy that retries and the API. The client sends one request.

use std::net::SocketAddr;
use std::time::Duration;

use oncegate_test_support::program::Program;
use oncegate_test_support::score::Score;
use oncegate_test_support::upstream::End;
use oncegate_test_support::{Gate, Reply, Response, Upstream};

use crate::curl::Curl;
use crate::guard::{Guard, PAYMENTS, base_with};
use crate::programs::ENVOY_MESH;
use crate::row::{Case, Row};

pub(super) const ROWS: [Row; 1] = [Row {
    id: "E38",
    situation: "a mesh retries in front of the sidecar, and the API's answers get lost",
    cases: &[
        Case::full(&[&ENVOY_MESH], |programs| Box::pin(cut(programs[0]))),
        Case::full(&[&ENVOY_MESH], |programs| Box::pin(late(programs[0]))),
    ],
}];

/// As in `deploy/kubernetes/examples/sidecar.yaml`: a retry waits for the running attempt.
async fn sidecar(api: &Upstream) -> Guard {
    let endpoint = format!("http://{}", api.address());
    Guard::start(base_with(&endpoint, "", &[("in_flight", "{ wait = \"10s\" }")])).await
}

/// Pays once through a new proxy, which gives each attempt at `pod` the time `patience`.
async fn pay(proxy: &Program, patience: &str, pod: SocketAddr, key: &str) -> Response {
    let texts = [("service", &*pod.port().to_string()), ("patience", patience)];
    let proxy = proxy.start_with(&texts).await.expect("the proxy starts");
    let payment = Curl::to(&format!("{}{PAYMENTS}", proxy.url()), &[]).json("{\"amount\":1250}");
    payment.header(&format!("Idempotency-Key: {key}")).header("X-Api-Key: customer").send().await
}

fn score(api: &Upstream, response: &Response, outcome: &str) -> Score {
    let (direct, attempts) = (api.runs_of("direct"), response.header("X-Envoy-Attempt-Count"));
    Score::of("the payment", 1, api.runs_of("guarded"))
        .sees(direct > 1, format!("without the gateway it ran {direct} times"))
        .sees(attempts.is_some_and(|count| count != "1"), "the proxy did not retry")
        .sees(response.outcome() == Some(outcome), format!("the client saw {response:?}"))
}

/// The API executes, and closes the connection without a response.
async fn cut(proxy: &Program) -> Score {
    let api = Upstream::start().await;
    api.always(|_| Reply::nothing(End::Close));
    pay(proxy, "30s", api.address(), "direct").await;
    let sidecar = sidecar(&api).await;
    let response = pay(proxy, "30s", sidecar.gateway.address(), "guarded").await;
    score(&api, &response, "unknown")
}

/// The API answers only after the proxy has given up its first attempt.
async fn late(proxy: &Program) -> Score {
    let (api, gate) = (Upstream::start().await, Gate::new());
    api.next(Reply::counted(1).held_by(&gate));
    pay(proxy, "2s", api.address(), "direct").await;
    api.next(Reply::counted(1).held_by(&gate));
    let (sidecar, before) = (sidecar(&api).await, api.runs());
    let respond_late = async {
        api.until_runs(before + 1).await;
        // The proxy's timeout is the subject. Its retries cover four more seconds.
        tokio::time::sleep(Duration::from_millis(2500)).await;
        gate.open();
    };
    let paying = pay(proxy, "2s", sidecar.gateway.address(), "guarded");
    let (response, ()) = tokio::join!(paying, respond_late);
    score(&api, &response, "replayed")
}
