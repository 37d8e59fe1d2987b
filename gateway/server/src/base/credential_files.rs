//! Passwords and tokens that come from files, and are read again when they change.
//!
//! Each file is read by its path every second. That needs no events of the file system, so it also
//! works where a symbolic link is swapped, as Kubernetes does, and on network mounts.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use oncegate_config::secret::Secret;
use parking_lot::Mutex;

const READ_EVERY: Duration = Duration::from_secs(1);

/// The credential files of a gateway. Clones share the list of problems.
#[derive(Clone, Default)]
pub(crate) struct CredentialFiles {
    /// The error of each file that cannot be used now, by the name of its setting.
    problems: Arc<Mutex<BTreeMap<&'static str, String>>>,
}

/// A file that was read once.
pub(crate) struct CredentialFile {
    setting: &'static str,
    path: Arc<Path>,
    read: fn(&Path) -> Result<Secret<String>, String>,
    pub(crate) value: Secret<String>,
}

impl CredentialFile {
    /// Reads the file, if the setting names one. A gateway does not start without a first value.
    pub(crate) fn open(
        setting: &'static str,
        path: Option<&Path>,
        read: fn(&Path) -> Result<Secret<String>, String>,
    ) -> anyhow::Result<Option<Self>> {
        let Some(path) = path else { return Ok(None) };
        let value = read(path).map_err(|problem| anyhow::anyhow!("{setting}: {problem}"))?;
        Ok(Some(Self { setting, path: path.into(), read, value }))
    }
}

impl CredentialFiles {
    /// Calls `apply` with each later value of the file, for as long as the runtime lives.
    pub(crate) fn follow(&self, file: CredentialFile, apply: impl Fn(&str) + Send + 'static) {
        let files = self.clone();
        let CredentialFile { setting, path, read, mut value } = file;
        tokio::spawn(async move {
            loop {
                tokio::time::sleep(READ_EVERY).await;
                let path = Arc::clone(&path);
                let Ok(found) = tokio::task::spawn_blocking(move || read(&path)).await else {
                    return;
                };
                files.report(setting, found.as_ref().err());
                if let Some(found) = found.ok().filter(|found| *found != value) {
                    apply(found.expose());
                    value = found;
                    tracing::info!(setting, "credential file changed; its new value is in use");
                }
            }
        });
    }

    /// One message for each file that cannot be used now.
    pub(crate) fn problems(&self) -> Vec<String> {
        self.problems.lock().values().cloned().collect()
    }

    /// Logs a problem when it begins or changes.
    fn report(&self, setting: &'static str, problem: Option<&String>) {
        let mut problems = self.problems.lock();
        let Some(problem) = problem else {
            problems.remove(setting);
            return;
        };
        let message = format!("{setting}: {problem}; the former value stays in use");
        if problems.insert(setting, message.clone()).as_ref() != Some(&message) {
            tracing::error!(
                setting,
                problem,
                "credential file cannot be used; the former value stays in use"
            );
        }
    }
}
