//! Signed-in users: an OpenID provider, an API that checks its tokens, and a page in Chromium.
//!
//! The cases are in `programs/signed-in`. That program prints the versions, one line of JSON for each case,
//! and `end`.

use std::io;
use std::time::Duration;

use oncegate_test_support::gateway::binary;
use oncegate_test_support::score::Score;
use oncegate_test_support::suite::Runner;
use serde_json::Value;
use tokio::time::timeout;

use crate::launch::{Output, launch, not_started};

pub(crate) const NAME: &str = "signed-in";

const CASE_TIMEOUT: Duration = Duration::from_secs(300);

pub(crate) async fn run(runner: &Runner) {
    let (command, gateway) = (["node", "{programs}/signed-in/cases.js"], binary());
    let mut program = match launch(&command, &[("ONCEGATE_BIN", gateway.as_path())]).await {
        Ok(program) => program,
        Err(error) => return runner.add(NAME, "start", &Score::failed(not_started(&error))),
    };
    if let Err(error) = count(&mut program.output, runner).await {
        runner.add(NAME, "end", &Score::failed(error));
    }
    runner.print(NAME, &program.first_line);
}

async fn count(output: &mut Output, runner: &Runner) -> io::Result<()> {
    while let Some(line) = timeout(CASE_TIMEOUT, output.next_line()).await?? {
        if line == "end" {
            return Ok(());
        }
        let case: Value = serde_json::from_str(&line)?;
        let number = |name: &str| serde_json::from_value::<usize>(case[name].clone());
        let score = Score::of("the order", number("expected")?, number("executed")?);
        let score = score.sees(case["error"].is_null(), &case["error"]);
        runner.add(NAME, case["name"].as_str().unwrap_or_default(), &score);
    }
    Err(io::Error::other("the program ended before its last case"))
}
