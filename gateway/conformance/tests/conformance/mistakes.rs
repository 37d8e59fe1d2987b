//! Runs the cases against the example service. Without a mistake it passes all. With one, it fails
//! only the case of that name. Its clock is frozen, so the results do not depend on the machine.

use std::collections::HashMap;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use oncegate_conformance::cases::{self, Case};
use oncegate_conformance::description::Change;
use oncegate_conformance::example::{DESCRIPTION, Example, Settings};
use oncegate_conformance::http1::Cut;
use oncegate_conformance::run::{Limits, Outcome, Report, run};
use oncegate_conformance::trial::Clock;
use oncegate_conformance::{Description, Level, report};
use parking_lot::Mutex;

/// Most of a run is waiting.
const THREADS: usize = 4;
/// Longer than a client goes on asking while it is told to wait.
const RETENTION: Duration = Duration::from_secs(60);

fn tried(mistake: Option<&str>) -> Report {
    tried_as(mistake, |_| {})
}

fn tried_as(mistake: Option<&str>, change: impl FnOnce(&mut Description)) -> Report {
    let settings = Settings {
        mistake: mistake.map(str::to_owned),
        retention: RETENTION,
        stands_still: true,
        ..Settings::default()
    };
    let example = Example::start("127.0.0.1:0", settings).expect("a free port");
    let text = example.description(&format!("http://{}", example.address()));
    let mut description: Description = toml::from_str(&text).expect("a description");
    description.key.retention = Some(RETENTION);
    change(&mut description);
    let description = description.complete().expect("a whole description");
    let limits = Limits { wait: 2 * RETENTION, ..Limits::default() };
    run(&description, &limits, &example).expect("a server that can be tried")
}

fn not_passed(report: &Report) -> Vec<String> {
    let open = report.tried.iter().filter(|tried| tried.outcome != Outcome::Passed);
    open.map(|tried| format!("{} ({:?}: {})", tried.case.id, tried.outcome, tried.saw)).collect()
}

#[test]
fn a_server_without_a_mistake_passes_every_case() {
    let report = tried(None);
    assert_eq!(not_passed(&report), [""; 0]);
    assert_eq!(report.level, Some(Level::Standard));
}

/// What a server with this mistake loses, unless it is just that.
fn loses_something_else(case: &Case) -> Option<String> {
    let report = tried(Some(case.id));
    let failed = report.tried.iter().filter(|tried| tried.outcome == Outcome::Failed);
    let failed: Vec<&str> = failed.map(|tried| tried.case.id).collect();
    let is_right = failed == [case.id] && report.level < Some(case.level);
    (!is_right).then(|| format!("{}: {:?}, {:#?}", case.id, report.level, not_passed(&report)))
}

#[test]
fn a_server_with_one_mistake_loses_the_case_of_that_name_and_no_other() {
    let all: Vec<&Case> = cases::all().collect();
    let wrong: Vec<String> = thread::scope(|scope| {
        let parts = all.chunks(all.len().div_ceil(THREADS));
        let check = |part: &[&Case]| -> Vec<String> {
            part.iter().filter_map(|case| loses_something_else(case)).collect()
        };
        let running: Vec<_> = parts.map(|part| scope.spawn(move || check(part))).collect();
        running.into_iter().flat_map(|thread| thread.join().expect("no panic")).collect()
    });
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

fn outcome(report: &Report, case: &str) -> Outcome {
    report.tried.iter().find(|tried| tried.case.id == case).expect(case).outcome
}

#[test]
fn without_a_count_there_is_no_level_and_failures_are_still_found() {
    let report = tried_as(None, |description| description.count = None);
    assert_eq!(report.level, Some(Level::None));
    for case in ["draft-retry", "key-empty", "together-once", "cut-answer", "time-kept"] {
        assert_eq!(outcome(&report, case), Outcome::Untried, "{case}");
    }
    let report = tried_as(Some("draft-retry"), |description| description.count = None);
    assert_eq!(outcome(&report, "draft-retry"), Outcome::Failed);
}

const ABOUT_RUNNING: [&str; 4] =
    ["together-once", "together-answers", "together-afterwards", "cut-answer"];

#[test]
fn without_a_slow_operation_no_case_about_running_requests_passes() {
    let report = tried_as(None, |description| description.slow = None);
    assert_eq!(report.level, Some(Level::Repeat));
    for case in ABOUT_RUNNING {
        assert_eq!(outcome(&report, case), Outcome::Untried, "{case}");
    }
}

/// Waits for the example to finish where the tool would wait for a time, and measures as the tool does.
struct MeasuringClock(Example);

impl Clock for MeasuringClock {
    fn pause(&self, time: Duration) {
        self.0.pause(time);
    }

    fn head_start(&self, cut: Cut) {
        self.0.head_start(cut);
        self.0.pause(Duration::ZERO);
    }

    fn meet(&self, requests: usize) {
        self.0.meet(requests);
    }
}

#[test]
fn a_slow_operation_that_is_answered_at_once_shows_nothing() {
    let example = Example::start("127.0.0.1:0", Settings::default()).expect("a free port");
    let text = example.description(&format!("http://{}", example.address()));
    let mut description: Description = toml::from_str(&text).expect("a description");
    description.slow = Some(Change::default());
    let limits = Limits { only: ABOUT_RUNNING.map(str::to_owned).into(), ..Limits::default() };
    let description = description.complete().expect("a whole description");
    let report =
        run(&description, &limits, &MeasuringClock(example)).expect("a server that can be tried");
    assert_eq!(report.count(Outcome::Untried), ABOUT_RUNNING.len(), "{:#?}", report.tried);
}

#[test]
fn a_description_cannot_leave_out_what_a_level_promises() {
    let without = |group: &str| {
        tried_as(None, |description| {
            description.does_not_apply.insert(group.to_owned(), "we say so".to_owned());
        })
    };
    assert_eq!(without("together").level, Some(Level::Repeat));
    let one_client = without("tenants");
    assert_eq!(one_client.level, Some(Level::Standard));
    assert!(report::text(&one_client).contains("says nothing about: tenants-same-request, "));
}

#[test]
fn another_operation_that_is_always_refused_shows_nothing() {
    let report = tried_as(None, |description| {
        let body = Some("{\"amount\": -1}".to_owned());
        description.elsewhere = Some(Change { body, ..Change::default() });
    });
    assert_eq!(outcome(&report, "body-other-path"), Outcome::Untried);
}

/// A server that replays the stored response of a key to anybody, and then runs the operation all the same.
/// Those executions end when time passes.
#[derive(Clone, Default)]
struct RunsAgain(Arc<Mutex<Payments>>);

#[derive(Default)]
struct Payments {
    responses: HashMap<String, usize>,
    /// Each with its client and its body.
    done: Vec<(String, String)>,
    running: Vec<(String, String)>,
}

impl Clock for RunsAgain {
    fn pause(&self, _: Duration) {
        let payments = &mut *self.0.lock();
        payments.done.append(&mut payments.running);
    }
}

impl RunsAgain {
    fn serve(&self, mut connection: &TcpStream) {
        let mut reader = BufReader::new(connection);
        let lines = reader.by_ref().lines().map_while(Result::ok);
        let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
        let header =
            |name| head.iter().find_map(|line| line.strip_prefix(name)).unwrap_or_default();
        let mut body = String::new();
        let length = header("Content-Length: ").parse().unwrap_or(0);
        reader.take(length).read_to_string(&mut body).expect("a body");
        let client = header("X-Api-Key: ").to_owned();
        let payments = &mut *self.0.lock();
        let key = header("Idempotency-Key: ");
        let number =
            if let Some((reference, _)) = header("GET /payments?reference=").split_once(' ') {
                payments
                    .done
                    .iter()
                    .filter(|(own, body)| *own == client && body.contains(reference))
                    .count()
            } else if let Some(stored) = payments.responses.get(key) {
                payments.running.push((client, body));
                *stored
            } else {
                payments.done.push((client, body));
                payments.responses.insert(key.to_owned(), payments.done.len());
                payments.done.len()
            };
        write!(connection, "HTTP/1.1 200 OK\r\nContent-Length: 4\r\n\r\n{number:4}")
            .expect("written");
    }
}

#[test]
fn a_server_that_replays_and_runs_again_fails_and_its_leak_stands_first() {
    let (server, listener) =
        (RunsAgain::default(), TcpListener::bind("127.0.0.1:0").expect("a port"));
    let mut description: Description = toml::from_str(DESCRIPTION).expect("a description");
    description.target = format!("http://{}", listener.local_addr().expect("an address"));
    let serving = server.clone();
    thread::spawn(move || listener.incoming().flatten().for_each(|one| serving.serve(&one)));
    let only = ["draft-retry", "key-empty", "tenants-same-request"];
    let limits = Limits { only: only.map(str::to_owned).into(), ..Limits::default() };
    let description = description.complete().expect("a whole description");
    let found = run(&description, &limits, &server).expect("a server that can be tried");
    let failed: Vec<&str> = found.failures().iter().map(|tried| tried.case.id).collect();
    assert_eq!(failed, ["tenants-same-request", "draft-retry", "key-empty"]);
    assert!(
        report::text(&found).starts_with("\nFailed, the worst first\n  ✗ tenants-same-request")
    );
    let directory = tempfile::tempdir().expect("a directory");
    report::write_all(&found, directory.path()).expect("written");
    let badge = std::fs::read_to_string(directory.path().join("badge.svg")).expect("a badge");
    assert!(badge.contains(", leaks"), "{badge}");
}
