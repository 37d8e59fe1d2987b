//! What a case runs on: client → a network that can be cut → gateway → upstream → journal.

use std::fs::{self, File};
use std::io;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::sync::Arc;

use oncegate_test_support::gateway::{Launch, binary};
use oncegate_test_support::process::{Process, Signal};
use oncegate_test_support::proxy::{FaultProxy, Filter, Network, Toward};
use oncegate_test_support::sources::repository;
use oncegate_test_support::wait::until;
use oncegate_test_support::{Gateway, Port, operator, suite};
use tokio::net::TcpStream;
use tokio::sync::{Mutex, Notify};

use crate::case::{Case, SUITE};
use crate::client::Client;
use crate::journal::Journal;

/// If set, a recipe is read from its file, so that a change can be tried without building `oncegate`. The
/// case's arguments for `init` then have no effect.
const FROM_FILES: &str = "RECIPES_FROM_FILES";

pub(crate) struct Stage<'a> {
    pub(crate) client: Client,
    pub(crate) network: Arc<FaultProxy>,
    /// Notified whenever the client sends bytes to the gateway.
    pub(crate) client_sent: Arc<Notify>,
    pub(crate) gateway: Gateway,
    pub(crate) place: Place<'a>,
    upstream: Mutex<Process>,
}

/// The folder and the addresses of one run of a case.
pub(crate) struct Place<'a> {
    pub(crate) case: &'a Case,
    pub(crate) journal: Journal,
    /// Has the policy, the store and all logs. It is kept until the next run.
    pub(crate) folder: PathBuf,
    port: Port,
}

impl<'a> Stage<'a> {
    pub(crate) async fn start(name: &str, case: &'a Case) -> io::Result<Self> {
        let folder = installed()?.join("runs").join(name);
        let _ = fs::remove_dir_all(&folder);
        fs::create_dir_all(&folder)?;
        let place = Place { case, journal: Journal::start().await?, folder, port: Port::reserve() };
        let upstream = Mutex::new(place.start_upstream().await?);
        let client = Client::start(&place.command(&case.client)?, place.log("client.log")?)?;
        let gateway = place.start_gateway().await?;

        let client_sent = Arc::new(Notify::new());
        let sent = Arc::clone(&client_sent);
        let filter = move || -> Filter {
            let sent = Arc::clone(&sent);
            Box::new(move |toward, _| {
                if toward == Toward::Server {
                    sent.notify_waiters();
                }
                None
            })
        };
        let network = Network { filter: Some(Box::new(filter)), ..Network::default() };
        let network = Arc::new(FaultProxy::start_with(gateway.address(), network));
        place.journal.cuts(Arc::clone(&network));
        Ok(Self { client, network, client_sent, gateway, place, upstream })
    }

    /// Where the client reaches the gateway.
    pub(crate) fn url(&self) -> String {
        format!("http://{}", self.network.address())
    }

    /// Kills the upstream and starts it again. The client is paused meanwhile, so that its retries meet the
    /// new process however slowly that starts.
    pub(crate) async fn crash_upstream(&self) {
        let mut upstream = self.upstream.lock().await;
        self.client.signal(Signal::SIGSTOP);
        upstream.kill();
        let restarted = self.place.start_upstream().await;
        self.client.signal(Signal::SIGCONT);
        *upstream = restarted.expect("the upstream starts again");
    }
}

impl Drop for Stage<'_> {
    fn drop(&mut self) {
        let _ = fs::write(self.place.folder.join("gateway.log"), self.gateway.log());
    }
}

impl Place<'_> {
    pub(crate) fn upstream_url(&self) -> String {
        self.fill(self.case.upstream_url.as_deref().unwrap_or("http://127.0.0.1:{port}"))
    }

    pub(crate) fn policy(&self) -> PathBuf {
        self.folder.join("oncegate.toml")
    }

    async fn start_upstream(&self) -> io::Result<Process> {
        let stdio = [Stdio::null(), self.log("upstream.log")?, self.log("upstream.log")?];
        let command = self.command(&self.case.upstream)?;
        let mut process = Process::spawn(&command, Signal::SIGKILL, stdio)?;
        let listens = until("the upstream to listen", async || match process.has_exited() {
            true => Some(false),
            false => TcpStream::connect(self.port.address()).await.is_ok().then_some(true),
        });
        match listens.await {
            true => Ok(process),
            false => Err(io::Error::other("the upstream ended at once")),
        }
    }

    async fn start_gateway(&self) -> io::Result<Gateway> {
        let mut launch = Launch::on_url("", "")
            .config_directory(&self.policy())
            .env("ONCEGATE_STORE__URL", &self.fill("embedded:{dir}/data"))
            .env("ONCEGATE_LISTENER__ADDRESS", "127.0.0.1:0")
            .env("ONCEGATE_ADMIN__ADDRESS", "127.0.0.1:0")
            // The default is too short for a debug build on a busy machine.
            .env("ONCEGATE_PLUGIN_LIMITS__WALL_TIME", "3s");
        let mut policy = if std::env::var_os(FROM_FILES).is_some() {
            self.recipe_from_file()?
        } else {
            self.recipe_from_init()?
        };
        for (text, replacement) in &self.case.edit {
            if !policy.contains(text) {
                return Err(io::Error::other(format!("the policy has no {text:?} to replace")));
            }
            policy = policy.replace(text, &self.fill(replacement));
        }
        fs::write(self.policy(), policy)?;
        for (name, value) in &self.case.env {
            launch = launch.env(name, &self.fill(value));
        }
        launch.try_start().await.map_err(|refusal| io::Error::other(refusal.log))
    }

    fn recipe_from_init(&self) -> io::Result<String> {
        let mut init = Command::new(binary());
        init.args(["init", "--upstream", &self.upstream_url(), "-o"]).arg(self.policy());
        if !self.case.init.iter().any(|argument| argument == "--api") {
            init.args(["--api", &self.case.recipe]);
        }
        init.args(self.case.init.iter().map(|argument| self.fill(argument)));
        let output = operator::run(init.current_dir(&self.folder));
        match output.code {
            Some(0) => fs::read_to_string(self.policy()),
            _ => Err(io::Error::other(format!("init failed: {}", output.err))),
        }
    }

    fn recipe_from_file(&self) -> io::Result<String> {
        let file = repository().join(format!("policies/recipes/{}.toml", self.case.recipe));
        let line = |line: &str| match line.starts_with("endpoints = ") {
            true => format!("endpoints = [{:?}]\n", self.upstream_url()),
            false => format!("{line}\n"),
        };
        Ok(fs::read_to_string(file)?.lines().map(line).collect())
    }

    fn command(&self, words: &[String]) -> io::Result<Command> {
        let mut command = suite::command(words.iter().map(|word| self.fill(word)));
        command.current_dir(&self.folder);
        command.env("PORT", self.port.number().to_string());
        command.env("JOURNAL", self.journal.address().port().to_string());
        command.env("INSTALLED", installed()?).env("ONCEGATE", binary());
        command.envs(self.case.env.iter().map(|(name, value)| (name, self.fill(value))));
        Ok(command)
    }

    fn fill(&self, text: &str) -> String {
        text.replace("{programs}", &format!("{SUITE}/programs"))
            .replace("{installed}", &format!("{SUITE}/../../../target/recipes"))
            .replace("{recipe}", &self.case.recipe)
            .replace("{dir}", &self.folder.to_string_lossy())
            .replace("{port}", &self.port.number().to_string())
    }

    fn log(&self, name: &str) -> io::Result<Stdio> {
        Ok(File::options().create(true).append(true).open(self.folder.join(name))?.into())
    }
}

/// Where `tests/setup.sh recipes` installs.
fn installed() -> io::Result<PathBuf> {
    Ok(repository().canonicalize()?.join("target/recipes"))
}
