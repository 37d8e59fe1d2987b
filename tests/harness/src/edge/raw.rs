//! Sends the table of byte sequences through a gateway to one origin.
//!
//! After each sequence the same client sends a harmless request. It must get the response to that
//! request, and the origin must have received exactly the expected requests and then this one. This
//! detects request smuggling and misdirected responses.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use super::corpus::{Case, Expected};
use super::origin::{Origin, OriginRequest};
use crate::answer::Answer;
use crate::http1::{Connection, Request};
use crate::policy::{Policy, Route};
use crate::{Gateway, Store, StoreKind};

/// The timeout for one response. Only a failing case reaches it.
const TIMEOUT: Duration = Duration::from_secs(10);

/// The two kinds of route.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum RouteKind {
    /// The body is read whole, and the operation runs once.
    Guarded,
    /// Both bodies are streamed through.
    Streamed,
}

impl RouteKind {
    const BOTH: [Self; 2] = [Self::Guarded, Self::Streamed];

    fn folder(self) -> &'static str {
        match self {
            Self::Guarded => "guarded",
            Self::Streamed => "streamed",
        }
    }
}

/// The results of the table with one origin.
#[derive(Debug, Default)]
pub struct TableResult {
    /// Cases that passed on both kinds of route.
    pub passed: usize,
    /// The number of cases.
    pub tried: usize,
    /// Descriptions of the failures.
    pub findings: Vec<String>,
}

/// Tries every case with this origin behind a gateway of its own.
pub async fn run(cases: &[Case], origin: &mut Origin) -> TableResult {
    let store = Store::start(StoreKind::Embedded);
    let gateway = Gateway::start(&store, policy(origin.address())).await;
    let mut tally = TableResult::default();
    for case in cases {
        let mut as_expected = true;
        for way in RouteKind::BOTH {
            if let Err(finding) = attempt(gateway.address(), origin, case, way).await {
                as_expected = false;
                let name = origin.name();
                tally.findings.push(format!(
                    "{name}, {}, line {} ({}): {finding}",
                    way.folder(),
                    case.line,
                    case.name
                ));
            }
        }
        tally.tried += 1;
        tally.passed += usize::from(as_expected);
    }
    tally
}

fn policy(origin: SocketAddr) -> Policy {
    let guarded = Route::guarded("once", "/guarded/{*rest}")
        .without("match")
        .set("match", "{ path = \"/guarded/{*rest}\" }")
        .set("ambiguous_paths", "\"refuse\"")
        .set("key", "[\"whole\"]");
    let streamed = Route::open("through", &[], "/streamed/{*rest}")
        .set("match", "{ path = \"/streamed/{*rest}\" }")
        .set("ambiguous_paths", "\"refuse\"");
    Policy::new()
        .upstream("payments", &[&format!("http://{origin}")])
        .fingerprint("whole", &["method", "path", "query", "body"])
        .route(guarded)
        .route(streamed)
}

/// Runs one case on one kind of route. The error describes the failure.
async fn attempt(
    gateway: SocketAddr,
    origin: &mut Origin,
    case: &Case,
    way: RouteKind,
) -> Result<(), String> {
    let path = format!("/{}/{}", way.folder(), case.line);
    let after = format!("/streamed/after-{}-{}", way.folder(), case.line);
    let expected = match way {
        RouteKind::Guarded => &case.guarded,
        RouteKind::Streamed => &case.streamed,
    };
    let mut client = Connection::try_to(gateway).await.map_err(|error| error.to_string())?;
    // A gateway may reject and close before everything is sent, so only the response counts.
    let _ = client.send_bytes(&case.bytes(&path)).await;
    if case.leaves {
        let _ = client.finish_sending().await;
    }
    let mut statuses = Vec::new();
    for _ in 0..expected.len().max(usize::from(case.leaves)) {
        match read(&mut client).await {
            Ok(answer) => statuses.push(answer.status),
            Err(_) => break,
        }
    }
    let closed = case.leaves || expected.last() == Some(&Expected::Refused(400));
    let asked = match own_answer(gateway, client, &after, closed).await {
        Ok(()) => origin.until_request(&after).await,
        // The requests that the origin has received so far belong to this case.
        Err(finding) => {
            origin.take();
            Err(finding)
        }
    };
    let asked = asked?;
    match origin {
        Origin::Strict(_) => {
            judge(expected, &statuses)?;
            only_own(&asked, &path)?;
            told(expected, &asked)
        }
        Origin::Server(_) => {
            only_own(&asked, &path)?;
            counted(expected, &asked, &statuses, way)
        }
    }
}

async fn read(client: &mut Connection) -> io::Result<Answer> {
    // No answer here has a body that depends on the method.
    let answer = tokio::time::timeout(TIMEOUT, client.answer("GET")).await;
    answer.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()))
}

/// Sends a harmless request on the same connection, or on a new one if that was closed.
async fn own_answer(
    gateway: SocketAddr,
    mut client: Connection,
    target: &str,
    must_be_closed: bool,
) -> Result<(), String> {
    let request = Request::get(target);
    let sent = client.send(&request).await;
    let answer = match read(&mut client).await {
        Ok(_) if sent.is_ok() && must_be_closed => {
            return Err("the connection went on after a refusal".to_owned());
        }
        Ok(answer) => answer,
        Err(error) if error.kind() == io::ErrorKind::TimedOut => {
            return Err("the connection is stuck".to_owned());
        }
        Err(_closed) => {
            let mut client =
                Connection::try_to(gateway).await.map_err(|error| error.to_string())?;
            client.send(&request).await.map_err(|error| error.to_string())?;
            read(&mut client).await.map_err(|error| format!("the next client: {error}"))?
        }
    };
    // Some servers append the HTTP version.
    match answer.headers.one("X-Saw") {
        Some(saw) if saw.trim_end_matches(" HTTP/1.1") == format!("GET {target}") => Ok(()),
        saw => Err(format!("the next request was answered {} for {saw:?}", answer.status)),
    }
}

/// Compares the received statuses with the table.
fn judge(expected: &[Expected], statuses: &[u16]) -> Result<(), String> {
    let fits = |(end, status): (&Expected, &u16)| match end {
        Expected::Served(_) => (200..300).contains(status),
        Expected::Refused(expected) => expected == status,
    };
    let left = expected.is_empty() && statuses.iter().all(|status| *status >= 400);
    let same = expected.len() == statuses.len() && expected.iter().zip(statuses).all(fits);
    match left || same {
        true => Ok(()),
        false => {
            let expected: Vec<String> = expected.iter().map(Expected::to_string).collect();
            Err(format!("expected {expected:?}, answered {statuses:?}"))
        }
    }
}

/// Checks that no part of a sequence became a request for another path.
fn only_own(asked: &[OriginRequest], path: &str) -> Result<(), String> {
    let own =
        |asked: &OriginRequest| asked.line.split(' ').nth(1).is_some_and(|t| t.starts_with(path));
    match asked.iter().find(|asked| !own(asked)) {
        Some(foreign) => Err(format!("the origin was asked {:?}", foreign.line)),
        None => Ok(()),
    }
}

/// Compares the requests that the strict origin received with the table.
fn told(expected: &[Expected], asked: &[OriginRequest]) -> Result<(), String> {
    let bodies = expected.iter().filter_map(|end| match end {
        Expected::Served(body) => Some(*body),
        Expected::Refused(_) => None,
    });
    match bodies.clone().eq(asked.iter().filter_map(|asked| asked.body)) {
        true => Ok(()),
        false => {
            let bodies: Vec<usize> = bodies.collect();
            Err(format!("the origin was asked {asked:?}, expected bodies of {bodies:?}"))
        }
    }
}

/// A real server must see as many requests as the strict origin. It may also see the start of a
/// streamed request that turns out malformed, and may reject one by its own rules.
fn counted(
    expected: &[Expected],
    asked: &[OriginRequest],
    statuses: &[u16],
    way: RouteKind,
) -> Result<(), String> {
    let served = expected.iter().filter(|end| matches!(end, Expected::Served(_))).count();
    let begun = usize::from(way == RouteKind::Streamed && served < expected.len().max(1));
    let refused = statuses.iter().filter(|status| **status >= 400).count();
    match (served.saturating_sub(refused)..=served + begun).contains(&asked.len()) {
        true => Ok(()),
        false => Err(format!("the origin was asked {asked:?}, expected {served} requests")),
    }
}
