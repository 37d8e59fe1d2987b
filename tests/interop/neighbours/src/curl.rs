//! curl as the client: sends one request, and can retry it with the same key.

use std::process::Stdio;

use oncegate_test_support::{Connection, Response};
use tokio::process::Command;

/// A request that curl sends.
#[derive(Clone, Debug)]
pub struct Curl {
    arguments: Vec<String>,
}

impl Curl {
    /// A request to this URL, with further arguments for curl.
    pub fn to(url: &str, arguments: &[&str]) -> Self {
        const ALWAYS: [&str; 6] =
            ["--silent", "--show-error", "--include", "--raw", "--noproxy", "*"];
        let all = ALWAYS.iter().chain(&["--max-time", "60"]).chain(arguments).chain([&url]);
        Self { arguments: all.copied().map(str::to_owned).collect() }
    }

    /// The same with more on the command line.
    pub fn with(mut self, arguments: &[&str]) -> Self {
        self.arguments.extend(arguments.iter().copied().map(str::to_owned));
        self
    }

    /// With this header line.
    pub fn header(self, line: &str) -> Self {
        self.with(&["--header", line])
    }

    /// With this body, which is JSON.
    pub fn json(self, body: &str) -> Self {
        self.header("Content-Type: application/json").with(&["--data-binary", body])
    }

    /// Sends it once and gives the response; the last one where curl follows a redirect.
    ///
    /// # Panics
    /// When there is no response: the gateway owes one, whatever happens behind it.
    pub async fn send(&self) -> Response {
        let mut curl = Command::new("curl");
        curl.args(&self.arguments).stdin(Stdio::null()).kill_on_drop(true);
        let output = curl.output().await.expect("curl can be run");
        let told = String::from_utf8_lossy(&output.stderr).trim().to_owned();
        assert!(output.status.success(), "{told}");
        let wire = tokio::io::join(output.stdout.as_slice(), tokio::io::sink());
        let mut wire = Connection::over(([127, 0, 0, 1], 0).into(), wire);
        let mut last = None;
        while let Ok(response) = wire.response("POST").await {
            last = Some(response);
        }
        last.expect("curl prints the answer")
    }

    /// Sends it until it succeeds, `tries` times at most, and gives all responses.
    pub async fn insist(&self, tries: usize) -> Responses {
        let mut responses = Vec::new();
        while responses.len() < tries && !responses.last().is_some_and(succeeded) {
            responses.push(self.send().await);
        }
        Responses(responses)
    }
}

/// Whether the operation was done, as far as the client can tell.
pub fn succeeded(response: &Response) -> bool {
    (200..300).contains(&response.status)
}

/// The responses to all attempts of one operation, in order.
#[derive(Debug)]
pub struct Responses(pub Vec<Response>);

impl Responses {
    /// Whether it ended well.
    pub fn succeeded(&self) -> bool {
        self.0.last().is_some_and(succeeded)
    }

    /// Whether every response reported an unknown outcome.
    pub fn are_unknown(&self) -> bool {
        self.0.iter().all(|response| response.outcome() == Some("unknown"))
    }
}

impl std::fmt::Display for Responses {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let said = |response: &Response| {
            format!("{} {}", response.status, response.outcome().unwrap_or("-"))
        };
        let told: Vec<String> = self.0.iter().map(said).collect();
        out.write_str("the client saw")?;
        for (number, same) in told.chunk_by(|one, next| one == next).enumerate() {
            let comma = if number == 0 { "" } else { "," };
            match same.len() {
                1 => write!(out, "{comma} {}", same[0])?,
                times => write!(out, "{comma} {times} times {}", same[0])?,
            }
        }
        Ok(())
    }
}
