//! Fuzz tests of the server. `tests/fuzz` has the generators and the other targets.

use std::time::Duration;

use oncegate_fuzz::damaged_text;
use oncegate_plugin_host::Refusal;
use oncegate_policy::process::ProblemSettings;
use oncegate_policy::responses::ProblemForm;
use proptest::prelude::*;
use serde_json::Value;

use crate::base::problem::Problem;

fn texts(texts: &[&str]) -> Vec<Vec<u8>> {
    texts.iter().map(|text| text.as_bytes().to_vec()).collect()
}

proptest! {
    /// With any text from a caller or a plugin, a problem is one JSON document with its status, and no
    /// header contains a line break.
    #[test]
    fn fuzz_problems(
        text in damaged_text(texts(&["The Host line is missing.", "\"}\r\nSet-Cookie: a=b"])),
        base in damaged_text(texts(&["https://docs.example.com/p/"])),
        status in 400..500_u16,
    ) {
        let refusal = Refusal { status, code: text.clone(), detail: text.clone() };
        for problem in [
            Problem::BadRequest(text.clone()),
            Problem::KeyInvalid(text.clone()),
            Problem::ScopeMissing(text.clone()),
            Problem::from(refusal),
            Problem::InProgress { status, retry_after: Duration::from_secs(u64::from(status)) },
        ] {
            let pages = ProblemSettings { base_url: Some(base.clone()), form: ProblemForm::Problem };
            let response = problem.response(&pages, None);
            let sent_status = response.status().as_u16();
            for value in response.headers().values() {
                prop_assert!(!value.as_bytes().iter().any(|byte| b"\r\n\0".contains(byte)));
            }
            let body = futures::executor::block_on(axum::body::to_bytes(response.into_body(), 1 << 20));
            let document: Value = serde_json::from_slice(&body.expect("read")).expect("JSON");
            prop_assert_eq!(&document["status"], &Value::from(sent_status));
        }
    }
}
