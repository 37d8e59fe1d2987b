//! Proxies that answer for a service, or that send its requests again.

use oncegate_test_support::program::{Program, Running};
use oncegate_test_support::score::Score;
use oncegate_test_support::upstream::End;
use oncegate_test_support::wait::until;
use oncegate_test_support::{Policy, Reply, Route, Upstream};

use crate::curl::{Curl, succeeded};
use crate::guard::{Guard, HOST, PAYMENTS, base, base_with};
use crate::programs::{APACHE_PROXY, ENVOY, GO_PROXY, HAPROXY, NGINX_PROXY};
use crate::row::{Case, Row};

pub(super) const ROWS: [Row; 4] = [
    Row {
        id: "E01",
        situation: "the service executes, its connection breaks, and the proxy answers 503",
        cases: &[
            Case::full(&[&ENVOY], |programs| Box::pin(broke_off(programs[0], false))),
            Case::full(&[&ENVOY], |programs| Box::pin(broke_off(programs[0], true))),
        ],
    },
    Row {
        id: "E02",
        situation: "a probe asks a service that the proxy knows by its host name",
        cases: &[
            Case::quick(&[&NGINX_PROXY], |programs| Box::pin(probed_by_name(programs[0]))),
            Case::full(&[&ENVOY], |programs| Box::pin(probed_by_name(programs[0]))),
        ],
    },
    Row {
        id: "E07",
        situation: "the proxy sends a request again because it carries an Idempotency-Key",
        cases: &[
            Case::full(&[&GO_PROXY], |programs| Box::pin(sent_again(programs[0], Key::Derived))),
            Case::full(&[&GO_PROXY], |programs| Box::pin(sent_again(programs[0], Key::Withheld))),
        ],
    },
    Row {
        id: "E32",
        situation: "the service is down, its proxy says so, and it comes back",
        cases: &[
            Case::quick(&[&NGINX_PROXY], |programs| Box::pin(comes_back_probed(programs[0]))),
            Case::quick(&[&APACHE_PROXY], |programs| Box::pin(comes_back_probed(programs[0]))),
            Case::quick(&[&HAPROXY], |programs| Box::pin(comes_back(programs[0]))),
            Case::full(&[&ENVOY], |programs| Box::pin(comes_back(programs[0]))),
        ],
    },
];

/// Starts the proxy in front of this service, for this host or for any.
async fn before(service: &Upstream, proxy: &Program, host: &str) -> Running {
    let port = service.address().port().to_string();
    let texts = [("service", port.as_str()), ("host", host), ("rules", "")];
    proxy.start_with(&texts).await.expect("the proxy starts")
}

/// The wildcard host in the syntax of nginx or Envoy.
fn any(proxy: &Program) -> &'static str {
    if proxy.name == NGINX_PROXY.name { "~." } else { "*" }
}

/// One payment whose response is lost, and one that the service itself refuses for now.
async fn broke_off(proxy: &Program, shipped: bool) -> Score {
    let service = Upstream::start().await;
    let proxy = before(&service, proxy, any(proxy)).await;
    let guard = match shipped {
        true => Guard::example("policies/examples/payments.toml", &proxy.url(), &[]).await,
        false => Guard::start(base(&proxy.url())).await,
    };
    let pay = |key| guard.payment(key).header(HOST);
    service.next(Reply::nothing(End::Reset));
    let lost = pay("lost").insist(3).await;
    service.next(Reply::status(503).header("Retry-After", "0"));
    let busy = pay("busy").insist(3).await;
    Score::of("the payment whose answer was lost", 1, service.runs_of("lost"))
        .and("the payment that was refused first", 2, service.runs_of("busy"))
        .sees(lost.are_unknown(), &lost)
        .sees(busy.succeeded(), &busy)
}

const TRANSFERS: &str = "transfers.example.com";

/// The service has executed and says so when it is asked; it can only be asked by its name.
async fn probed_by_name(proxy: &Program) -> Score {
    let service = Upstream::start().await;
    service.always(|run| match run.method.as_str() {
        "GET" => Reply::status(200).json("{\"state\":\"booked\"}"),
        _ => Reply::nothing(End::Reset),
    });
    let proxy = before(&service, proxy, TRANSFERS).await;
    let host = format!("[upstream.transfers]\nhost = {TRANSFERS:?}");
    let changes = [("[upstream.transfers]", host.as_str())];
    let guard = Guard::example("policies/examples/transfers.toml", &proxy.url(), &changes).await;
    let transfer = guard.post("/v1/transfers", "transfer").header("X-Account: 17").header(HOST);
    let responses = transfer.insist(3).await;
    let transfers = service.executions().iter().filter(|run| run.method == "POST").count();
    Score::of("the transfer", 1, transfers).sees(responses.succeeded(), &responses)
}

/// Where the key comes from that the service does not need.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Key {
    /// The gateway's, made from the request.
    Derived,
    /// The client's, and the policy says `forward_as = false`.
    Withheld,
}

/// A POST without a body over a connection that was used before. The service executes it and
/// closes. Go sends such a request again if it carries a key.
async fn sent_again(proxy: &Program, key: Key) -> Score {
    let service = Upstream::start().await;
    let proxy = before(&service, proxy, "").await;
    let guard = match key {
        Key::Withheld => {
            Guard::start(base_with(&proxy.url(), "", &[("forward_as", "false")])).await
        }
        Key::Derived => {
            let route = Route::guarded("start-run", PAYMENTS).set("key", "[\"request\"]");
            let policy = Policy::new()
                .upstream("payments", &[&proxy.url()])
                .fingerprint("request", &["method", "path", "query"]);
            Guard::start(policy.route(route)).await
        }
    };
    let send = async |number: &str| {
        let url = format!("{}{PAYMENTS}?run={number}", guard.gateway.url());
        let mut start = Curl::to(&url, &["--request", "POST"]).header("X-Api-Key: customer");
        if key == Key::Withheld {
            start = start.header(&format!("Idempotency-Key: run-{number}"));
        }
        start.insist(2).await
    };
    let warm = send("1").await;
    service.next(Reply::nothing(End::Close));
    let lost = send("2").await;
    let counted = |number: &str| {
        service.executions().iter().filter(|run| run.target.ends_with(number)).count()
    };
    Score::of("the first run", 1, counted("run=1"))
        .and("the run whose answer was lost", 1, counted("run=2"))
        .sees(warm.succeeded(), &warm)
        .sees(lost.are_unknown(), &lost)
}

/// The proxy's response alone says that nothing was sent.
async fn comes_back(proxy: &Program) -> Score {
    let mut service = Upstream::shut();
    let proxy = before(&service, proxy, any(proxy)).await;
    let guard = Guard::start(base(&proxy.url())).await;
    let payment = guard.payment("early");
    let first = payment.send().await;
    service.open();
    let responses = payment.insist(5).await;
    Score::of("the payment", 1, service.runs())
        .sees(!succeeded(&first), "a payment succeeded without the service")
        .sees(responses.succeeded(), format!("{responses}, after a first {}", first.status))
}

/// nginx and Apache use one status for "not reached" and "connection lost", so the gateway probes
/// the service. It first waits as long as the first request may be in flight.
async fn comes_back_probed(proxy: &Program) -> Score {
    let mut service = Upstream::shut();
    service.always(|run| match run.method.as_str() {
        "GET" if run.path().ends_with("/control") => {
            Reply::status(200).json(r#"{"state":"booked"}"#)
        }
        "GET" => Reply::status(404),
        _ => Reply::counted(run.run),
    });
    let proxy = before(&service, proxy, any(proxy)).await;
    let changes = [("after = \"60s\"", "after = \"1s\"")];
    let guard = Guard::example("policies/examples/transfers.toml", &proxy.url(), &changes).await;
    let transfer = guard.post("/v1/transfers", "early").header("X-Account: 17").header(HOST);
    let first = transfer.send().await;
    service.open();
    // The gateway believes a 404 only if the same probe finds a transfer that has succeeded.
    let control = guard.post("/v1/transfers", "control").header("X-Account: 17").header(HOST);
    let control = control.insist(1).await;
    until("the transfer to succeed", async || succeeded(&transfer.send().await).then_some(()))
        .await;
    let transfers = service
        .executions()
        .iter()
        .filter(|run| run.method == "POST" && run.bare_key() == "early")
        .count();
    Score::of("the transfer", 1, transfers)
        .sees(control.succeeded(), &control)
        .sees(!succeeded(&first), "a transfer succeeded without the service")
}
