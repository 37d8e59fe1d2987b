//! Senders of webhooks, under the shipped example.

use oncegate_test_support::score::Score;
use oncegate_test_support::sender::{self, SECRET};
use oncegate_test_support::upstream::End;
use oncegate_test_support::wait::until;
use oncegate_test_support::{Reply, Upstream};

use crate::curl::{Curl, succeeded};
use crate::guard::Guard;
use crate::programs::CURL;
use crate::row::{Case, Row};

pub(super) const ROWS: [Row; 4] = [
    Row {
        id: "E20",
        situation: "the receiver fails once, and the sender delivers the event again",
        cases: &[Case::quick(&[&CURL], |_| Box::pin(fails_once()))],
    },
    Row {
        id: "E21",
        situation: "GitHub sends one event to two hooks, and somebody presses Redeliver",
        cases: &[Case::quick(&[&CURL], |_| Box::pin(two_hooks()))],
    },
    Row {
        id: "E22",
        situation: "an event is delivered again after its record has expired",
        cases: &[Case::quick(&[&CURL], |_| Box::pin(comes_late()))],
    },
    Row {
        id: "E23",
        situation: "the sender calls the id of a message svix-id",
        cases: &[Case::quick(&[&CURL], |_| Box::pin(another_name()))],
    },
];

const EXAMPLE: &str = "tests/gateway/webhooks/webhooks.yaml";

const BODY: &str = "{\"event\":\"paid\"}";

fn delivery(guard: &Guard, path: &str, headers: &[(String, String)]) -> Curl {
    let curl = Curl::to(&format!("{}{path}", guard.gateway.url()), &[]).json(BODY);
    headers.iter().fold(curl, |curl, (name, value)| curl.header(&format!("{name}: {value}")))
}

/// A signed message by Standard Webhooks, whose headers begin with `webhook` or `svix`.
fn message(guard: &Guard, prefix: &str, id: &str) -> Curl {
    delivery(guard, "/webhooks/billing", &sender::standard(SECRET, prefix, id, BODY))
}

async fn fails_once() -> Score {
    let service = Upstream::start().await;
    let guard = Guard::example(EXAMPLE, &service.url(), &[]).await;
    let mut score = Score::default();
    for failure in ["500", "502", "504", "400", "404", "409", "422", "a reset"] {
        let reply = match failure.parse() {
            Ok(status) => Reply::status(status),
            Err(_) => Reply::nothing(End::Reset),
        };
        let before = service.runs();
        service.next(reply);
        let event = message(&guard, "webhook", &format!("msg_{before}"));
        let responses = event.insist(3).await;
        let replayed = event.send().await;
        let name = format!("the event that met {failure}");
        score = score
            .and(&name, 2, service.runs() - before)
            .sees(responses.succeeded() && succeeded(&replayed), format!("{name}: {responses}"));
    }
    score
}

/// The record of a delivery is short-lived there, since GitHub never sends one again by itself.
async fn two_hooks() -> Score {
    let service = Upstream::start().await;
    let changes = [("retention: \"1m\"", "retention: 1s")];
    let guard = Guard::example(EXAMPLE, &service.url(), &changes).await;
    let id = sender::github(SECRET, "72d3162e-cc78-11e3-81ab-4c9367dc0958", BODY);
    let hooks = ["/github/ci", "/github/chat"].map(|path| delivery(&guard, path, &id));
    let first = [hooks[0].insist(1).await, hooks[1].insist(1).await];
    let both = service.runs();
    until("Redeliver to work", async || {
        hooks[0].send().await;
        (service.runs() > both).then_some(())
    })
    .await;
    Score::of("the event for two hooks", 2, both)
        .and("the delivery that somebody asked for", 1, service.runs() - both)
        .sees(first.iter().all(|responses| responses.succeeded()), &first[1])
}

/// The example keeps records for a week; here that is a second.
async fn comes_late() -> Score {
    let service = Upstream::start().await;
    let changes = [
        ("retention: \"7d\"", "retention: 1s"),
        ("client_retries_for: 5d", "client_retries_for: 1s"),
    ];
    let guard = Guard::example(EXAMPLE, &service.url(), &changes).await;
    let event = message(&guard, "webhook", "msg_late");
    let first = event.send().await;
    let late = until("the record to expire", async || {
        let response = event.send().await;
        (response.outcome() != Some("replayed")).then_some(response)
    })
    .await;
    Score::of("the event", 2, service.runs()).sees(
        succeeded(&first) && succeeded(&late),
        format!("the late delivery got {}", late.status),
    )
}

async fn another_name() -> Score {
    let service = Upstream::start().await;
    let guard = Guard::example(EXAMPLE, &service.url(), &[]).await;
    let event = message(&guard, "svix", "msg_svix");
    let responses = [event.insist(1).await, event.insist(1).await];
    let nameless = delivery(&guard, "/webhooks/billing", &[]).send().await;
    Score::of("the event", 1, service.runs())
        .sees(responses.iter().all(|responses| responses.succeeded()), &responses[0])
        .sees(nameless.status == 401, format!("without an id: {}", nameless.text()))
}
