//! Finds the address and token of the admin API in policy files, even in invalid ones.
//!
//! Operators need the admin API most when a reload has been refused. So errors in other fields are
//! ignored. If a file has a syntax error, only the lines of `[admin]` with address and token are parsed.

use std::net::SocketAddr;
use std::path::Path;

use figment::value::Dict;
use oncegate_config::error::{Place, Problems};
use oncegate_config::files::{parse, read_consistently};
use oncegate_config::format::SyntaxError;
use oncegate_config::layers::{Environment, SourceFile, layer, section};
use oncegate_config::reader::{Field, Report};
use oncegate_config::secret::{Secret, read_token_file};

use crate::document::SECTIONS;
use crate::document::settings::AdminDocument;
use crate::validate::references::resolve_path;

/// What a client needs to call the admin API.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AdminApi {
    /// The address of the admin listener.
    pub address: SocketAddr,
    /// The bearer token, if the files or the environment set one.
    pub token: Option<Secret<String>>,
}

/// Reads address and token from the files and the environment, with the gateway's defaults. Fails
/// if none of the files can be read, if one of the two is invalid, or if `token_file` cannot be read.
pub fn admin_api(files: Option<&Path>, env: &Environment) -> Result<AdminApi, Problems> {
    let AdminDocument { address, token, token_file, .. } = read_section(files, env)?;
    let report = Report::default();
    let token = token.value().map(|token| token.0).or_else(|| {
        let file = token_file.given()?;
        let token = read_token_file(&resolve_path(&file.place, file.value.as_ref()));
        token.map_err(|problem| report.problem(&file.place, problem)).ok()
    });
    report.close()?;
    Ok(AdminApi { address: address.value, token })
}

/// Like [`admin_api`], for a caller that has the token already. `token_file` is not read.
pub fn admin_address(files: Option<&Path>, env: &Environment) -> Result<SocketAddr, Problems> {
    Ok(read_section(files, env)?.address.value)
}

fn read_section(files: Option<&Path>, env: &Environment) -> Result<AdminDocument, Problems> {
    // Three kinds of error are collected separately, because each matters only in some cases: syntax errors
    // (`report`), unreadable files (`unreadable`) and invalid fields (`errors`). `close` fails if there is any.
    let report = Report::default();
    let unreadable = Report::default();
    let mut sources = Vec::new();
    for (path, text) in files.map(read_consistently).unwrap_or_default() {
        let place = Place::in_file(&path, "");
        match text {
            Ok(text) => match parse_leniently(&path, &text) {
                Ok(dict) => sources.push(SourceFile { place, dict }),
                Err(error) => report.problem(&place, error.to_string()),
            },
            Err(error) => unreadable.problem(&place, error.to_string()),
        }
    }
    if sources.is_empty() {
        unreadable.close()?;
    }
    let layers = layer(&sources, SECTIONS, env.settings(SECTIONS, &Report::default()));
    let errors = Report::default();
    let admin: AdminDocument = section("admin", &layers, &errors);
    let AdminDocument { address, token, token_file, .. } = &admin;
    // Ignore errors in the other fields of `[admin]`.
    if !address.is_valid() || matches!(token, Field::Broken) || matches!(token_file, Field::Broken)
    {
        errors.close()?;
    }
    // A syntax error in `[admin]` matters only if no other source has the address.
    if address.is_absent() {
        report.close()?;
    }
    Ok(admin)
}

/// Parses the whole file. After a syntax error, parses only [`admin_lines`].
fn parse_leniently(path: &Path, text: &str) -> Result<Dict, SyntaxError> {
    parse(path, text).or_else(|error| parse(path, &admin_lines(text)).map_err(|_| error))
}

/// Extracts the `address`, `token` and `token_file` lines of `[admin]` (TOML) or `admin:` (YAML).
fn admin_lines(text: &str) -> String {
    let without_comment =
        |line: &str| line.split('#').next().unwrap_or_default().trim_end().to_owned();
    let mut lines =
        text.lines().skip_while(|line| !matches!(&*without_comment(line), "[admin]" | "admin:"));
    let Some(first) = lines.next() else { return String::new() };
    let is_toml = first.starts_with('[');
    let begins_next_section = |line: &&str| match is_toml {
        true => line.trim_start().starts_with('['),
        false => !line.starts_with([' ', '\t', '#']) && !line.trim().is_empty(),
    };
    let is_needed = |line: &&str| {
        let line = line.trim_start();
        line.starts_with("address") || line.starts_with("token")
    };
    let needed = lines.take_while(|line| !begins_next_section(line)).filter(is_needed);
    [first].into_iter().chain(needed).collect::<Vec<_>>().join("\n")
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    fn find(files: &[(&str, &str)], env: &[(&str, &str)]) -> Result<String, String> {
        let directory = tempfile::tempdir().expect("a directory");
        for (name, text) in files {
            fs::write(directory.path().join(name), text).expect("written");
        }
        let env = env.iter().copied().collect();
        describe(admin_api(Some(directory.path()), &env))
    }

    fn describe(api: Result<AdminApi, Problems>) -> Result<String, String> {
        let api = api.map_err(|problems| problems.to_string())?;
        let token = api.token.map(|token| token.expose().clone()).unwrap_or_default();
        Ok(format!("{} {token}", api.address))
    }

    const ADMIN: &str =
        "[admin]\naddress = \"127.0.0.1:7000\" # here\ntoken = \"0123456789abcdef\"\n";

    #[test]
    fn the_admin_api_is_found_whatever_else_is_broken() {
        let here = Ok("127.0.0.1:7000 0123456789abcdef".to_owned());
        for broken in [
            "[[route]]\noperation = 1\nnonsense = true\n",
            "[upstream.u]\nendpoints = [\"http://h\n",
            "[upstream.u]\nendpoints = [\n",
            "a = = 1\n[plugin.p]\ncomponent = \"missing.wasm\"\n",
            "[admin]\n",
        ] {
            assert_eq!(find(&[("a.toml", ADMIN), ("b.toml", broken)], &[]), here, "{broken}");
            if broken != "[admin]\n" {
                for text in [format!("{broken}{ADMIN}"), format!("{ADMIN}{broken}")] {
                    assert_eq!(find(&[("a.toml", &text)], &[]), here, "{text}");
                }
            }
        }
        let yaml = "upstream: [\nadmin:\n  # for operators\n  address: 127.0.0.1:7000\n\n  token: 0123456789abcdef\nroute: }\n";
        assert_eq!(find(&[("a.yaml", yaml)], &[]), here);
        let typo = format!("{ADMIN}adress = 1\n");
        assert_eq!(find(&[("a.toml", &typo)], &[]), here);
    }

    #[test]
    fn the_token_file_is_relative_to_the_policy_that_names_it() {
        let admin = ("a.toml", "[admin]\ntoken_file = \"token\"\n[broken");
        let found = find(&[admin, ("token", "0123456789abcdef\n")], &[]);
        assert_eq!(found, Ok("127.0.0.1:9900 0123456789abcdef".to_owned()));
        let missing = find(&[admin], &[]).expect_err("no file");
        assert!(
            missing.contains("admin.token_file") && missing.contains("cannot be read"),
            "{missing}"
        );
    }

    #[test]
    fn the_environment_overrides_files_and_files_override_the_default_address() {
        let env = [("ONCEGATE_ADMIN__ADDRESS", "0.0.0.0:7001"), ("ONCEGATE_ODD__FIELD", "1")];
        let here = Ok("0.0.0.0:7001 0123456789abcdef".to_owned());
        assert_eq!(find(&[("a.toml", ADMIN)], &env), here);
        assert_eq!(find(&[("a.toml", "a = = 1")], &[]), Ok("127.0.0.1:9900 ".to_owned()));
    }

    #[test]
    fn without_files_the_address_comes_from_the_environment_or_the_default() {
        let lookup =
            |env: &[(&str, &str)]| describe(admin_api(None, &env.iter().copied().collect()));
        assert_eq!(lookup(&[]), Ok("127.0.0.1:9900 ".to_owned()));
        let env = [
            ("ONCEGATE_ADMIN__ADDRESS", "127.0.0.1:7000"),
            ("ONCEGATE_ADMIN__TOKEN", "0123456789abcdef"),
        ];
        assert_eq!(lookup(&env), Ok("127.0.0.1:7000 0123456789abcdef".to_owned()));
        let wrong = lookup(&[("ONCEGATE_ADMIN__ADDRESS", "nowhere")]).expect_err("no address");
        assert!(wrong.contains("ONCEGATE_ADMIN__ADDRESS"), "{wrong}");
    }

    #[test]
    fn missing_files_and_an_invalid_admin_section_are_errors() {
        let missing = find(&[], &[]).expect_err("no file");
        assert!(missing.contains("holds no policy file"), "{missing}");
        for (text, named) in [
            ("[admin]\naddress = \"nowhere\"\n", "admin.address"),
            ("[admin]\naddress = = 1\n", "line 2"),
            ("[admin]\ntoken = \"short\"\n", "admin.token"),
        ] {
            let errors = find(&[("a.toml", text)], &[]).expect_err(text);
            assert!(errors.contains(named) && errors.contains("a.toml"), "{errors}");
        }
    }
}
