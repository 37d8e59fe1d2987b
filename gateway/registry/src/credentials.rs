//! Finds the credentials for a server in the Docker configuration, or asks the helper that it names.
//!
//! The file is read each time a server asks for credentials, so it may be replaced at any time. No
//! error repeats anything from the file or from a helper's output.

use std::path::PathBuf;
use std::process::Stdio;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use oncegate_config::files::read_text;
use serde_json::Value;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::process::Command;

use crate::address::DOCKER_HUB;
use crate::error::{Error, blocking, quoted};

/// The limit of the file, and of a helper's output.
const BYTES_MAX: u64 = 4 << 20;

/// The name under which `docker login` stores the credentials for Docker Hub.
const DOCKER_HUB_LOGIN: &str = "https://index.docker.io/v1/";

/// A helper gives this user name with an identity token.
const TOKEN_USER: &str = "<token>";

/// No `Debug`: all variants hold secrets.
#[derive(Clone, PartialEq, Eq)]
pub(crate) enum Credentials {
    Password {
        user: String,
        password: String,
    },
    /// An OAuth 2 refresh token, which the token service exchanges for an access token.
    IdentityToken(String),
    /// An access token for the registry itself.
    RegistryToken(String),
}

/// Finds `config.json` in `DOCKER_CONFIG` or `~/.docker`. A Kubernetes pull secret that is mounted there is
/// named `.dockerconfigjson`. `DOCKER_CONFIG` may also be the file itself.
fn config_file() -> Option<PathBuf> {
    let variable =
        |name| std::env::var_os(name).filter(|value| !value.is_empty()).map(PathBuf::from);
    let place = variable("DOCKER_CONFIG").or_else(|| Some(variable("HOME")?.join(".docker")))?;
    let candidates = [place.join("config.json"), place.join(".dockerconfigjson"), place];
    candidates.into_iter().find(|path| path.is_file())
}

/// The credentials for a path on a server (`HOST` or `HOST:PORT`). `None` if there are none.
pub(crate) async fn find(server: &str, path: &str) -> Result<Option<Credentials>, Error> {
    let read = || config_file().map(|file| (read_text(&file, BYTES_MAX), file));
    let Some((text, file)) = blocking(read).await? else { return Ok(None) };
    let invalid = |rule: String| Error::temporary(format!("{}: {rule}", file.display()));
    let text = text.map_err(|error| invalid(error.message))?;
    if text.trim().is_empty() {
        return Ok(None);
    }
    let config: Value = serde_json::from_str(&text).map_err(|error| {
        invalid(format!("line {}, column {}: must be JSON", error.line(), error.column()))
    })?;
    let written = entry(&config["auths"], server, path).map(written).transpose();
    let written = written.map(Option::flatten).map_err(|rule| invalid(rule.to_owned()));
    let helper = entry(&config["credHelpers"], server, path).unwrap_or(&config["credsStore"]);
    let Some(helper) = helper.as_str().filter(|name| !name.is_empty()) else { return written };
    match (ask_helper(helper, server).await, written) {
        (Ok(Some(credentials)), _) => Ok(Some(credentials)),
        // A file that was copied from a desktop names a helper that this machine lacks.
        (Err(_), Ok(Some(credentials))) => Ok(Some(credentials)),
        (Err(rule), Ok(None) | Err(_)) => Err(invalid(rule)),
        (Ok(None), written) => written,
    }
}

/// The most specific entry of `auths` or `credHelpers` for this server and path. The name of an entry may be a
/// URL, and may end with a prefix of the path, as in `ghcr.io/acme`.
fn entry<'a>(members: &'a Value, server: &str, path: &str) -> Option<&'a Value> {
    let canonical = |server: &str| {
        let server = server.strip_suffix(":443").unwrap_or(server).to_ascii_lowercase();
        if DOCKER_HUB.contains(&server.as_str()) { DOCKER_HUB[0].to_owned() } else { server }
    };
    let server = canonical(server);
    let path = format!("{path}/");
    let matching = members.as_object()?.iter().filter_map(|(name, entry)| {
        let name = name.split_once("://").map_or(name.as_str(), |(_, rest)| rest);
        let (host, prefix) = name.split_once('/').unwrap_or((name, ""));
        let prefix = prefix.trim_end_matches('/');
        let prefix = if matches!(prefix, "v1" | "v2") { "" } else { prefix };
        let is_below = prefix.is_empty() || path.starts_with(&format!("{prefix}/"));
        let is_filled = entry.as_object().is_none_or(|fields| !fields.is_empty());
        (canonical(host) == server && is_below && is_filled).then_some((prefix.len(), entry))
    });
    matching.max_by_key(|(length, _)| *length).map(|(_, entry)| entry)
}

fn text(object: &Value, name: &str) -> Option<String> {
    object[name].as_str().filter(|text| !text.is_empty()).map(str::to_owned)
}

/// Reads the credentials that are written in an entry of `auths`.
fn written(entry: &Value) -> Result<Option<Credentials>, &'static str> {
    if let Some(token) = text(entry, "registrytoken") {
        return Ok(Some(Credentials::RegistryToken(token)));
    }
    if let Some(token) = text(entry, "identitytoken") {
        return Ok(Some(Credentials::IdentityToken(token)));
    }
    let Some(mut encoded) = text(entry, "auth") else {
        let pair = text(entry, "username").zip(text(entry, "password"));
        return Ok(pair.map(|(user, password)| Credentials::Password { user, password }));
    };
    // `echo USER:PASSWORD | base64` wraps its output, and encodes a final line break.
    encoded.retain(|character| !character.is_ascii_whitespace() && character != '=');
    let decoded =
        STANDARD_NO_PAD.decode(encoded).ok().and_then(|bytes| String::from_utf8(bytes).ok());
    let pair =
        decoded.as_deref().and_then(|text| text.trim_end_matches(['\r', '\n']).split_once(':'));
    let (user, password) = pair.ok_or("`auth` must be USER:PASSWORD in base64")?;
    Ok(Some(Credentials::Password { user: user.to_owned(), password: password.to_owned() }))
}

/// Runs `docker-credential-NAME get`. The caller's timeout ends it.
async fn ask_helper(name: &str, server: &str) -> Result<Option<Credentials>, String> {
    let program = format!("docker-credential-{name}");
    let failed = |why: String| format!("the credential helper {} {why}", quoted(&program));
    if name.contains('/') {
        return Err(failed("must be an executable on the PATH".to_owned()));
    }
    let server = if DOCKER_HUB.contains(&server) { DOCKER_HUB_LOGIN } else { server };
    let running = async {
        let mut command = Command::new(&program);
        command.arg("get").stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null());
        let mut child = command.kill_on_drop(true).spawn()?;
        if let Some(mut input) = child.stdin.take() {
            // A helper may answer without reading.
            drop(input.write_all(server.as_bytes()).await);
        }
        let mut printed = String::new();
        if let Some(output) = child.stdout.take() {
            output.take(BYTES_MAX).read_to_string(&mut printed).await?;
        }
        std::io::Result::Ok((child.wait().await?, printed))
    };
    let (status, printed) =
        running.await.map_err(|error| failed(format!("cannot run: {error}")))?;
    if !status.success() {
        let has_none = printed.contains("credentials not found");
        return if has_none { Ok(None) } else { Err(failed(format!("failed ({status})"))) };
    }
    let response: Value =
        serde_json::from_str(&printed).map_err(|_| failed("printed no JSON".to_owned()))?;
    let user = text(&response, "Username").unwrap_or_default();
    Ok(text(&response, "Secret").map(|secret| match user == TOKEN_USER {
        true => Credentials::IdentityToken(secret),
        false => Credentials::Password { user, password: secret },
    }))
}

#[cfg(test)]
mod tests {
    use base64::engine::general_purpose::STANDARD;
    use proptest::prelude::*;
    use serde_json::json;

    use super::*;

    #[test]
    fn the_most_specific_entry_of_the_same_host_and_port_is_used() {
        let auths = json!({
            "https://index.docker.io/v1/": 1, "GHCR.io": 2, "ghcr.io/acme": 3, "https://ghcr.io": {},
            "http://registry:5000/v2/": 4,
        });
        for (server, path, expected) in [
            ("registry-1.docker.io", "library/key", Some(1)),
            ("ghcr.io", "acme-two/key", Some(2)),
            ("ghcr.io:443", "acme/key", Some(3)),
            ("registry:5000", "key", Some(4)),
            ("registry", "key", None),
            ("ghcr.io.example.com", "acme/key", None),
        ] {
            assert_eq!(entry(&auths, server, path).and_then(Value::as_i64), expected, "{server}");
        }
    }

    #[test]
    fn each_form_of_an_entry_is_read() {
        let password = || Credentials::Password { user: "me".into(), password: "a:b".into() };
        for (entry, expected) in [
            (json!({ "auth": STANDARD.encode("me:a:b") }), Some(password())),
            (json!({ "auth": STANDARD.encode("me:a:b\n") + "\n" }), Some(password())),
            (json!({ "username": "me", "password": "a:b", "auth": "" }), Some(password())),
            (
                json!({ "auth": STANDARD.encode("0:"), "identitytoken": "t" }),
                Some(Credentials::IdentityToken("t".into())),
            ),
            (json!({ "email": "me@example.com" }), None),
        ] {
            assert!(written(&entry) == Ok(expected), "{entry}");
        }
        assert!(written(&json!({ "auth": "me:plain" })).is_err());
    }

    proptest! {
        #[test]
        fn fuzz_an_entry_never_serves_another_server(name in "(?s).{0,30}", auth in "(?s).{0,30}") {
            let auths = json!({ format!("other.example/{name}").replace("://", ""): { "auth": auth } });
            prop_assert!(entry(&auths, "ghcr.io", &name).is_none());
            let found = written(&json!({ "auth": auth }));
            prop_assert_eq!(matches!(found, Ok(None)), auth.is_empty());
        }
    }
}
