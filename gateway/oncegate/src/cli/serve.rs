//! `oncegate serve`: runs the gateway.

use std::path::PathBuf;
use std::pin::pin;
use std::time::Duration;

use clap::Args;
use oncegate_config::error::{Problem, Problems};
use oncegate_config::layers::Environment;
use oncegate_plugin_author::user_compile_cache;
use oncegate_policy::init::parse_upstream;
use oncegate_policy::loading::Quick;
use oncegate_policy::values::Edition;
use oncegate_server::{
    EarlierKeys, Interrupted, announce, ask_to_stop, process_log, quick_policy, start,
};

use super::failure::Failure;
use super::image::require_volume;
use super::load::{Overrides, load_watched};

/// If startup takes longer, the likely cause is logged.
const SLOW_START: Duration = Duration::from_secs(3);

pub(super) const EXAMPLES: &str = "\
Examples:
  oncegate serve --config policies/
      Serve every policy file of a directory; changes are picked up while traffic flows.
  oncegate serve --upstream http://127.0.0.1:9001
      Without a policy file, guard every write that carries an Idempotency-Key header. Keys belong
      to the Authorization header's value; --scope names another header, or `shared`.
  oncegate serve --config policies/ --replace 4711
      Take over from the gateway that `oncegate status` shows as this process, without refusing a
      connection. Needs listener.reuse_port.
  ONCEGATE_STORE__PASSWORD=… oncegate serve --config gateway.toml
      Secrets come from environment variables of the form ONCEGATE_SECTION__FIELD.";

#[derive(Args)]
pub(super) struct Serve {
    /// A policy file (TOML or YAML), or a directory of them.
    #[arg(long, value_name = "PATH", required_unless_present = "upstream")]
    config: Option<PathBuf>,
    /// Without a policy file: the upstream, as http://host:port or host:port.
    #[arg(long, value_name = "URL", conflicts_with = "config")]
    upstream: Option<String>,
    /// Where to listen, overriding the policy.
    #[arg(long, value_name = "ADDRESS")]
    listen: Option<String>,
    /// The store for the records, overriding the policy: embedded:PATH, postgres://USER@HOST/DB,
    /// redis://HOST:PORT, redis+sentinel://HOST:PORT,…/PRIMARY or redis+cluster://HOST:PORT,….
    #[arg(long, value_name = "URL")]
    store: Option<String>,
    /// Without a policy file: what identifies the caller to whom a key belongs. A header name, or
    /// `shared` when all callers are one tenant.
    #[arg(long, value_name = "SCOPE", default_value = "Authorization", conflicts_with = "config")]
    scope: Option<String>,
    /// Without a policy file: how long the upstream may take to respond, such as 90s or 5m. The
    /// default is 30s.
    #[arg(long, value_name = "DURATION", conflicts_with = "config")]
    upstream_timeout: Option<String>,
    /// Without a policy file: the largest body of a request with a key, such as 16MiB. The default
    /// is 1MiB.
    #[arg(long, value_name = "SIZE", conflicts_with = "config")]
    max_body: Option<String>,
    /// Start even though this policy cannot find the records that an earlier policy wrote, or
    /// that are in its last store. Retries of earlier keys then run again.
    #[arg(long)]
    forget_earlier_keys: bool,
    /// Once this gateway is ready, ask the one with this process id to finish its requests and stop.
    /// Both need `listener.reuse_port`.
    #[arg(long, value_name = "PID", value_parser = clap::value_parser!(i32).range(1..))]
    replace: Option<i32>,
    /// Has no effect. Version 0.8.0 needs `--edition 2` to use today's defaults.
    #[arg(long = "edition", value_name = "2", conflicts_with = "config")]
    _edition: Option<Edition>,
}

pub(super) async fn run(serve: Serve) -> Result<(), Failure> {
    let (loaded, watched) = match (&serve.config, &serve.upstream) {
        (Some(path), _) => {
            let overrides = Overrides { listen: serve.listen, store: serve.store };
            let (loaded, watched) = load_watched(path, overrides)?;
            (loaded, Some(watched))
        }
        (None, Some(upstream)) => {
            let quick = Quick {
                // The generated policy reports an invalid URL.
                upstream: parse_upstream(upstream).map_or(upstream.clone(), |url| url.to_string()),
                listen: serve.listen,
                store: serve.store,
                scope: serve.scope,
                upstream_timeout: serve.upstream_timeout,
                max_body: serve.max_body,
                without_accounts_until: None,
            };
            let loaded = quick_policy(quick, &Environment::of_process()).await;
            (loaded.map_err(name_options)?, None)
        }
        (None, None) => {
            return Err(Failure::Invalid("one of --config and --upstream is needed".to_owned()));
        }
    };
    require_volume(&loaded.settings.store)?;
    for warning in &loaded.policy.warnings {
        tracing::warn!(%warning, "policy");
    }
    let earlier = if serve.forget_earlier_keys { EarlierKeys::Forget } else { EarlierKeys::Count };
    let app = match log_if_slow(start(loaded, watched, earlier, user_compile_cache)).await {
        Err(error) if error.is::<Interrupted>() => {
            tracing::info!("{error}");
            return Ok(());
        }
        started => started?,
    };
    // Flush first, so that startup warnings appear before the line of `announce`, for which scripts wait.
    process_log::flush().await;
    announce(&app)?;
    if let Some(process) = serve.replace {
        ask_to_stop(process);
    }
    app.run().await?;
    Ok(())
}

/// With `--upstream`, the policy is generated from the options. This makes errors about `--upstream-timeout` and
/// `--max-body` name the option, instead of its field in that policy. All other errors stay as they are.
fn name_options(problems: Problems) -> Problems {
    let renamed = problems.iter().map(|problem| {
        let field = match problem.field.as_str() {
            "route[0].upstream_timeout" => "--upstream-timeout",
            "route[0].max_body" => "--max-body",
            other => other,
        };
        Problem { field: field.to_owned(), ..problem.clone() }
    });
    Problems::of(renamed.collect()).unwrap_or(problems)
}

async fn log_if_slow<T>(start: impl Future<Output = T>) -> T {
    let mut start = pin!(start);
    match tokio::time::timeout(SLOW_START, &mut start).await {
        Ok(started) => started,
        Err(_) => {
            tracing::info!(
                "still starting: a large plugin takes a long time to compile the first time"
            );
            start.await
        }
    }
}
