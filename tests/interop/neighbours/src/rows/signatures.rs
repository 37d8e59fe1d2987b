//! Signatures of webhooks: the gateway accepts exactly what the sender's own library accepts.

use std::collections::BTreeSet;

use oncegate_test_support::program::Program;
use oncegate_test_support::score::Score;
use oncegate_test_support::{Policy, Request, Route, Upstream};
use serde_json::Value;

use crate::guard::Guard;
use crate::row::{Case, Row};

/// Where `tests/setup.sh neighbours` installs the libraries.
macro_rules! packages {
    () => {
        concat!(env!("CARGO_MANIFEST_DIR"), "/..")
    };
}

/// The library with this name on npm, and the `style` for its sender.
macro_rules! case {
    ($library:literal, $style:literal) => {
        Case::full(
            &[&Program {
                name: $library,
                command: "node",
                arguments: &["deliveries.js", packages!(), $library, CURRENT, FORMER, URL],
                files: &[("deliveries.js", include_str!("../../programs/webhooks/deliveries.js"))],
                version: &[
                    "-p",
                    concat!(
                        "require('",
                        packages!(),
                        "/node_modules/",
                        $library,
                        "/package.json').version"
                    ),
                ],
            }],
            |programs| Box::pin(agrees_with(programs[0], $style)),
        )
    };
}

pub(super) const ROWS: [Row; 1] = [Row {
    id: "E19",
    situation: "forged webhooks come before and after the genuine one, while a secret is rotated",
    cases: &[
        case!("standardwebhooks", "standard"),
        case!("svix", "standard"),
        case!("stripe", "stripe"),
        case!("@octokit/webhooks-methods", "github"),
        case!("@shopify/shopify-api", "shopify"),
        case!("@shopify/shopify-api", "shopify-event"),
        case!("@slack/bolt", "slack"),
        case!("square", "square"),
    ],
}];

const CURRENT: &str = "whsec_dGhlIGN1cnJlbnQgdGVzdCBzZWNyZXQ=";
const FORMER: &str = "whsec_dGhlIGZvcm1lciB0ZXN0IHNlY3JldA==";
/// The address that Square signs. Nothing is sent there.
const URL: &str = "https://hooks.example.com/hooks";

fn policy(receiver: &Upstream, style: &str) -> Policy {
    let url = if style == "square" { format!("verify.url = {URL:?}") } else { String::new() };
    Policy::new()
        .upstream("payments", &[&receiver.url()])
        .section(&format!("[secrets]\ncurrent = {CURRENT:?}\nformer = {FORMER:?}\n"))
        .plugin("message", "builtin:webhook-id", &format!("{{ style = {style:?} }}"))
        .section(&format!("verify.secrets = [\"current\", \"former\"]\n{url}\n"))
        .route(Route::guarded("receive", "/hooks").set("key", "[\"message\"]"))
}

async fn agrees_with(library: &Program, style: &str) -> Score {
    let receiver = Upstream::start().await;
    let guard = Guard::start(policy(&receiver, style)).await;
    let printed = library.run(&[]).expect("the library runs");
    let deliveries: Vec<Value> = serde_json::from_str(&printed).expect("a list of deliveries");
    let text = |value: &Value| value.as_str().expect("text").to_owned();
    let (mut score, mut events) = (Score::default(), BTreeSet::new());
    for delivery in &deliveries {
        let headers = delivery["headers"].as_object().expect("headers").iter();
        let request = Request::post("/hooks").json(&text(&delivery["body"]));
        let request = headers.fold(request, |sent, (name, value)| sent.header(name, text(value)));
        let response = guard.gateway.send(request).await;
        let is_valid = delivery["valid"] == true;
        events.extend(is_valid.then(|| text(&delivery["id"])));
        let expected = if is_valid { 201 } else { 401 };
        let seen = format!("{} got {}, not {expected}", delivery["name"], response.status);
        score = score.sees(response.status == expected, seen);
    }
    // The old delivery is a fourth event where the sender signs no timestamp.
    score.sees(events.len() >= 3, format!("the library accepts only {events:?}")).and(
        "the genuine events",
        events.len(),
        receiver.runs(),
    )
}
