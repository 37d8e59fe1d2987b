//! Sends the table of byte sequences through a gateway to one origin.
//!
//! After each sequence the same client sends a harmless request. It must get the response to that
//! request, and the origin must have received exactly the expected requests and then this one. This
//! detects request smuggling and misdirected responses.

use std::io;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use oncegate_test_support::http1::{Connection, Request};
use oncegate_test_support::policy::{Policy, Route};
use oncegate_test_support::response::Response;
use oncegate_test_support::{Gateway, Store, StoreKind};

use super::corpus::{Case, Expected};
use super::origin::{Origin, OriginRequest};

/// The timeout for one response, and for the origin's last log lines. Only a failing case reaches it.
const TIMEOUT: Duration = Duration::from_secs(10);
const POLL_EVERY: Duration = Duration::from_millis(50);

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

    fn path(self, case: &Case) -> String {
        format!("/{}/{}", self.folder(), case.line)
    }

    fn expected(self, case: &Case) -> &[Expected] {
        match self {
            Self::Guarded => &case.guarded,
            Self::Streamed => &case.streamed,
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

/// One case on one kind of route.
struct Attempt<'a> {
    case: &'a Case,
    way: RouteKind,
    /// What the client got. The error describes a failure.
    statuses: Result<Vec<u16>, String>,
    /// What the origin has reported for it so far.
    asked: Vec<Result<OriginRequest, String>>,
}

/// Tries every case with this origin behind a gateway of its own.
pub async fn run(cases: &[Case], origin: &mut Origin) -> TableResult {
    let store = Store::start(StoreKind::Embedded);
    let gateway = Gateway::start(&store, policy(origin.address())).await;
    let mut attempts = Vec::new();
    for case in cases {
        for way in RouteKind::BOTH {
            let after = format!("/streamed/after-{}-{}", way.folder(), case.line);
            let statuses = send(gateway.address(), case, way, &after).await;
            let asked = match statuses {
                Ok(_) => origin.until_request(&after).await,
                Err(_) => origin.take(),
            };
            attempts.push(Attempt { case, way, statuses, asked: Vec::new() });
            assign(asked, &mut attempts);
        }
    }
    let deadline = Instant::now() + TIMEOUT;
    loop {
        assign(origin.take(), &mut attempts);
        let tally = tally(&attempts, origin);
        // A line that is missing may still be written.
        if tally.findings.is_empty() || Instant::now() > deadline {
            return tally;
        }
        tokio::time::sleep(POLL_EVERY).await;
    }
}

/// Gives each request to the attempt whose path it has, and any other to the latest attempt.
///
/// The order of a log proves nothing. A server with threads logs an aborted request when it notices the
/// abort, which on a busy machine is after the requests of later cases.
fn assign(requests: Vec<Result<OriginRequest, String>>, attempts: &mut [Attempt<'_>]) {
    for request in requests {
        let is_owner = |attempt: &Attempt<'_>| {
            request.as_ref().is_ok_and(|request| is_below(request, &attempt.way.path(attempt.case)))
        };
        if let Some(owner) = attempts.iter().rposition(is_owner).or(attempts.len().checked_sub(1)) {
            attempts[owner].asked.push(request);
        }
    }
}

fn tally(attempts: &[Attempt<'_>], origin: &Origin) -> TableResult {
    let mut tally = TableResult::default();
    for of_case in attempts.chunks(RouteKind::BOTH.len()) {
        let before = tally.findings.len();
        for attempt in of_case {
            if let Err(finding) = attempt.check(origin) {
                let (name, way, case) = (origin.name(), attempt.way.folder(), attempt.case);
                let Case { line, name: case, .. } = case;
                tally.findings.push(format!("{name}, {way}, line {line} ({case}): {finding}"));
            }
        }
        tally.tried += 1;
        tally.passed += usize::from(tally.findings.len() == before);
    }
    tally
}

impl Attempt<'_> {
    /// The error describes the failure.
    fn check(&self, origin: &Origin) -> Result<(), String> {
        let (expected, statuses) = (self.way.expected(self.case), self.statuses.clone()?);
        let asked = self.asked.iter().cloned().collect::<Result<Vec<_>, _>>()?;
        only_own(&asked, &self.way.path(self.case))?;
        match origin {
            Origin::Strict(_) => judge(expected, &statuses).and_then(|()| told(expected, &asked)),
            Origin::Server(_) => counted(expected, &asked, &statuses, self.way),
        }
    }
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

/// Sends one case on one kind of route, and then a GET for `after`. Returns the statuses that the case got.
async fn send(
    gateway: SocketAddr,
    case: &Case,
    way: RouteKind,
    after: &str,
) -> Result<Vec<u16>, String> {
    let (path, expected) = (way.path(case), way.expected(case));
    let mut client = Connection::try_to(gateway).await.map_err(|error| error.to_string())?;
    // A gateway may reject and close before everything is sent, so only the response counts.
    let _ = client.send_bytes(&case.bytes(&path)).await;
    if case.leaves {
        let _ = client.finish_sending().await;
    }
    let mut statuses = Vec::new();
    for _ in 0..expected.len().max(usize::from(case.leaves)) {
        match read(&mut client).await {
            Ok(response) => statuses.push(response.status),
            Err(_) => break,
        }
    }
    let closed = case.leaves || expected.last() == Some(&Expected::Refused(400));
    own_response(gateway, client, after, closed).await.map(|()| statuses)
}

async fn read(client: &mut Connection) -> io::Result<Response> {
    // No response here has a body that depends on the method.
    let response = tokio::time::timeout(TIMEOUT, client.response("GET")).await;
    response.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()))
}

/// Sends a harmless request on the same connection, or on a new one if that was closed.
async fn own_response(
    gateway: SocketAddr,
    mut client: Connection,
    target: &str,
    must_be_closed: bool,
) -> Result<(), String> {
    let request = Request::get(target);
    let sent = client.send(&request).await;
    let response = match read(&mut client).await {
        Ok(_) if sent.is_ok() && must_be_closed => {
            return Err("the connection went on after a refusal".to_owned());
        }
        Ok(response) => response,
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
    match response.headers.one("X-Saw") {
        Some(saw) if saw.trim_end_matches(" HTTP/1.1") == format!("GET {target}") => Ok(()),
        saw => Err(format!("the next request was answered {} for {saw:?}", response.status)),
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
    match asked.iter().find(|asked| !is_below(asked, path)) {
        Some(foreign) => Err(format!("the origin was asked {:?}", foreign.line)),
        None => Ok(()),
    }
}

/// `path` ends in the number of a line, so `/guarded/12` is not below `/guarded/1`.
fn is_below(request: &OriginRequest, path: &str) -> bool {
    let rest = request.line.split(' ').nth(1).and_then(|target| target.strip_prefix(path));
    rest.is_some_and(|rest| !rest.starts_with(|next: char| next.is_ascii_digit()))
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::edge::corpus::cases;

    #[test]
    fn a_request_that_is_logged_late_counts_for_its_own_case() {
        let attempt = |case| Attempt {
            case,
            way: RouteKind::Streamed,
            statuses: Ok(Vec::new()),
            asked: Vec::new(),
        };
        let mut cases = cases();
        (cases[0].line, cases[1].line) = (12, 1);
        let mut attempts = [attempt(&cases[0]), attempt(&cases[1])];
        let [late, own, smuggled] = ["POST /streamed/12", "GET /streamed/1?a", "GET /admin"]
            .map(|line| Ok(OriginRequest { line: line.to_owned(), body: None }));
        assign(vec![own.clone(), late.clone(), smuggled.clone()], &mut attempts);
        assert_eq!(attempts[0].asked, [late]);
        assert_eq!(attempts[1].asked, [own, smuggled]);
    }
}
