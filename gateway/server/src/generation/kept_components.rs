//! Keeps a copy of each component (`.wasm` file) that the gateway serves, beside its compile cache.
//!
//! A deployment usually overwrites the old build, and some compilers never produce the same bytes again. But an
//! overlap needs the old build, so `oncegate overlap` looks for it here.
//!
//! A copy's modification time is in the future: it is when the last record that the component has made can expire.
//! Only that command reads the copies, so an error here never stops the gateway.

use std::fs::{self, File, Permissions};
use std::io::{self, Write as _};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use oncegate_policy::process::Settings;
use oncegate_policy::routes::{PolicySet, longest_record_lifetime};
use oncegate_registry::user_cache_directory;

/// How often a running gateway extends the time of its copies.
pub(crate) const KEEP_EVERY: Duration = Duration::from_secs(3600);
/// All copies together. A Python plugin has about 20 MB.
const BYTES_MAX: u64 = 512 * 1024 * 1024;
const DIRECTORY: &str = "components";
/// The copies of the packaged systemd service, whose user differs from that of an operator.
const OF_SERVICE: &str = "/var/cache/oncegate/components";
/// The prefix of a file that is being written.
const DRAFT: &str = ".draft-";
/// How many digits of a digest a file name has.
const NAME_DIGITS: usize = 16;

/// The component files of one generation.
#[derive(Clone)]
pub(crate) struct KeptComponents {
    directory: Option<PathBuf>,
    /// The name of each copy, and its content.
    files: Vec<(PathBuf, Bytes)>,
    /// How long a record can live.
    lifetime: Duration,
}

/// The directories in which a gateway with these settings may have kept components.
pub fn kept_directories(settings: &Settings) -> Vec<PathBuf> {
    directory_of(settings).into_iter().chain([OF_SERVICE.into()]).collect()
}

fn directory_of(settings: &Settings) -> Option<PathBuf> {
    match &settings.plugin_cache {
        Some(cache) => Some(cache.directory.join(DIRECTORY)),
        None => Some(user_cache_directory()?.with_file_name(DIRECTORY)),
    }
}

impl KeptComponents {
    pub(crate) fn new(settings: &Settings, policy: &PolicySet) -> Self {
        let lifetime = longest_record_lifetime(policy);
        Self { directory: directory_of(settings), files: Vec::new(), lifetime }
    }

    /// Adds the content that was loaded from `file`. The file itself may be overwritten at any time.
    pub(crate) fn add(&mut self, file: &Path, digest: &str, bytes: Bytes) {
        self.files.push((name_with_digest(file, digest), bytes));
    }

    /// Writes the copies or extends their time, and removes old ones. Call it while the generation serves.
    pub(crate) async fn keep(&self) {
        let this = self.clone();
        let kept = tokio::task::spawn_blocking(move || this.keep_at(SystemTime::now(), BYTES_MAX));
        if let Ok(Err(error)) = kept.await {
            tracing::debug!(%error, "the plugins' components are not kept for `oncegate overlap`");
        }
    }

    fn keep_at(&self, now: SystemTime, bytes_max: u64) -> io::Result<()> {
        let Some(directory) = &self.directory else { return Ok(()) };
        let until = now + KEEP_EVERY + self.lifetime;
        let written = self.files.iter().try_for_each(|(name, bytes)| {
            fs::create_dir_all(directory)?;
            write(directory, name, bytes, until)
        });
        // This also frees space after a write has failed.
        evict(directory, now, bytes_max);
        written
    }
}

/// Makes sure that the copy exists at least until `until`. Another gateway may need it for longer.
fn write(directory: &Path, name: &Path, bytes: &[u8], until: SystemTime) -> io::Result<()> {
    let path = directory.join(name);
    let is_same_size = fs::metadata(&path).is_ok_and(|found| found.len() == bytes.len() as u64);
    if is_same_size && fs::read(&path).is_ok_and(|found| found == bytes) {
        let file = File::open(&path)?;
        return file.set_modified(until.max(file.metadata()?.modified()?));
    }

    // `oncegate overlap` copies the mode too, and another user may then serve the file.
    let mut draft = tempfile::Builder::new()
        .prefix(DRAFT)
        .permissions(Permissions::from_mode(0o644))
        .tempfile_in(directory)?;
    draft.write_all(bytes)?;
    draft.as_file().set_modified(until)?;
    draft.persist(path)?;
    Ok(())
}

/// Removes the copies whose time is over, and beyond `bytes_max` those whose time ends first.
fn evict(directory: &Path, now: SystemTime, bytes_max: u64) {
    let mut files = Vec::new();
    for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
        let Ok(metadata) = entry.metadata() else { continue };
        let Ok(modified) = metadata.modified() else { continue };
        let name = entry.file_name().to_string_lossy().into_owned();
        if name.starts_with(DRAFT) {
            // Another gateway may be writing it.
            files.push((modified + KEEP_EVERY, metadata.len(), entry.path()));
        } else if is_copy(&name) {
            files.push((modified, metadata.len(), entry.path()));
        }
    }
    files.sort_unstable();

    let mut total: u64 = files.iter().map(|(_, size, _)| size).sum();
    for (until, size, path) in files {
        if (until < now || total > bytes_max) && fs::remove_file(path).is_ok() {
            total -= size;
        }
    }
}

/// Whether a file is named like a copy. Others are never removed.
fn is_copy(name: &str) -> bool {
    let digits = name.strip_suffix(".wasm").and_then(|stem| Some(stem.rsplit_once('-')?.1));
    digits.is_some_and(|digits| digits.len() == 16 && oncegate_core::unhex(digits).is_some())
}

/// The name of a copy of `file`, such as `order-key-9f86d081884c7d65.wasm`.
pub fn name_with_digest(file: &Path, digest: &str) -> PathBuf {
    let stem = file.file_stem().unwrap_or_default().to_string_lossy();
    let suffix = digest_suffix(digest);
    let mut name = PathBuf::from(format!("{}{suffix}", stem.trim_end_matches(&suffix)));
    name.add_extension(file.extension().unwrap_or_default());
    name
}

pub(crate) fn digest_suffix(digest: &str) -> String {
    format!("-{}", digest.get(..NAME_DIGITS).unwrap_or(digest))
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY: Duration = Duration::from_secs(86_400);

    /// Keeps a build of four bytes for eight days.
    fn keep(directory: &Path, digit: &str, now: SystemTime, bytes_max: u64) -> io::Result<()> {
        let directory = Some(directory.to_owned());
        let mut kept = KeptComponents { directory, files: Vec::new(), lifetime: 8 * DAY };
        kept.add(Path::new("/policies/own.wasm"), &digit.repeat(64), digit.repeat(4).into());
        kept.keep_at(now, bytes_max)
    }

    fn existing(directory: &Path) -> String {
        let has = |digit: &&str| directory.join(format!("own-{}.wasm", digit.repeat(16))).exists();
        ["a", "b", "c"].into_iter().filter(has).collect()
    }

    #[test]
    fn a_copy_stays_for_as_long_as_records_live_after_it_has_last_served() {
        let temporary = tempfile::tempdir().expect("a directory");
        let (directory, start) = (temporary.path(), SystemTime::now());
        fs::write(directory.join("mine.wasm"), "").expect("written");
        for (day, digit, expected) in
            [(0, "a", "a"), (5, "a", "a"), (13, "b", "ab"), (14, "b", "b")]
        {
            keep(directory, digit, start + day * DAY, 100).expect("kept");
            assert_eq!(existing(directory), expected, "day {day}");
        }
        assert!(directory.join("mine.wasm").exists());
    }

    #[test]
    fn beyond_the_limit_the_copy_that_has_served_longest_ago_goes() {
        let temporary = tempfile::tempdir().expect("a directory");
        let (directory, start) = (temporary.path(), SystemTime::now());
        for (day, digit) in (0..).zip(["a", "b", "a", "c"]) {
            keep(directory, digit, start + day * DAY, 8).expect("kept");
        }
        assert_eq!(existing(directory), "ac");
    }
}
