//! The operator: `oncegate keys` and the admin API of a running gateway.

use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use serde_json::Value;

use crate::gateway::{Gateway, binary};
use crate::http1::{Connection, Request};
use crate::response::Response;

/// The exit code and output of a command.
#[derive(Debug)]
pub struct CommandOutput {
    /// The exit code.
    pub code: Option<i32>,
    /// Standard output.
    pub out: String,
    /// Standard error, [without progress lines](without_progress).
    pub err: String,
}

impl CommandOutput {
    /// Standard output of a command that was told `--json`.
    #[track_caller]
    pub fn json(&self) -> Value {
        serde_json::from_str(&self.out).unwrap_or_else(|error| panic!("{error}: {self:?}"))
    }
}

/// `oncegate keys COMMAND --admin … ARGUMENTS` against this gateway.
pub fn keys(gateway: &Gateway, command: &str, arguments: &[&str]) -> CommandOutput {
    self::command(gateway, &["keys", command], arguments)
}

/// `oncegate COMMAND --admin … ARGUMENTS` against this gateway.
pub fn command(gateway: &Gateway, command: &[&str], arguments: &[&str]) -> CommandOutput {
    let admin = gateway.admin_address().to_string();
    run(Command::new(binary()).args(command).args(["--admin", &admin]).args(arguments))
}

/// Runs a command to its end.
pub fn run(command: &mut Command) -> CommandOutput {
    let Output { status, stdout, stderr } = command.output().expect("the binary runs");
    let out = String::from_utf8_lossy(&stdout).into_owned();
    CommandOutput { code: status.code(), out, err: without_progress(&stderr) }
}

/// Standard error of a command without lines such as `compiling plugins …`. A command prints them when a
/// step takes seconds, so they depend on the load of the machine.
pub fn without_progress(stderr: &[u8]) -> String {
    let is_progress = |line: &str| line.contains("compiling") && line.ends_with(" …\n");
    String::from_utf8_lossy(stderr)
        .split_inclusive('\n')
        .filter(|line| !is_progress(line))
        .collect()
}

impl Gateway {
    /// Sends one request to the admin listener. Unless it has a token, it gets the one that the gateway has generated.
    pub async fn admin(&self, request: &Request) -> Response {
        let mut request = request.clone();
        if !request.headers().has("authorization")
            && let Some(token) = self.generated_token().await
        {
            request = request.header("Authorization", format!("Bearer {token}"));
        }
        self.admin_as_stranger(&request).await
    }

    /// Sends one request to the admin listener, as it is.
    pub async fn admin_as_stranger(&self, request: &Request) -> Response {
        Connection::to(self.admin_address()).await.exchange(request).await
    }

    /// The file with the admin token that the gateway has generated, if it has.
    pub async fn token_file(&self) -> Option<&Path> {
        let file = self.token_file.get_or_init(async || {
            let response = self.admin_as_stranger(&Request::get("/token-file")).await;
            let location: Value = serde_json::from_slice(&response.body).ok()?;
            location["path"].as_str().map(PathBuf::from)
        });
        file.await.as_deref()
    }

    /// The token in [`Gateway::token_file`].
    pub async fn generated_token(&self) -> Option<String> {
        let text = std::fs::read_to_string(self.token_file().await?).ok()?;
        Some(text.trim().to_owned())
    }

    /// Posts a resolution to the admin API.
    pub async fn resolve(&self, identity: &str, asked: &str) -> Response {
        self.admin(&Request::post(&format!("/keys/{identity}/resolve")).json(asked)).await
    }

    /// The records with an unknown outcome, as the admin API lists them.
    pub async fn unknown_keys(&self) -> Vec<Value> {
        let response = self.ask("/keys").await;
        let listed: Value = serde_json::from_slice(&response.body)
            .unwrap_or_else(|error| panic!("no list ({error}): {response:?}"));
        listed["keys"].as_array().expect("a list").clone()
    }

    /// The identity of the only record with an unknown outcome.
    pub async fn the_unknown_key(&self) -> String {
        let keys = self.unknown_keys().await;
        assert_eq!(keys.len(), 1, "{keys:?}");
        keys[0]["identity"].as_str().expect("an identity").to_owned()
    }
}

/// Every line of an audit log.
pub fn audit_lines(path: &Path) -> Vec<Value> {
    let text = std::fs::read_to_string(path).expect("the audit log can be read");
    let parsed = |line: &str| serde_json::from_str(line).expect("a line of JSON");
    text.lines().map(parsed).collect()
}
