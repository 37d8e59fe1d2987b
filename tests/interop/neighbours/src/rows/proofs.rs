//! Programs that seem to say "not executed" about a request that the service has executed.

use oncegate_test_support::gateway::binary;
use oncegate_test_support::program::{Program, Running};
use oncegate_test_support::score::Score;
use oncegate_test_support::upstream::End;
use oncegate_test_support::{Reply, Request, Upstream};

use crate::curl::{Curl, Responses, succeeded};
use crate::guard::{Guard, PAYMENTS, base, base_with};
use crate::programs::{ENVOY_RETRYING, GO_SERVICE, GVISOR, HAPROXY_HTTP2};
use crate::row::{Case, Row};

pub(super) const ROWS: [Row; 4] = [
    Row {
        id: "E34",
        situation: "the gateway runs in a sandbox whose kernel counts no acknowledged bytes",
        cases: &[Case::full(&[&GVISOR, &GO_SERVICE], |programs| {
            Box::pin(async { sandboxed(programs[0], programs[1]) })
        })],
    },
    Row {
        id: "E35",
        situation: "the service executes and dies, and the proxy refuses the HTTP/2 stream",
        cases: &[Case::quick(&[&HAPROXY_HTTP2], |programs| Box::pin(refused(programs[0])))],
    },
    Row {
        id: "E36",
        situation: "a timeout in the service answers 503 while the work goes on",
        cases: &[
            Case::full(&[&GO_SERVICE], |programs| Box::pin(timed_out(programs[0], "", false))),
            Case::full(&[&GO_SERVICE], |programs| {
                Box::pin(timed_out(programs[0], "a page of our own", true))
            }),
        ],
    },
    Row {
        id: "E37",
        situation: "the proxy sends the request, retries, and then says that it reached nobody",
        cases: &[Case::full(&[&ENVOY_RETRYING], |programs| Box::pin(retried(programs[0])))],
    },
];

/// Client, gateway and service all run in the sandbox, so that its own TCP stack carries the request.
fn sandboxed(sandbox: &Program, service: &Program) -> Score {
    if let Err(error) = sandbox.run(&[("script", "/dev/null")]) {
        return Score::skipped(format!("this machine cannot start the sandbox: {error}"));
    }
    let printed = sandbox.run(&[
        ("script", "sandbox.sh"),
        ("oncegate", &binary().display().to_string()),
        ("service", &service.executable().to_string_lossy()),
        ("policy", &base("http://127.0.0.1:9001").to_string()),
    ]);
    let printed = printed.expect("the script runs");
    let lines: Vec<&str> = printed.lines().collect();
    let (count, outcomes) = lines.split_last().expect("a count");
    Score::of("the payment", 1, count.parse().expect("a count"))
        .sees(outcomes == ["unknown"; 3], format!("the client saw {outcomes:?}"))
}

async fn before(service: &Upstream, proxy: &Program) -> Running {
    let port = service.address().port().to_string();
    proxy.start_with(&[("service", &port)]).await.expect("the proxy starts")
}

/// HAProxy refuses the stream if its connection to the service had been used before.
async fn refused(proxy: &Program) -> Score {
    let service = Upstream::start().await;
    let proxy = before(&service, proxy).await;
    let guard = Guard::start(base_with(&proxy.url(), "protocol = \"http2\"", &[])).await;
    // One client connection stays with one connection to the proxy.
    let mut client = guard.gateway.connect().await;
    let payment = |key| Request::post(PAYMENTS).key(key).header("X-Api-Key", "customer").json("{}");
    let first = client.exchange(&payment("first")).await;
    service.next(Reply::nothing(End::Close));
    let lost = client.exchange(&payment("lost")).await;
    let responses = Responses(vec![lost, client.exchange(&payment("lost")).await]);
    let score = Score::of("the payment whose answer was lost", 1, service.runs_of("lost"))
        .sees(succeeded(&first), "the first payment failed")
        .sees(responses.are_unknown(), &responses);
    if score.passed() {
        // Shows that the proxy did refuse the stream, and did not fail in another way.
        guard.gateway.until_logged("trust_refused_stream").await;
    }
    score
}

/// Without `require_evidence`, the gateway must recognise Go's own page. With it, the page does not matter.
async fn timed_out(service: &Program, page: &str, require_evidence: bool) -> Score {
    let service = service.start_with(&[("page", page)]).await.expect("the service starts");
    let settle = format!("{{ require_evidence = {require_evidence} }}");
    let guard = Guard::start(base_with(&service.url(), "", &[("settle", &settle)])).await;
    let responses = guard.payment("slow").header("X-Then: outlast").insist(3).await;
    let count = Curl::to(&format!("{}/runs", service.url()), &[]).send().await.text();
    Score::of("the payment", 1, count.parse().expect("a count"))
        .sees(responses.0[0].status == 503 && responses.are_unknown(), &responses)
}

async fn retried(proxy: &Program) -> Score {
    let service = Upstream::start().await;
    let proxy = before(&service, proxy).await;
    let guard = Guard::start(base(&proxy.url())).await;
    service.next(Reply::nothing(End::Close));
    let responses = guard.payment("lost").insist(3).await;
    let said = responses.0[0].text();
    Score::of("the payment", 1, service.runs_of("lost"))
        .sees(said == "no healthy upstream", format!("the proxy said {said:?}"))
        .sees(responses.are_unknown(), &responses)
}
