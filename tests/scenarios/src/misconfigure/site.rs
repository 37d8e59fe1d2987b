//! One installation of a recipe: its folder, policy and variables, the API, and the clients.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Result, ensure};
use oncegate_test_support::gateway::{Launch, Refusal, beside_us, binary, replace_file};
use oncegate_test_support::wait::patiently;
use oncegate_test_support::{Gateway, Port, Request, http2, operator};
use tempfile::TempDir;
use tokio::net::TcpStream;

use super::api::{Api, GRPC, WRITE};
use super::damage::{Damage, OWN_STORE};
use super::recipes::{KEY_HEADER, Recipe};

const POLICY: &str = "oncegate.toml";

/// These and the listener's address are variables, so that no damage to a policy brings back a default port.
const ALWAYS: [(&str, &str); 4] = [
    ("ONCEGATE_ADMIN__ADDRESS", "127.0.0.1:0"),
    ("ONCEGATE_PLUGIN_CACHE__SECRET", "of the tests on this machine"),
    // For a busy machine: after a timeout, some recipes forward a request on purpose.
    ("ONCEGATE_PLUGIN_LIMITS__WALL_TIME", "10s"),
    ("ONCEGATE_STORE__TIMEOUT", "3s"),
];

pub(super) struct Site {
    /// Without the damage.
    pub(super) policy: String,
    recipe: &'static Recipe,
    api: Api,
    /// The same after a restart, because some recipes have the host in their keys.
    port: Port,
    root: TempDir,
    file: PathBuf,
    working_directory: PathBuf,
    variable: Option<(String, String)>,
    key_header: &'static str,
}

/// What became of some requests.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Effects {
    /// Those whose write has run more than once.
    pub(super) twice: usize,
    /// Those that got a success, although their write never ran.
    pub(super) swallowed: usize,
    /// Those that got an error.
    pub(super) rejected: usize,
}

impl Site {
    /// The sound set-up to which this damage can be done.
    pub(super) async fn before(recipe: &'static Recipe, damage: Option<&Damage>) -> Result<Self> {
        let (api, root) = (Api::start().await?, tempfile::tempdir()?);
        let folder = root.path().join("shop");
        fs::create_dir(&folder)?;
        // A printed policy names no store in any release, so one can be added.
        let is_printed =
            matches!(damage, Some(Damage::Store { .. } | Damage::Folder { has_own_store: true }));
        let mut init = Command::new(binary());
        init.current_dir(&folder).args(["init", "--api", recipe.name]);
        init.args(["--upstream", &api.address.to_string()]);
        init.args(["--output", if is_printed { "-" } else { POLICY }]);
        init.args(recipe.caller.iter().flat_map(|caller| ["--caller", caller]));
        let output = tokio::task::spawn_blocking(move || operator::run(&mut init)).await?;
        ensure!(output.code == Some(0), "`init` failed: {}", output.err);
        let file = folder.join(POLICY);
        if is_printed {
            fs::write(&file, format!("{}\n[store]\n{OWN_STORE}\n", output.out))?;
        }
        let mut variable = None;
        if let Some(Damage::Variable { right, value, .. }) = damage {
            variable =
                Some((right.clone(), value.replace("{folder}", &root.path().to_string_lossy())));
        }
        let policy = fs::read_to_string(&file)?;
        Ok(Self {
            policy,
            recipe,
            api,
            port: Port::reserve(),
            root,
            file,
            working_directory: folder,
            variable,
            key_header: KEY_HEADER,
        })
    }

    pub(super) fn damage(&mut self, damage: &Damage) -> Result<()> {
        if let Some(policy) = damage.edit(&self.policy) {
            replace_file(&self.file, policy.as_bytes());
        }
        match damage {
            Damage::Variable { wrong, .. } => {
                self.variable = self.variable.take().map(|(_, value)| (wrong.clone(), value));
            }
            Damage::Folder { .. } => {
                self.working_directory = self.root.path().join("elsewhere");
                fs::create_dir(&self.working_directory)?;
            }
            Damage::Client { key_header } => self.key_header = key_header,
            Damage::Cut { .. }
            | Damage::Drop { .. }
            | Damage::Path(_)
            | Damage::Header(_)
            | Damage::Store { .. } => {}
        }
        Ok(())
    }

    pub(super) async fn start(&self) -> Result<Gateway, Refusal> {
        let cache = beside_us().join("compiled-plugins");
        let mut launch = Launch::on_url("", "")
            .config_directory(&self.file)
            .working_directory(&self.working_directory)
            .env("ONCEGATE_LISTENER__ADDRESS", &self.port.address().to_string())
            .env("ONCEGATE_PLUGIN_CACHE__DIRECTORY", &cache.to_string_lossy());
        for (name, value) in ALWAYS {
            launch = launch.env(name, value);
        }
        if let Some((name, value)) = &self.variable {
            launch = launch.env(name, value);
        }
        launch.try_start().await
    }

    /// A new write of each client. Each is another caller, so that `only_consecutive` sees no write
    /// between a request and its retry.
    fn new_writes(&self) -> Vec<Request> {
        let clients = self.recipe.clients.iter().enumerate();
        clients.map(|(caller, client)| client.request(&uuid(), caller, self.key_header)).collect()
    }

    /// Sends each write once.
    pub(super) async fn send(&self, gateway: &Gateway, writes: &[Request], effects: &mut Effects) {
        for write in writes {
            let is_success = succeeds(gateway, write).await;
            let runs = self.api.runs(write.headers().one(WRITE).expect("each write has an id"));
            effects.twice += usize::from(runs > 1);
            effects.swallowed += usize::from(is_success && runs == 0);
            effects.rejected += usize::from(!is_success);
        }
    }

    /// Sends new writes, retries them, and returns them.
    pub(super) async fn write_and_retry(
        &self,
        gateway: &Gateway,
        effects: &mut Effects,
    ) -> Vec<Request> {
        let writes = self.new_writes();
        self.send(gateway, &writes, effects).await;
        self.send(gateway, &writes, effects).await;
        writes
    }
}

impl Effects {
    pub(super) fn is_harmful(&self) -> bool {
        self.twice + self.swallowed > 0
    }
}

/// Whether the client sees a success. gRPC and JSON-RPC report errors under the status 200.
pub(crate) async fn succeeds(gateway: &Gateway, write: &Request) -> bool {
    if !write.headers().one("Content-Type").is_some_and(|kind| kind.starts_with(GRPC)) {
        let response = gateway.send(write.clone()).await;
        return response.status == 200 && !response.text().to_lowercase().contains("error");
    }
    // A listener that has lost `h2c` closes the connection.
    let call = async {
        let stream = TcpStream::connect(gateway.address()).await?;
        stream.set_nodelay(true)?;
        http2::over(gateway.address(), stream, write).await
    };
    let response = patiently("an answer to a gRPC call", call).await;
    response.is_ok_and(|response| response.trailers.one("grpc-status") == Some("0"))
}

pub(crate) fn uuid() -> String {
    let hex = format!("{:032x}", rand::random::<u128>());
    format!("{}-{}-4{}-8{}-{}", &hex[..8], &hex[8..12], &hex[13..16], &hex[17..20], &hex[20..])
}
