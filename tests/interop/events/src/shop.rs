//! A shop: its orders and outbox in a database, a payments service that counts, and how they are joined.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use oncegate_test_support::upstream::{End, Execution};
use oncegate_test_support::wait::until;
use oncegate_test_support::{Gateway, Policy, Reply, Request, Route, Upstream};
use parking_lot::Mutex;
use tokio_postgres::Client;

use crate::postgres::Postgres;
use crate::process::EventsProcess;

/// The guarded route.
pub const CHARGES: &str = "/v1/charges";
/// The key of a charge that comes from no event, and is not counted.
const OTHER_CLIENT: &str = "other-client";

/// A payments service that knows which key it has charged, so that a probe can ask.
pub struct Shop {
    /// Counts the charges.
    pub payments: Upstream,
    /// The keys that were charged, each with its number.
    charged: Arc<Mutex<HashMap<String, usize>>>,
    loses_response: Arc<AtomicBool>,
    rate_limit: Arc<Mutex<RateLimit>>,
}

#[derive(Default)]
struct RateLimit {
    is_on: bool,
    /// The numbers of the requests that it has refused.
    refused: HashSet<usize>,
}

impl Shop {
    /// Starts the payments service.
    pub async fn open() -> Self {
        let payments = Upstream::start().await;
        let charged = Arc::new(Mutex::new(HashMap::<String, usize>::new()));
        let known = Arc::clone(&charged);
        let loses_response = Arc::new(AtomicBool::new(false));
        let loses = Arc::clone(&loses_response);
        let rate_limit = Arc::new(Mutex::new(RateLimit::default()));
        let limit = Arc::clone(&rate_limit);
        payments.always(move |execution| {
            if is_of_other_client(execution) {
                return Reply::status(200);
            }
            let mut charged = known.lock();
            if execution.method == "GET" {
                let key = execution.path().rsplit('/').next().unwrap_or_default();
                let key = key.replace("%3A", ":");
                return match charged.get(&key) {
                    Some(run) => Reply::status(200).json(&format!("{{\"run\":{run}}}")),
                    None => Reply::status(404),
                };
            }
            let mut limit = limit.lock();
            if limit.is_on && execution.run % 2 == 0 {
                limit.refused.insert(execution.run);
                return Reply::status(429).header("Retry-After", "1");
            }
            charged.insert(execution.bare_key().to_owned(), execution.run);
            match loses.swap(false, Ordering::Relaxed) {
                true => Reply::nothing(End::Reset),
                false => Reply::counted(execution.run),
            }
        });
        Self { payments, charged, loses_response, rate_limit }
    }

    /// While this is on, every second request gets a 429 and is not charged.
    pub fn limit_rate(&self, is_on: bool) {
        self.rate_limit.lock().is_on = is_on;
    }

    /// How many requests the rate limit has refused.
    pub fn refused(&self) -> usize {
        self.rate_limit.lock().refused.len()
    }

    /// The next charge is made, and its connection breaks before the response.
    pub fn lose_next_response(&self) {
        self.loses_response.store(true, Ordering::Relaxed);
    }

    /// A guarded `POST /v1/charges`. It has a probe, because a killed gateway leaves keys with an unknown
    /// outcome.
    pub fn policy(&self) -> Policy {
        Policy::with(&self.payments).route(Self::route())
    }

    /// The route of [`Shop::policy`].
    pub fn route() -> Route {
        let probe = "{ path = \"/v1/charges/by-key/{key}\", answer = \"probe\", after = \"1s\", \
                     completed = { status = [200] }, never_happened = { status = [404] } }";
        let route = Route::guarded("charge", CHARGES).set("lease", "\"1s\"").set("probe", probe);
        // The relay and the consumer must cope with `in-progress`, and choose their own pause after a bare 503.
        route.without_waiting().set("settle", "{ require_evidence = false }")
    }

    /// How many charges there were.
    pub fn charged(&self) -> usize {
        self.charged.lock().len()
    }

    /// The charges, without the questions of probes.
    pub fn charges(&self) -> Vec<Execution> {
        let executions = self.payments.executions().into_iter();
        let limit = self.rate_limit.lock();
        executions
            .filter(|execution| !limit.refused.contains(&execution.run))
            .filter(|execution| execution.method == "POST" && !is_of_other_client(execution))
            .collect()
    }
}

/// Shows a gateway a success. After a restart, its probes free no key without one.
pub(crate) async fn charge_for_other_client(gateway: &Gateway) {
    // On a busy machine, the gateway's store can time out.
    until("a charge for another client", async || {
        let response = gateway.send(Request::post(CHARGES).key(OTHER_CLIENT).json("{}")).await;
        (response.status == 200).then_some(())
    })
    .await;
}

fn is_of_other_client(execution: &Execution) -> bool {
    execution.key().unwrap_or(execution.path()).contains(OTHER_CLIENT)
}

/// A configuration with one relay, `orders`, and more lines for it.
pub fn configuration(database: &str, gateway: &str, more: &str) -> String {
    format!(
        "[database]\nurl = {database:?}\n\n[gateway]\nurl = {gateway:?}\n\n\
         [relay.orders]\npath = {CHARGES:?}\npoll = \"20ms\"\n{more}\n"
    )
}

/// Makes a database with an outbox, from what `oncegate-events table` prints.
pub async fn database(server: &Postgres, name: &str) -> Client {
    let client = server.create(name).await;
    client.batch_execute(&EventsProcess::table()).await.expect("the table can be made");
    client
}

/// Writes an event as a service would, and gives its id.
pub async fn write(client: &Client, aggregate: &str, payload: &str) -> String {
    let insert = "INSERT INTO outbox_event (aggregate_id, event_type, payload) \
                  VALUES ($1, 'order-placed', $2::text::jsonb) RETURNING id::text";
    client.query_one(insert, &[&aggregate, &payload]).await.expect("a row can be written").get(0)
}

/// The status of a row.
pub async fn status(client: &Client, id: &str) -> String {
    let select = "SELECT status FROM outbox_event WHERE id::text = $1";
    client.query_one(select, &[&id]).await.expect("the row is there").get(0)
}

/// How many rows a table has.
pub async fn rows(client: &Client, table: &str) -> i64 {
    let count = format!("SELECT count(*) FROM {table}");
    client.query_one(&count, &[]).await.expect("the table is there").get(0)
}
