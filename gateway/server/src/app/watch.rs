//! Reads the policy files whenever they change, on SIGHUP, and when the admin API asks for it. [`super::reload`] decides
//! what becomes of the new policies. A reload whose plugins cannot be downloaded is retried with a growing delay.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use oncegate_core::backoff::Backoff;
use oncegate_plugin_host::Host;
use oncegate_policy::loading::{LoadedConfig, Source, Watcher};
use oncegate_policy::process::Settings;
use oncegate_rules::review::overlap_command;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, sleep_until};
use tokio_util::sync::CancellationToken;

use super::reload::{Cause, Reloader};
use crate::exchange::gateway::{Gateway, ReloadReport};
use crate::generation::downloads::{DownloadFailure, Downloads};

/// How often to check whether the plugins of a recent reload fail, so that it must be rolled back.
const CHECK_EVERY: Duration = Duration::from_secs(1);

/// The delay before a failed download is retried. It doubles with each failure in a row.
const BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(60));

/// The policy files. Watching begins before they are first loaded.
pub struct WatchedFiles {
    /// The files to reload.
    pub source: Source,
    /// Watches the files.
    pub watcher: Watcher,
    /// Signals a change.
    pub changed: mpsc::Receiver<()>,
}

pub(super) struct PolicyWatch {
    reloader: Reloader,
    watched: WatchedFiles,
    /// Reloads requested through the admin API.
    requests: mpsc::Receiver<oneshot::Sender<ReloadReport>>,
}

/// How one attempt to reload ended.
enum ReloadResult {
    /// The policies were applied or refused.
    Done(ReloadReport),
    /// A download failed, and may succeed later.
    Retry(ReloadReport),
    /// The files changed during a download.
    Outdated,
    /// The shutdown began during a download.
    Stopped,
}

impl PolicyWatch {
    /// From now on the admin API can ask for a reload.
    pub(super) fn new(
        gateway: &Arc<Gateway>,
        host: Host,
        settings: &Settings,
        watched: WatchedFiles,
        admin_address: SocketAddr,
    ) -> Self {
        let (reloads, requests) = mpsc::channel(1);
        // This is the only call of `set`, so it cannot fail.
        let _ = gateway.reloads.set(reloads);
        let command = overlap_command(&watched.source.path, &format!("http://{admin_address}"));
        Self { reloader: Reloader::new(gateway, host, settings, command), watched, requests }
    }

    /// Reloads whenever a watched file changes or SIGHUP arrives, until `stop` fires.
    pub(super) async fn run(mut self, stop: CancellationToken) {
        let mut hangup = signal(SignalKind::hangup()).ok();
        let mut retry_at = None;
        let mut backoff = BACKOFF;
        let mut cause = Cause::Watcher;
        loop {
            let reply;
            (cause, reply) = tokio::select! {
                () = stop.cancelled() => return,
                () = tokio::time::sleep(CHECK_EVERY), if self.reloader.may_roll_back() => {
                    self.reloader.check_rollback().await;
                    continue;
                }
                () = sleep_until(retry_at.unwrap_or_else(Instant::now)), if retry_at.is_some() => (cause, None),
                change = self.watched.changed.recv() => match change {
                    Some(()) => (Cause::Watcher, None),
                    None => return,
                },
                Some(()) = async { hangup.as_mut()?.recv().await } => (Cause::Operator, None),
                Some(reply) = self.requests.recv() => (Cause::Operator, Some(reply)),
            };
            let report = loop {
                match self.reload(cause, &stop, backoff.delay()).await {
                    ReloadResult::Done(report) => {
                        retry_at = None;
                        backoff = BACKOFF;
                        break report;
                    }
                    ReloadResult::Retry(report) => {
                        retry_at = Some(Instant::now() + backoff.advance());
                        break report;
                    }
                    ReloadResult::Outdated => {}
                    ReloadResult::Stopped => return,
                }
            };
            if let Some(reply) = reply {
                drop(reply.send(report));
            }
        }
    }

    async fn reload(
        &mut self,
        cause: Cause,
        stop: &CancellationToken,
        retry_delay: Duration,
    ) -> ReloadResult {
        let source = self.watched.source.clone();
        // Reading files blocks; traffic must not wait for a slow disk.
        let loaded =
            tokio::task::spawn_blocking(move || oncegate_policy::loading::load(&source)).await;
        let loaded = match loaded {
            Ok(Ok(loaded)) => loaded,
            Ok(Err(problems)) => {
                // Watch the files of a refused policy too, to notice its repair.
                self.watch(problems.watched().to_vec());
                return ReloadResult::Done(self.reloader.reject(problems.to_string()));
            }
            Err(_panic) => {
                return ReloadResult::Done(
                    self.reloader.reject("reading the policies failed".to_owned()),
                );
            }
        };
        self.watch(loaded.policy.files.clone());
        match self.download(&loaded, stop).await {
            Ok(Ok(downloads)) => {
                ReloadResult::Done(self.reloader.offer(loaded, downloads, cause).await)
            }
            Ok(Err(DownloadFailure { problems, is_temporary: true })) => {
                let delay = humantime::format_duration(retry_delay);
                ReloadResult::Retry(
                    self.reloader.reject(format!("{problems}\nthe reload is retried in {delay}")),
                )
            }
            Ok(Err(failure)) => {
                ReloadResult::Done(self.reloader.reject(failure.problems.to_string()))
            }
            Err(interrupted) => interrupted,
        }
    }

    /// Downloads the plugins. A slow server delays neither a shutdown, a rollback, nor the next change
    /// of the files.
    async fn download(
        &mut self,
        loaded: &LoadedConfig,
        stop: &CancellationToken,
    ) -> Result<Result<Downloads, DownloadFailure>, ReloadResult> {
        let earlier = self.reloader.downloads();
        let mut downloading = pin!(Downloads::get(loaded, &earlier));
        loop {
            tokio::select! {
                biased;
                result = &mut downloading => return Ok(result),
                () = stop.cancelled() => return Err(ReloadResult::Stopped),
                Some(()) = self.watched.changed.recv() => return Err(ReloadResult::Outdated),
                () = tokio::time::sleep(CHECK_EVERY), if self.reloader.may_roll_back() => {
                    self.reloader.check_rollback().await;
                }
            }
        }
    }

    fn watch(&mut self, files: Vec<PathBuf>) {
        if let Err(error) = self.watched.watcher.watch(files) {
            tracing::warn!(%error, "the changed set of files cannot be watched");
        }
    }
}
