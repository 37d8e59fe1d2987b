//! Streams and answers with trailers. Releases up to 0.2.0 store a tombstone for them, and later
//! ones store the answer. So what a retry is owed depends on which program wrote the record.

use oncegate_test_support::live::{Reader, Version};
use oncegate_test_support::{Answer, Gateway, Request};

use crate::kinds::{Catalogue, OPERATION};
use crate::live::{Score, stop};
use crate::release::Release;
use crate::setup::{Setup, Site, write_policy};

/// Values of `X-Reply`: what the upstream answers.
const REPLIES: [&str; 3] = ["events", "events-and-trailers", "trailers"];

/// Tests an upgrade and, if the release promises one, a rollback. Prints what is broken.
pub async fn run(release: &Release, catalogue: &Catalogue, score: &mut Score) {
    let policy = tempfile::tempdir().expect("a temporary directory can be made");
    write_policy(catalogue, policy.path());
    let summary = |answer: &Answer| summary(release, answer);
    let setups = ["embedded", "redis-sealed-two-secrets", "postgres"].map(Setup::named);
    for setup in setups.into_iter().filter(|setup| setup.fits(release)) {
        let site = Site::new(setup, policy.path()).await;
        let mut judge = |way: &str, reply: &str, retry: &Answer, owed: &Answer| {
            let runs = site.service.runs(&format!("{way}: {reply}"));
            if (summary(retry), runs) == (summary(owed), 1) {
                score.kept += 1;
            } else {
                let (version, is, owed) = (&release.version, summary(retry), summary(owed));
                let place = format!("{version}, {}, {way}: {reply}", setup.name);
                println!("BROKEN {place}: {is} after {runs} executions, not {owed}");
                score.broken += 1;
            }
        };

        let mut gateway = site.release(release).start().await;
        for way in ["old then new", "new then old"] {
            let mut owed = Vec::new();
            for reply in REPLIES {
                send(&gateway, way, reply).await;
                owed.push(send(&gateway, way, reply).await);
            }
            stop(gateway).await;
            gateway = match way {
                "old then new" => site.today(setup.new).await.expect("today's program starts"),
                _ => site.release(release).start().await,
            };
            for (reply, owed) in REPLIES.into_iter().zip(&owed) {
                judge(way, reply, &send(&gateway, way, reply).await, owed);
            }
            if !release.both_ways {
                break;
            }
        }
    }
}

async fn send(gateway: &Gateway, way: &str, reply: &str) -> Answer {
    let operation = format!("{way}: {reply}");
    let request = Request::post("/raw/x")
        .key(operation.replace([' ', ':'], "-"))
        .header("X-Account", "a")
        .header(OPERATION, operation)
        .header("X-Reply", reply)
        .header("TE", "trailers");
    Reader::open(Version::Http1, gateway.address(), &request).await.finish().await
}

/// What both programs must agree on. Releases up to 0.2.0 leave out the trailers of today's record,
/// but must not send them as headers.
fn summary(release: &Release, answer: &Answer) -> String {
    let content = match answer.header("Content-Type") {
        Some("application/problem+json") => answer.problem().code,
        _ => answer.text(),
    };
    let leaks = answer.headers.0.iter().any(|(_, value)| value.ends_with(b"the-sum"));
    let leak = if leaks { " with a trailer among its headers" } else { "" };
    let trailer = answer.trailers.one("X-Sum").filter(|_| !release.is_before("0.3.0"));
    format!("{} {:?} {content:?} {trailer:?}{leak}", answer.status, answer.outcome())
}
