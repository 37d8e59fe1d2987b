//! One gateway of the fleet, with its own copy of the policy, and an operator who follows its advice.

use std::cell::RefCell;
use std::fs;
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context as _, Result, bail, ensure};
use oncegate_test_support::gateway::{Launch, binary, replace_file};
use oncegate_test_support::operator::{self, CommandOutput};
use oncegate_test_support::{Gateway, Request};
use serde_json::Value;
use tempfile::TempDir;

const POLICY: &str = "oncegate.toml";
pub(super) const COMPONENT: &str = "key.wasm";

/// The names and contents of a policy's files.
pub(super) type Files = Vec<(String, Vec<u8>)>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Apply {
    Reload,
    Restart,
}

pub(super) struct Member {
    directory: TempDir,
    variables: Vec<(&'static str, String)>,
    gateway: Option<Gateway>,
    /// The build that the latest one has overwritten. The operator can get it from their archive.
    overwritten: RefCell<Option<Vec<u8>>>,
    /// A copy of each policy that has served, with its components, as in a repository.
    applied: Vec<TempDir>,
}

impl Member {
    pub(super) fn new(store: &str, namespace: &str) -> Result<Self> {
        let variables = [
            ("ONCEGATE_STORE__URL", store),
            ("ONCEGATE_STORE__NAMESPACE", namespace),
            ("ONCEGATE_LISTENER__ADDRESS", "127.0.0.1:0"),
            ("ONCEGATE_ADMIN__ADDRESS", "127.0.0.1:0"),
            // For a busy machine: after a timeout, some recipes forward a request on purpose.
            ("ONCEGATE_PLUGIN_LIMITS__WALL_TIME", "10s"),
            ("ONCEGATE_STORE__TIMEOUT", "3s"),
            // The recipe `forms` needs sealing, which a reload cannot turn on.
            ("ONCEGATE_SEALING__CURRENT", "first"),
            ("ONCEGATE_SEALING_KEYS__FIRST", "MDEyMzQ1Njc4OWFiY2RlZjAxMjM0NTY3ODlhYmNkZWY="),
        ];
        Ok(Self {
            directory: tempfile::tempdir()?,
            variables: variables.map(|(name, value)| (name, value.to_owned())).into(),
            gateway: None,
            overwritten: RefCell::default(),
            applied: Vec::new(),
        })
    }

    pub(super) fn gateway(&self) -> Result<&Gateway> {
        self.gateway.as_ref().context("the gateway does not run")
    }

    pub(super) fn file(&self) -> PathBuf {
        self.directory.path().join(POLICY)
    }

    pub(super) fn policy(&self) -> Result<String> {
        Ok(fs::read_to_string(self.file())?)
    }

    pub(super) fn write_policy(&self, text: &str) {
        replace_file(&self.file(), text.as_bytes());
    }

    pub(super) fn write_build(&self, name: &str, build: &[u8]) -> Result<()> {
        let path = self.directory.path().join(name);
        let old = path.exists().then(|| fs::read(&path)).transpose()?;
        self.overwritten.replace(old);
        replace_file(&path, build);
        Ok(())
    }

    /// The components first, and then the policy.
    pub(super) fn files(&self) -> Result<Files> {
        let mut files = Files::new();
        for entry in fs::read_dir(self.directory.path())? {
            let entry = entry?;
            let name = entry.file_name().to_string_lossy().into_owned();
            if name.ends_with(".wasm") {
                files.push((name, fs::read(entry.path())?));
            }
        }
        files.push((POLICY.to_owned(), self.policy()?.into_bytes()));
        Ok(files)
    }

    pub(super) fn put(&self, files: &Files) -> Result<()> {
        for (name, content) in files {
            let path = self.directory.path().join(name);
            if !path.exists() || fs::read(&path)? != *content {
                replace_file(&path, content);
            }
        }
        Ok(())
    }

    /// Call this before the files change. A running gateway would reload them.
    pub(super) async fn prepare(&mut self, by: Apply) {
        if let Some(gateway) = self.gateway.take_if(|_| by == Apply::Restart) {
            gateway.terminate().await;
        }
    }

    /// Returns how many refusals there were. Each must end with advice that works.
    pub(super) async fn apply(&mut self, by: Apply) -> Result<usize> {
        let refusals = self.apply_with_advice(by).await?;
        self.keep_copy()?;
        Ok(refusals)
    }

    /// The error is the text of the refusal.
    pub(super) async fn apply_without_advice(&mut self, by: Apply) -> Result<()> {
        match self.try_to_apply(by).await? {
            Some(refusal) => bail!(refusal),
            None => self.keep_copy(),
        }
    }

    fn keep_copy(&mut self) -> Result<()> {
        let copy = tempfile::tempdir()?;
        for (name, content) in self.files()? {
            fs::write(copy.path().join(name), content)?;
        }
        self.applied.push(copy);
        Ok(())
    }

    async fn apply_with_advice(&mut self, by: Apply) -> Result<usize> {
        let Some(refusal) = self.try_to_apply(by).await? else { return Ok(0) };
        self.follow(&refusal).await.with_context(|| refusal.clone())?;
        match self.try_to_apply(by).await? {
            None => Ok(1),
            Some(again) => bail!("the advice did not help: {refusal}\n    {again}"),
        }
    }

    /// Runs `oncegate` in the policy's directory, with the gateway's variables.
    pub(super) async fn run(&self, arguments: &[&str]) -> Result<CommandOutput> {
        let mut command = Command::new(binary());
        command.args(arguments).current_dir(self.directory.path()).envs(self.variables.clone());
        Ok(tokio::task::spawn_blocking(move || operator::run(&mut command)).await?)
    }

    /// The text of the refusal, if there is one.
    async fn try_to_apply(&mut self, by: Apply) -> Result<Option<String>> {
        if by == Apply::Reload {
            let reload = Request::post("/reload").json(r#"{"by":"operator"}"#);
            let response = self.gateway()?.admin(&reload).await;
            let report: Value = serde_json::from_str(&response.text())?;
            let error = report["error"].as_str().or(report["detail"].as_str());
            return Ok((response.status != 200).then(|| error.unwrap_or_default().to_owned()));
        }
        let launch = Launch::on_url("", "").config_directory(&self.file());
        let launch =
            self.variables.iter().fold(launch, |launch, (name, value)| launch.env(name, value));
        match launch.working_directory(self.directory.path()).try_start().await {
            Ok(gateway) => self.gateway = Some(gateway),
            Err(refusal) => return Ok(Some(refusal.log)),
        }
        Ok(None)
    }

    pub(super) async fn follow(&self, refusal: &str) -> Result<()> {
        let command = refusal.lines().rev().find_map(|line| line.split_once("run: oncegate "));
        let mut arguments: Vec<&str> =
            command.context("it names no command")?.1.split(' ').collect();
        let mut output = self.run(&arguments).await?;
        let wanted =
            output.err.split_once("Save that build as ").and_then(|it| it.1.split_once(", "));
        if let Some((path, _)) = wanted {
            fs::write(path, self.overwritten.take().context("no build was overwritten")?)?;
            output = self.run(&arguments).await?;
        }
        if output.err.contains("Pass a copy of the earlier policy") {
            let copy = self.applied.last().context("nothing has served")?.path().join(POLICY);
            let copy = copy.to_string_lossy();
            arguments.pop();
            output = self.run(&[&arguments[..], &[&copy]].concat()).await?;
        }
        ensure!(output.code == Some(0), "the command failed: {}", output.err);
        Ok(())
    }
}
