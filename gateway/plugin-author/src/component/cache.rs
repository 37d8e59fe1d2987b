//! The user's compile cache, which makes the second command on a component quick. A gateway without
//! `[plugin_cache]` uses it too.
//!
//! It is in `$XDG_CACHE_HOME` or `~/.cache`. Its files hold machine code, and caches get restored
//! from elsewhere. So each file is authenticated with a secret in another place, `$XDG_STATE_HOME`
//! or `~/.local/state`. The secret is created once, and only the user can read it.
//!
//! Without a home directory there is no cache. An error of the cache never fails a command.

use std::fs::{self, DirBuilder, File, Metadata, OpenOptions};
use std::io::{self, Read, Write};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use oncegate_core::{hex, unhex};
use oncegate_plugin_host::CompileCache;
use sha2::{Digest, Sha256};

use crate::project::builds::real_path;

/// All files together. Those of a Python plugin have about 120 MB.
const BYTES_MAX: u64 = 1024 * 1024 * 1024;
const SECRET_BYTES: usize = 32;

/// The compile cache of one user.
#[derive(Clone)]
pub(crate) struct UserCache(CompileCache);

impl UserCache {
    /// `None` if the directories are unknown or cannot be used.
    pub(crate) fn open() -> Option<Self> {
        let home = env_directory("HOME");
        let below =
            |variable, rest| env_directory(variable).or_else(|| Some(home.as_ref()?.join(rest)));
        let directory = below("XDG_CACHE_HOME", ".cache")?.join("oncegate/plugins");
        let state = below("XDG_STATE_HOME", ".local/state")?.join("oncegate");
        Self::at(directory, &state)
            .inspect_err(|error| tracing::debug!(%error, "compiled plugins are not kept"))
            .ok()
    }

    fn at(directory: PathBuf, state: &Path) -> io::Result<Self> {
        let private = |path: &Path| DirBuilder::new().recursive(true).mode(0o700).create(path);
        private(state)?;
        check_owner(&fs::metadata(state)?)?;
        private(&directory)?;
        let secret = secret(&state.join("plugin-cache.secret"))?;
        Ok(Self(CompileCache { directory, secret }))
    }

    pub(crate) fn settings(&self) -> CompileCache {
        self.0.clone()
    }

    /// The SHA-256 of the component that was last loaded from this path.
    pub(crate) fn previous(&self, component: &Path) -> Option<[u8; 32]> {
        let text = fs::read_to_string(self.latest_marker(component)).ok()?;
        unhex(&text)?.try_into().ok()
    }

    /// Records the digest that was loaded from this path, marks its files as used, and evicts old
    /// ones.
    pub(crate) fn note_loaded(&self, component: &Path, digest: &str) {
        self.log_error(fs::write(self.latest_marker(component), digest));
        self.log_error(self.touch_and_evict(digest, BYTES_MAX));
    }

    fn latest_marker(&self, component: &Path) -> PathBuf {
        let path = real_path(component);
        let name: [u8; 32] = Sha256::digest(path.as_os_str().as_encoded_bytes()).into();
        self.0.directory.join(format!("{}.latest", hex(&name)))
    }

    fn log_error(&self, result: io::Result<()>) {
        if let Err(error) = result {
            let directory = self.0.directory.display();
            tracing::debug!(%directory, %error, "the cache for compiled plugins is not tidy");
        }
    }

    /// Sets the modification time of the files whose names begin with `used`. Then removes the
    /// oldest files beyond `bytes_max`.
    fn touch_and_evict(&self, used: &str, bytes_max: u64) -> io::Result<()> {
        let mut files = Vec::new();
        for entry in fs::read_dir(&self.0.directory)? {
            let (path, metadata) = entry.and_then(|entry| Ok((entry.path(), entry.metadata()?)))?;
            let name = path.file_name().unwrap_or_default().to_string_lossy();
            let mut at = metadata.modified()?;
            if name.starts_with(used) {
                at = SystemTime::now();
                File::options().append(true).open(&path)?.set_modified(at)?;
            }
            files.push((at, metadata.len(), path));
        }
        files.sort_unstable_by(|one, other| other.cmp(one));
        let mut total = 0;
        for (_, bytes, path) in files {
            total += bytes;
            if total > bytes_max {
                fs::remove_file(path)?;
            }
        }
        Ok(())
    }
}

/// The compile cache of the current user, after evicting old files; `None` if it cannot be opened.
pub fn user_compile_cache() -> Option<CompileCache> {
    let cache = UserCache::open()?;
    // No file name begins with this text, so the call only evicts.
    cache.log_error(cache.touch_and_evict("no digest", BYTES_MAX));
    Some(cache.settings())
}

/// The directory in an environment variable. The XDG specification says to ignore relative paths.
fn env_directory(variable: &str) -> Option<PathBuf> {
    let path = PathBuf::from(std::env::var_os(variable)?);
    path.is_absolute().then_some(path)
}

/// Reads the secret, or creates it. One that others can read, or of the wrong length, is replaced.
fn secret(path: &Path) -> io::Result<Vec<u8>> {
    if let Some(secret) = read_secret(path)? {
        return Ok(secret);
    }
    let mut secret_bytes = vec![0; SECRET_BYTES];
    getrandom::fill(&mut secret_bytes).map_err(io::Error::other)?;
    let temporary = path.with_extension(format!("{}.tmp", std::process::id()));
    let mut file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&temporary)?;
    // Two commands may race here. The first wins, because a hard link never overwrites.
    let linked = file.write_all(&secret_bytes).and_then(|()| fs::hard_link(&temporary, path));
    fs::remove_file(&temporary)?;
    match linked {
        Ok(()) => Ok(secret_bytes),
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
            read_secret(path)?.ok_or_else(|| io::Error::other("the secret is being replaced"))
        }
        Err(error) => Err(error),
    }
}

fn read_secret(path: &Path) -> io::Result<Option<Vec<u8>>> {
    let mut file = match File::open(path) {
        Ok(file) => file,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(error),
    };
    let metadata = file.metadata()?;
    check_owner(&metadata)?;
    if metadata.mode() & 0o077 == 0 && metadata.len() == SECRET_BYTES as u64 {
        let mut secret = vec![0; SECRET_BYTES];
        return file.read_exact(&mut secret).map(|()| Some(secret));
    }
    fs::remove_file(path)?;
    Ok(None)
}

/// Under `sudo`, the home directory can be that of another user. Whoever knows the secret can run
/// code in this process, so it must be the secret of the process's own user.
fn check_owner(metadata: &Metadata) -> io::Result<()> {
    match metadata.uid() == nix::unistd::geteuid().as_raw() {
        true => Ok(()),
        false => Err(io::Error::other("the secret belongs to another user")),
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    fn cache(root: &Path) -> UserCache {
        UserCache::at(root.join("cache"), &root.join("state")).expect("a cache")
    }

    #[test]
    fn the_secret_is_created_once_private_and_outside_the_cache() {
        let root = tempfile::tempdir().expect("a directory");
        let first = cache(root.path()).settings();
        assert_eq!(first.secret.len(), SECRET_BYTES);
        assert_eq!(cache(root.path()).settings().secret, first.secret);
        let path = root.path().join("state/plugin-cache.secret");
        let mode = |path: &Path| fs::metadata(path).expect("there").permissions().mode() & 0o777;
        assert_eq!((mode(&path), mode(&first.directory)), (0o600, 0o700));
        assert!(!path.starts_with(&first.directory));
        // A secret that others could read is replaced.
        fs::set_permissions(&path, fs::Permissions::from_mode(0o644)).expect("changed");
        assert_ne!(cache(root.path()).settings().secret, first.secret);
        assert_eq!(mode(&path), 0o600);
    }

    #[test]
    fn the_secret_of_another_user_is_not_used() {
        let root = tempfile::tempdir().expect("a directory");
        cache(root.path());
        let mut state = root.path().join("state");
        let other = nix::unistd::geteuid().as_raw() + 1;
        // Only root can give a file away. For other users, the root directory is someone else's.
        if std::os::unix::fs::chown(state.join("plugin-cache.secret"), Some(other), None).is_err() {
            state = PathBuf::from("/");
        }
        let refused = UserCache::at(root.path().join("cache"), &state).err().expect("an error");
        assert_eq!(refused.to_string(), "the secret belongs to another user");
    }

    #[test]
    fn the_least_recently_used_files_are_evicted() {
        let root = tempfile::tempdir().expect("a directory");
        let cache = cache(root.path());
        let directory = cache.settings().directory;
        for (name, age) in [("used-1", 90), ("old-1", 80), ("new-1", 10)] {
            let file = File::create(directory.join(name)).expect("a file");
            file.set_len(100).expect("written");
            let at = SystemTime::now() - std::time::Duration::from_secs(age);
            file.set_modified(at).expect("set");
        }
        cache.touch_and_evict("used", 250).expect("tidied");
        let exists = ["used-1", "old-1", "new-1"].map(|name| directory.join(name).exists());
        assert_eq!(exists, [true, false, true]);
    }

    #[test]
    fn the_previous_build_of_a_file_is_known() {
        let root = tempfile::tempdir().expect("a directory");
        let cache = cache(root.path());
        let component = root.path().join("my.wasm");
        fs::write(&component, "").expect("written");
        assert_eq!(cache.previous(&component), None);
        cache.note_loaded(&component, &"0a".repeat(32));
        assert_eq!(cache.previous(&component), Some([10; 32]));
    }
}
