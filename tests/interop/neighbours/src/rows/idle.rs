//! Servers that close an idle connection just as a request comes over it.

use std::net::SocketAddr;
use std::time::Duration;

use futures::future::join_all;
use oncegate_test_support::program::{Program, Running};
use oncegate_test_support::proxy::{FaultProxy, Network};
use oncegate_test_support::score::Score;
use oncegate_test_support::wait::until;
use oncegate_test_support::{Connection, Request};

use crate::curl::succeeded;
use crate::guard::{Guard, PAYMENTS, base_with};
use crate::programs::{APACHE, GUNICORN, NGINX, NODE, UVICORN};
use crate::row::{Case, Row};

pub(super) const ROWS: [Row; 1] = [Row {
    id: "E24",
    situation: "the service closes an idle connection just as a payment comes",
    cases: &[
        Case::quick(&[&NODE], |programs| Box::pin(closes(programs[0], ""))),
        // Its idle timeout is two seconds, and it does not announce that.
        Case::full(&[&GUNICORN], |programs| {
            Box::pin(closes(programs[0], "keepalive_timeout = \"1s\""))
        }),
        Case::full(&[&UVICORN], |programs| Box::pin(closes(programs[0], ""))),
        Case::quick(&[&APACHE], |programs| Box::pin(closes(programs[0], ""))),
        Case::quick(&[&NGINX], |programs| Box::pin(closes(programs[0], ""))),
    ],
}];

/// Connections that are idle at the same time.
const IDLE: usize = 10;

/// Sends a payment on each connection while one side has closed it and the other does not know yet.
async fn closes(program: &Program, upstream: &str) -> Score {
    // nginx announces its keep-alive timeout in each response.
    let server = program.start_with(&[("patience", "3s 3s")]).await.expect("the server starts");
    let far = distant(server.address());
    let policy = base_with(&format!("http://{}", far.address()), upstream, &[]);
    let guard = Guard::start(policy).await;
    let careless = tokio::spawn(careless(server.address()));
    let clients = join_all((0..IDLE).map(|_| guard.gateway.connect())).await;
    let warm = |(number, mut client): (usize, Connection)| async move {
        let response = client.exchange(&payment(&format!("warm-{number}"))).await;
        (client, succeeded(&response))
    };
    let warmed = join_all(clients.into_iter().enumerate().map(warm)).await;
    let (clients, succeeded): (Vec<_>, Vec<_>) = warmed.into_iter().unzip();

    let mut sent = Vec::new();
    for (number, client) in clients.into_iter().enumerate() {
        far.until_closed(number + 1).await;
        sent.push(tokio::spawn(insist(client, format!("late-{number}"))));
    }
    let mut wrong = Vec::new();
    for sent in sent {
        wrong.extend(sent.await.expect("the client lives").err());
    }
    let lost = careless.await.expect("the careless client lives");
    let is_warm = |run: &&String| run.starts_with("warm");
    let runs = until("the service to write down what it executed", async || {
        let runs = ledger(&server);
        (runs.iter().filter(is_warm).count() >= IDLE).then_some(runs)
    })
    .await;
    let late = (0..IDLE).map(|number| format!("late-{number}"));
    let counts = late.map(|key| runs.iter().filter(|run| **run == key).count());
    counts
        .fold(Score::default(), |score, count| score.and("a late payment", 1, count))
        .sees(succeeded.iter().all(|succeeded| *succeeded), "a first payment failed")
        .sees(
            wrong.is_empty(),
            format!("{} of {IDLE} clients saw {}", wrong.len(), wrong.join(", ")),
        )
        .sees(lost > 0, "the race did not happen to a careless client either")
}

/// A proxy with enough latency for a client to send a request while the server's FIN is under way.
fn distant(server: SocketAddr) -> FaultProxy {
    let network = Network { latency: Duration::from_millis(50), ..Network::default() };
    FaultProxy::start_with(server, network)
}

fn payment(key: &str) -> Request {
    Request::post(PAYMENTS).key(format!("\"{key}\"")).header("X-Api-Key", "customer").json("{}")
}

/// Sends a payment until it succeeds; the error is what the client was told instead.
async fn insist(mut client: Connection, key: String) -> Result<(), String> {
    let mut told = Vec::new();
    for _ in 0..3 {
        let response = client.exchange(&payment(&key)).await;
        if succeeded(&response) {
            return Ok(());
        }
        told.push(format!("{} {}", response.status, response.outcome().unwrap_or("-")));
    }
    Err(told.join(", "))
}

/// Counts the requests lost by a client that keeps connections as long as the server does. This
/// proves that the race occurs in this setup.
async fn careless(server: SocketAddr) -> usize {
    let far = distant(server);
    let mut connections = Vec::new();
    for _ in 0..IDLE {
        let mut connection = Connection::to(far.address()).await;
        connection.exchange(&payment("careless")).await;
        connections.push(connection);
    }
    for nth in 1..=IDLE {
        let closed = far.until_closed(nth).await - 1;
        // The expected result is a closed connection.
        let _ = connections[closed].send(&payment("careless")).await;
        let _ = connections[closed].response("POST").await;
    }
    far.crossed()
}

fn ledger(server: &Running) -> Vec<String> {
    let is_quote = |letter: char| letter == '"' || letter == '\\';
    let runs = String::from_utf8_lossy(&server.file("runs")).into_owned();
    runs.lines().map(|line| line.replace("\\x22", "").trim_matches(is_quote).to_owned()).collect()
}
