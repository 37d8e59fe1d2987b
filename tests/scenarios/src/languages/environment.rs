//! Builds plugins as their authors do, with the commands of their README.
//!
//! The toolchains are the machine's, or those of `tests/setup.sh languages`. Everything that the builds install stays
//! in `target/languages`, except that Maven keeps its downloads in the user's repository.

use std::env;
use std::ffi::OsString;
use std::fs::{self, File};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, Result, bail, ensure};
use oncegate_test_support::gateway::binary;

/// Three templates install this compiler. It is installed once for all of them.
const ZIG: &str = "ziglang==0.17.1";

/// The printed commands end by starting a gateway. This wrapper stops it as soon as it listens, so it
/// needs no upstream.
const ONCEGATE: &str = r#"#!/bin/sh
case "$1" in demo) exit ;; serve) ;; *) exec BINARY "$@" ;; esac
export ONCEGATE_LISTENER__ADDRESS=127.0.0.1:0 ONCEGATE_ADMIN__ADDRESS=127.0.0.1:0
BINARY "$@" >served.log & server=$!
until grep -q '^listening on' served.log; do
  kill -0 "$server" || exit 1
  sleep 0.05
done
kill "$server"
wait "$server"
"#;

pub(super) struct BuildEnvironment {
    root: PathBuf,
    path: OsString,
    /// Where Python finds what is installed already.
    packages: PathBuf,
}

impl BuildEnvironment {
    pub(super) fn open() -> Result<Self> {
        let binary = binary();
        let target = binary.ancestors().nth(2).context("the binary lies in a target directory")?;
        let root = target.join("languages");
        let tools = root.join("tools");
        fs::create_dir_all(&root)?;
        let own = root.join("bin");
        fs::create_dir_all(&own)?;
        let program = ONCEGATE.replace("BINARY", &binary.display().to_string());
        fs::write(own.join("oncegate"), program)?;
        fs::set_permissions(own.join("oncegate"), fs::Permissions::from_mode(0o755))?;
        let mut path = vec![own];
        path.extend(env::split_paths(&env::var_os("PATH").unwrap_or_default()));
        let mut environment = Self { root, path: env::join_paths(path)?, packages: PathBuf::new() };
        let install =
            format!("python3 -m venv {0}\n{0}/bin/pip install --quiet {ZIG}", tools.display());
        environment.shell("tools", &install).context("the compiler for Zig, C and C++")?;
        let libraries = fs::read_dir(tools.join("lib"))?.next().context("Python's libraries")??;
        environment.packages = libraries.path().join("site-packages");
        Ok(environment)
    }

    /// Where a plugin is written; its last part becomes the plugin's name.
    pub(super) fn place(&self, name: &str) -> PathBuf {
        self.root.join(name).join("order-key")
    }

    /// The build cache of this plugin, which is kept between runs.
    pub(super) fn kept(&self, name: &str) -> PathBuf {
        self.root.join("kept").join(name)
    }

    /// What `oncegate plugin` has compiled for this plugin.
    pub(super) fn compiled(&self, name: &str) -> PathBuf {
        self.root.join("compiled").join(name)
    }

    fn command(&self, name: &str, program: &Path) -> Command {
        let mut command = Command::new(program);
        command
            .env("PATH", &self.path)
            .env("PYTHONPATH", &self.packages)
            .env("GOPATH", self.kept("gopath"))
            .env("GOCACHE", self.kept("gocache"))
            .env("GOFLAGS", "-modcacherw")
            .env("ZIG_GLOBAL_CACHE_DIR", self.kept("zigcache"))
            .env("XDG_CACHE_HOME", self.compiled(name))
            .stdin(Stdio::null());
        command
    }

    /// Runs commands in a shell, as if pasted, and keeps their output.
    pub(super) fn shell(&self, name: &str, commands: &str) -> Result<()> {
        let log = self.root.join(format!("{name}.log"));
        let output = File::create(&log)?;
        let status = self
            .command(name, Path::new("bash"))
            .args(["-euc", commands])
            .stderr(output.try_clone()?)
            .stdout(output)
            .status()?;
        if !status.success() {
            let printed = fs::read_to_string(&log).unwrap_or_default();
            let from = printed.lines().count().saturating_sub(20);
            let end: Vec<&str> = printed.lines().skip(from).collect();
            bail!("{status}; the end of {}:\n{}", log.display(), end.join("\n"));
        }
        Ok(())
    }

    /// Runs `oncegate plugin`, which has to end with this code.
    pub(super) fn plugin(&self, name: &str, arguments: &[&str], code: i32) -> Result<PluginOutput> {
        let output = self.command(name, &binary()).arg("plugin").args(arguments).output()?;
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        let said = PluginOutput { printed: text(&output.stdout), besides: text(&output.stderr) };
        let status = output.status;
        ensure!(status.code() == Some(code), "{arguments:?}: {status}: {}", said.besides);
        Ok(said)
    }
}

/// The output of a command.
pub(super) struct PluginOutput {
    pub(super) printed: String,
    /// Standard error: errors, warnings and progress.
    pub(super) besides: String,
}

pub(super) fn text(path: &Path) -> String {
    path.display().to_string()
}
