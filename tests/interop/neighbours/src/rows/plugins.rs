//! Clients that make plugins fail, and the effect on other clients.

use oncegate_test_support::gateway::binary;
use oncegate_test_support::program::Program;
use oncegate_test_support::score::Score;
use oncegate_test_support::wait::until;
use oncegate_test_support::{Policy, Route, Upstream, guests};

use crate::curl::{Curl, Responses, succeeded};
use crate::guard::{Guard, PAYMENTS};
use crate::programs::{CURL, TYPESCRIPT};
use crate::row::{Case, Row};

pub(super) const ROWS: [Row; 4] = [
    Row {
        id: "E70",
        situation: "after a reload one client sends keys that are none, which a plugin takes as they are",
        cases: &[Case::quick(&[&CURL], |_| Box::pin(strange_keys()))],
    },
    Row {
        id: "E71",
        situation: "new policies fail, and the ones before file requests in another way",
        cases: &[Case::quick(&[&CURL], |_| Box::pin(way_back()))],
    },
    Row {
        id: "E72",
        situation: "a client sends the derived key of somebody else's order",
        cases: &[Case::quick(&[&CURL], |_| Box::pin(derived_key()))],
    },
    Row {
        id: "E73",
        situation: "a plugin in TypeScript reads the numbers of two carts that differ by one",
        cases: &[Case::full(&[&TYPESCRIPT], |programs| Box::pin(large_numbers(programs[0])))],
    },
];

/// Requests with this header make the plugin trap.
const TRAP: &str = "X-Trap: 1";

/// This many failures make a gateway consider a rollback of its policies.
const FAILURES: usize = 15;

/// A custom plugin that uses the client's key unchanged.
struct CustomPlugin {
    directory: tempfile::TempDir,
    service: Upstream,
}

impl CustomPlugin {
    async fn build() -> Self {
        let directory = tempfile::tempdir().expect("a temporary directory can be made");
        guests::write(directory.path(), "own.wasm", guests::hostile());
        Self { directory, service: Upstream::start().await }
    }

    /// Its requests are filed by this header; earlier keys may be forgotten.
    fn policy(&self, key: &str, scope: &str) -> Policy {
        let route = Route::guarded("create-payment", PAYMENTS)
            .set("key", &format!("[{key:?}]"))
            .set("overlap", "\"none\"")
            .scope_header(scope);
        let trusting =
            "[listener]\naddress = \"127.0.0.1:0\"\ntrusted_proxies = [\"127.0.0.0/8\"]\n";
        let own = self.directory.path().join("own.wasm").display().to_string();
        Policy::with(&self.service)
            .section(trusting)
            .plugin("own", &own, "{ behaviour = \"trap\", when_header = \"X-Trap\" }")
            .route(route)
    }
}

/// A payment of one of several customers, each with an address of its own.
fn payment(guard: &Guard, customer: usize, key: &str) -> Curl {
    Curl::to(&format!("{}{PAYMENTS}", guard.gateway.url()), &[])
        .header(&format!("X-Forwarded-For: 192.0.2.{customer}"))
        .header(&format!("X-Customer: {customer}"))
        .header("X-Account: 17")
        // A semicolon is how curl sends an empty header.
        .header(&if key.is_empty() {
            "Idempotency-Key;".into()
        } else {
            format!("Idempotency-Key: {key}")
        })
        .json("{}")
}

async fn strange_keys() -> Score {
    let own = CustomPlugin::build().await;
    let guard = Guard::start(own.policy("client-key", "X-Customer")).await;
    guard.gateway.reload(own.policy("own", "X-Customer")).await;
    let new = guard.gateway.generation().await;
    let long = "k".repeat(300);
    let mut responses = Vec::new();
    for key in ["", "schlüssel", &long].into_iter().cycle().take(FAILURES) {
        responses.push(payment(&guard, 1, key).send().await);
    }
    let paid = payment(&guard, 1, "payment").insist(2).await;
    let refused = responses.iter().all(|response| response.status == 400);
    Score::of("the payment", 1, own.service.runs())
        .sees(refused, Responses(responses))
        .sees(paid.succeeded(), &paid)
        .sees(guard.gateway.generation().await == new, "the new policies were taken back")
}

/// A payment under the new policies is sent again after they have failed.
async fn way_back() -> Score {
    let own = CustomPlugin::build().await;
    let guard = Guard::start(own.policy("client-key", "X-Account")).await;
    payment(&guard, 1, "before").send().await;
    guard.gateway.reload(own.policy("own", "X-Customer")).await;
    let before = own.service.runs();
    let kept = payment(&guard, 1, "kept");
    let first = kept.send().await;
    for number in 0..FAILURES {
        payment(&guard, number % 3, &format!("trapped-{number}")).header(TRAP).send().await;
    }
    until("the gateway to think of the policies before", async || {
        let last = guard.gateway.status().await["last_reload"].take();
        last["error"].is_string().then_some(())
    })
    .await;
    let again = kept.send().await;
    let runs = own.service.executions();
    let runs =
        runs.iter().skip(before).filter(|run| run.key().is_some_and(|key| key.contains("kept")));
    Score::of("the payment", 1, runs.count())
        .sees(succeeded(&first) && succeeded(&again), format!("the retry got {}", again.status))
}

async fn derived_key() -> Score {
    let service = Upstream::start().await;
    let route = Route::guarded("create-order", "/orders")
        .set("key", "[\"client-key\", \"request\"]")
        .set("forward_as", "\"Idempotency-Key\"");
    let policy = Policy::with(&service).fingerprint("request", &["path", "body"]).route(route);
    let guard = Guard::start(policy).await;
    let order = Curl::to(&format!("{}/orders", guard.gateway.url()), &[]).json("{\"cart\":7}");
    let first = order.send().await;
    let derived = service.the_run().key().expect("the service is told the key").to_owned();
    let other = order.clone().header(&format!("Idempotency-Key: {derived}")).send().await;
    let right = 1 + usize::from(succeeded(&other));
    Score::of("the orders", right, service.runs())
        .sees(succeeded(&first), "the first order failed")
        .sees(other.text() != first.text(), format!("{derived} gets the answer of somebody else"))
}

/// JavaScript numbers would round both cart ids to the same value.
async fn large_numbers(template: &Program) -> Score {
    let service = Upstream::start().await;
    let directory = tempfile::tempdir().expect("a temporary directory can be made");
    let component = directory.path().join("cart.wasm").display().to_string();
    let oncegate = binary().display().to_string();
    if let Err(error) = template.run(&[("oncegate", &oncegate), ("component", &component)]) {
        return Score::failed(format!("the plugin cannot be built: {error}"));
    }
    let policy = Policy::new()
        .upstream("payments", &[&service.url()])
        .section(&format!("[plugin.cart]\ncomponent = {component:?}\nwasi = \"frozen\"\n"))
        .section("[plugin_limits]\nwall_time = \"3s\"\n")
        .route(Route::guarded("create-order", "/orders").set("key", "[\"cart\"]"));
    let guard = Guard::start(policy).await;
    let order = |cart: u64| {
        let url = format!("{}/orders", guard.gateway.url());
        Curl::to(&url, &[]).json(&format!("{{\"cart\":{cart}}}"))
    };
    let responses = [
        order(9_007_199_254_740_992).insist(1).await,
        order(9_007_199_254_740_993).insist(1).await,
    ];
    Score::of("the two orders", 2, service.runs()).sees(responses[1].succeeded(), &responses[1])
}
