//! Watches the source files of a plugin.
//!
//! A build writes into the same directory. So files that `.gitignore` names are skipped, and the
//! others are compared by content: rewriting a file unchanged is no change.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use notify::event::{AccessKind, AccessMode};
use notify::{EventKind, RecommendedWatcher, RecursiveMode, Watcher as _};
use oncegate_config::bounded::{self, DOCUMENT_BYTES_MAX};
use sha2::{Digest, Sha256};
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};

/// The most files that are watched.
const FILES_MAX: usize = 10_000;

pub(crate) struct SourceWatcher {
    directory: PathBuf,
    watcher: RecommendedWatcher,
    events: UnboundedReceiver<()>,
    digest: [u8; 32],
}

impl SourceWatcher {
    /// Every change from here on is noticed.
    pub(crate) fn watch(directory: &Path) -> anyhow::Result<Self> {
        let (sender, events) = unbounded_channel();
        let watcher = notify::recommended_watcher(move |event: notify::Result<notify::Event>| {
            // Reads cause events too; ignore them.
            let wrote = AccessKind::Close(AccessMode::Write);
            let is_change =
                |kind: &EventKind| !kind.is_access() || *kind == EventKind::Access(wrote);
            if event.map_or(true, |event| is_change(&event.kind)) {
                // The receiver may be gone.
                let _ = sender.send(());
            }
        });
        let watcher = watcher.context("files cannot be watched")?;
        let directory = directory.to_owned();
        let mut sources = Self { directory, watcher, events, digest: [0; 32] };
        sources.digest = sources.scan()?;
        Ok(sources)
    }

    /// Waits until the sources differ from the last scan.
    pub(crate) async fn next(&mut self) -> anyhow::Result<()> {
        loop {
            let now = self.scan()?;
            if now != self.digest {
                self.digest = now;
                return Ok(());
            }
            self.events.recv().await.context("files are no longer watched")?;
            while self.events.try_recv().is_ok() {}
        }
    }

    /// A digest of all sources. Also starts to watch each directory that it finds.
    fn scan(&mut self) -> anyhow::Result<[u8; 32]> {
        let ignored = IgnoreList::read(&self.directory);
        let mut directories = vec![self.directory.clone()];
        let mut files = Vec::new();
        while let Some(directory) = directories.pop() {
            let context = || format!("{} cannot be watched", directory.display());
            self.watcher.watch(&directory, RecursiveMode::NonRecursive).with_context(context)?;
            for entry in fs::read_dir(&directory).with_context(context)?.flatten() {
                let path = entry.path();
                let is_root = directory == self.directory;
                match entry.file_type() {
                    _ if ignored.matches(&entry.file_name().to_string_lossy(), is_root) => {}
                    Ok(kind) if kind.is_dir() => directories.push(path),
                    Ok(_) => files.push(path),
                    // It is gone already.
                    Err(_) => {}
                }
            }
            anyhow::ensure!(
                files.len() <= FILES_MAX,
                "{}: more than {FILES_MAX} files; name what is not a source in .gitignore",
                self.directory.display()
            );
        }
        files.sort_unstable();
        let mut digest = Sha256::new();
        for path in files {
            digest.update(path.as_os_str().as_encoded_bytes());
            // A file that is being replaced causes another event. Opening a named pipe would block.
            let Some(file) = fs::metadata(&path).ok().filter(fs::Metadata::is_file) else {
                continue;
            };
            match bounded::read(&path, DOCUMENT_BYTES_MAX) {
                Ok(content) => digest.update(Sha256::digest(content)),
                Err(_) => digest.update(format!("{} {:?}", file.len(), file.modified().ok())),
            }
        }
        Ok(digest.finalize().into())
    }
}

/// A subset of `.gitignore`: `/out/` in the root only, `out/` and `*.wasm` at any depth.
struct IgnoreList(Vec<String>);

impl IgnoreList {
    fn read(directory: &Path) -> Self {
        let text = bounded::read_text(directory.join(".gitignore"), DOCUMENT_BYTES_MAX)
            .unwrap_or_default();
        let patterns = text.lines().map(|line| line.trim().trim_end_matches('/').to_owned());
        Self(patterns.filter(|line| !line.is_empty() && !line.starts_with('#')).collect())
    }

    fn matches(&self, name: &str, is_root: bool) -> bool {
        let matches_name =
            |pattern: &String| match (pattern.strip_prefix('/'), pattern.strip_prefix('*')) {
                (Some(root_name), _) => is_root && root_name == name,
                (None, Some(end)) => name.ends_with(end),
                (None, None) => pattern == name,
            };
        name.starts_with('.') || self.0.iter().any(matches_name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_changed_content_of_a_source_file_is_a_change() {
        let root = tempfile::tempdir().expect("a directory");
        let write = |name: &str, text: &str| {
            let path = root.path().join(name);
            fs::create_dir_all(path.parent().expect("a directory")).expect("made");
            fs::write(path, text).expect("written");
        };
        write(".gitignore", "/out/\n*.wasm\n");
        write("src/plugin.ts", "1");
        let mut sources = SourceWatcher::watch(root.path()).expect("watched");
        write("out/plugin.js", "1");
        write("my.wasm", "1");
        write("src/plugin.ts", "1");
        let digest = sources.digest;
        assert_eq!(sources.scan().expect("read"), digest, "a build is no change");
        write("src/plugin.ts", "2");
        sources.next().await.expect("a change");
        // In a directory that was not there before.
        let ((), next) = tokio::join!(async { write("src/more/order.ts", "1") }, sources.next());
        next.expect("a change");
    }
}
