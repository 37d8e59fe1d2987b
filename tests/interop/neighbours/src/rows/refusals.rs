//! Services that refuse a request before they have read its body.

use std::fs;

use oncegate_test_support::Upstream;
use oncegate_test_support::program::Program;
use oncegate_test_support::score::Score;

use crate::curl::{Curl, Responses};
use crate::guard::{Guard, PAYMENTS, base_with};
use crate::programs::{GUNICORN, HAPROXY, JETTY};
use crate::row::{Case, Row};

pub(super) const ROWS: [Row; 1] = [Row {
    id: "E33",
    situation: "the service refuses an upload of 5 MB by its head and closes",
    cases: &[
        Case::quick(&[&HAPROXY], |programs| Box::pin(refuses(programs[0]))),
        Case::full(&[&GUNICORN], |programs| Box::pin(refuses(programs[0]))),
        Case::full(&[&JETTY], |programs| Box::pin(refuses(programs[0]))),
    ],
}];

/// It is a race whether the response or the close is noticed first.
const UPLOADS: usize = 25;

async fn refuses(program: &Program) -> Score {
    let service = Upstream::start().await;
    let port = service.address().port().to_string();
    let server = program.start_with(&[("service", &port)]).await.expect("the server starts");
    let policy = base_with(&server.url(), "", &[("max_body", "\"8MiB\"")]);
    // The base policy's path, where the server has the one that it refuses.
    let guard = Guard::start(policy.to_string().replace(PAYMENTS, "/refused")).await;
    let body = tempfile::NamedTempFile::new().expect("a file can be made");
    fs::write(body.path(), vec![b'x'; 5_000_000]).expect("it can be written");
    let upload = format!("@{}", body.path().display());
    let mut responses = Vec::new();
    for number in 0..UPLOADS {
        let url = format!("{}/refused", guard.gateway.url());
        let request = Curl::to(&url, &["--data-binary", &upload, "--header", "Expect:"])
            .header("X-Api-Key: customer")
            .header(&format!("Idempotency-Key: upload-{number}"));
        responses.push(request.send().await);
    }
    let refused = responses.iter().all(|response| response.status == 403);
    Score::of("the upload", 0, service.runs()).sees(refused, Responses(responses))
}
