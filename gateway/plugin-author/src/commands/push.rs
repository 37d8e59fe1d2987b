//! `oncegate plugin push`: checks a component, publishes it, and prints the line for a policy.

use std::io::Write;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use oncegate_config::terminal::{output, print_stderr};
use oncegate_plugin_host::Inspection;
use oncegate_registry::{Artifact, Options, Reference, push};

use crate::component::{PluginArgs, Purpose, load_failure, print_warnings, registry_failure};
use crate::failure::Failure;
use crate::progress::with_progress;

#[derive(Args)]
pub(crate) struct Push {
    #[command(flatten)]
    plugin: PluginArgs,
    /// Where to publish it: oci://REGISTRY/REPOSITORY, optionally with :TAG. Credentials come from the
    /// Docker configuration, as after `docker login`.
    address: String,
    /// A PEM file with certificates to trust in addition to the system's.
    #[arg(long, value_name = "FILE")]
    ca_file: Option<PathBuf>,
    /// Reach the registry without TLS.
    #[arg(long)]
    plain_http: bool,
    /// How long the upload may take.
    #[arg(long, value_name = "DURATION", default_value = "10m", value_parser = timeout)]
    timeout: Duration,
}

const TIMEOUT_MAX: Duration = Duration::from_secs(24 * 3600);

fn timeout(text: &str) -> Result<Duration, &'static str> {
    let parsed = humantime::parse_duration(text).ok().filter(|timeout| *timeout <= TIMEOUT_MAX);
    parsed.ok_or("must be a duration of at most one day, such as 90s or 10m")
}

impl Push {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let target = self.address.parse::<Reference>();
        let target = target.map_err(|error| registry_failure("ADDRESS", &error))?;
        let name = &self.plugin.component;
        let loader = self.plugin.settings.loader(name, Purpose::Run)?;
        print_warnings(loader.load(1).await?.as_ref());
        // Publish the bytes that were just checked. The file may have changed since.
        let component = loader.source.bytes.clone();
        let Inspection { size, sha256, imports, exports } =
            Inspection::of(&component).map_err(|error| load_failure(name, &error))?;
        let imports = imports.into_iter().map(|import| import.name).collect();
        let artifact = Artifact { file_name: file_name(name), component, imports, exports };
        let mut options = Options::new(self.timeout);
        options.ca_file = self.ca_file;
        options.plain_http.extend(self.plain_http.then(|| target.registry().to_owned()));
        let pushed = with_progress("uploading", push(&target, &artifact, &options)).await;
        let pushed = pushed.map_err(|error| registry_failure(&target.to_string(), &error))?;
        print_stderr(format_args!("pushed   {}", pushed.tagged));
        print_stderr(format_args!("size     {size} bytes\nsha256   {sha256}"));
        writeln!(output(), "component = \"{}\"", pushed.pinned)?;
        Ok(())
    }
}

/// The name under which other tools save the component.
fn file_name(component: &str) -> String {
    let last = Path::new(component.strip_prefix("builtin:").unwrap_or(component)).file_name();
    let last = last.unwrap_or_default().to_string_lossy();
    let stem = last.split(['@', ':']).next().unwrap_or_default().trim_end_matches(".wasm");
    format!("{stem}.wasm")
}
