//! Compares what nginx and the gateway forward. Each request that only nginx forwards needs its reason in the
//! manual, and `nginx.txt` says which reason that is.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use oncegate_test_support::http1::Connection;
use oncegate_test_support::policy::{Policy, Route};
use oncegate_test_support::{Gateway, Store, StoreKind};

use super::corpus::Case;
use super::origin::{Origin, Strict};
use super::servers::Server;

const DIFFERENCES: &str = include_str!("nginx.txt");
const MANUAL: &str = include_str!("../../../../docs/reference/routing.md");

/// nginx waits for the rest of a request that it takes for incomplete.
const TIMEOUT: Duration = Duration::from_secs(2);

/// The result of the comparison.
#[derive(Debug, Default)]
pub struct Comparison {
    /// How many requests only nginx forwards, for a reason that the manual gives.
    pub explained: usize,
    /// The others.
    pub findings: Vec<String>,
}

/// Sends each case to nginx, and to a gateway whose one guarded route takes all paths.
pub async fn compare(cases: &[Case]) -> io::Result<Comparison> {
    let (nginx, origin) = (Server::start_nginx().await?, Origin::Strict(Strict::start().await?));
    let route = Route::guarded("write", "/{*rest}")
        .set("match", "{ path = \"/{*rest}\" }")
        .set("missing_key", "\"forward\"");
    let policy = Policy::new()
        .upstream("payments", &[&format!("http://{}", origin.address())])
        .plugin("client-key", "builtin:header-key", "{}")
        .route(route);
    let store = Store::start(StoreKind::Embedded);
    let gateway = Gateway::start(&store, policy).await;
    let (reasons, mut comparison) = (reasons(), Comparison::default());
    for case in cases.iter().filter(|case| !case.leaves) {
        let own = first_status(gateway.address(), case).await?;
        if is_success(own) || !is_success(first_status(nginx.address(), case).await?) {
            continue;
        }
        match reasons.contains_key(case.name.as_str()) {
            true => comparison.explained += 1,
            false => comparison.findings.push(format!(
                "nginx forwards line {} ({}), and the gateway answers {own:?}",
                case.line, case.name
            )),
        }
    }
    let missing = reasons.values().filter(|row| !MANUAL.contains(&format!("\n| {row} |")));
    comparison.findings.extend(missing.map(|row| format!("the manual has no row `{row}`")));
    Ok(comparison)
}

/// The row of the manual for the name of each case.
fn reasons() -> BTreeMap<&'static str, &'static str> {
    let (mut row, mut reasons) = ("", BTreeMap::new());
    for line in DIFFERENCES.lines() {
        if let Some(heading) = line.strip_prefix("## ") {
            row = heading;
        } else if !line.is_empty() && !line.starts_with('#') {
            reasons.insert(line, row);
        }
    }
    reasons
}

fn is_success(status: Option<u16>) -> bool {
    status.is_some_and(|status| (200..300).contains(&status))
}

/// `None` if there is no response.
async fn first_status(server: SocketAddr, case: &Case) -> io::Result<Option<u16>> {
    let mut client = Connection::try_to(server).await?;
    // A server may refuse and close before everything is sent.
    let _ = client.send_bytes(&case.bytes(&format!("/files/{}", case.line))).await;
    let response = tokio::time::timeout(TIMEOUT, client.response("GET")).await;
    Ok(response.ok().and_then(Result::ok).map(|response| response.status))
}
