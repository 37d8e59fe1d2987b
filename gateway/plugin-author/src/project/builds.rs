//! Manages the directory `.builds` beside a plugin's component (its `.wasm` file). It holds the build that is being
//! tested, and every build that has passed.
//!
//! A gateway may serve the component, so a new build replaces it only after its tests. No build is ever removed,
//! because nothing here shows which of them a gateway has served, and a JavaScript or Python plugin cannot be built
//! again with the same bytes.

use std::fs::{self, Permissions};
use std::io::{self, Write as _};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use anyhow::{Context as _, Result};
use oncegate_config::bounded::{self, COMPONENT_BYTES_MAX};
use oncegate_config::terminal::print_stderr;
use oncegate_core::hex;
use oncegate_server::name_with_digest;
use oncegate_server::overlaps::BUILDS_FOLDER;
use sha2::{Digest, Sha256};

/// If the directory is larger than this, each build prints a reminder to clean it up.
const REMINDER_BYTES: u64 = 1 << 30;

/// The builds of one component.
pub(crate) struct Builds {
    component: PathBuf,
    folder: PathBuf,
}

/// The component as it was before a build.
pub(crate) struct Previous {
    /// Its copy in `.builds`.
    pub(crate) copy: PathBuf,
    pub(crate) bytes: Vec<u8>,
    modified: SystemTime,
}

impl Builds {
    pub(crate) fn of(component: &Path) -> Self {
        Self { component: component.to_owned(), folder: component.with_file_name(BUILDS_FOLDER) }
    }

    /// The file of the build that has not passed yet.
    pub(crate) fn untested(&self) -> PathBuf {
        self.folder.join("untested").join(self.component.file_name().unwrap_or_default())
    }

    /// Prepares a build, and keeps a copy of the component if there is one.
    pub(crate) fn begin(&self) -> Result<Option<Previous>> {
        let untested = self.untested();
        let cannot_write = || format!("{} cannot be written", self.folder.display());
        fs::create_dir_all(untested.with_file_name("")).with_context(cannot_write)?;
        // Older projects do not list `.builds` in their own `.gitignore`.
        fs::write(self.folder.join(".gitignore"), "*\n").with_context(cannot_write)?;
        remove_if_present(&untested).with_context(cannot_write)?;
        if !self.component.is_file() {
            return Ok(None);
        }
        let cannot_read = || format!("{} cannot be read", self.component.display());
        let bytes =
            bounded::read(&self.component, COMPONENT_BYTES_MAX).with_context(cannot_read)?;
        let modified = fs::metadata(&self.component)?.modified()?;
        Ok(Some(Previous { copy: self.keep(&bytes)?, bytes, modified }))
    }

    /// Call this when the build commands have ended, even with an error. The commands of an older project overwrite
    /// the component directly. In that case their result becomes the untested build, and `previous` is restored.
    pub(crate) fn take_back(&self, previous: Option<&Previous>) -> Result<()> {
        let untested = self.untested();
        if !untested.exists() && self.component.is_file() {
            let cannot_write = || format!("{} cannot be written", untested.display());
            fs::copy(&self.component, &untested).with_context(cannot_write)?;
        }
        let restored = match previous {
            Some(previous) if self.has_bytes(&previous.bytes) => Ok(()),
            // Restore the modification time too, or a tool such as `make` would mistake the old file for a new build.
            Some(previous) => replace(&self.component, &previous.bytes, previous.modified),
            None => remove_if_present(&real_path(&self.component)),
        };
        restored.with_context(|| format!("{} cannot be restored", self.component.display()))
    }

    /// Replaces the component with a build that has passed its tests.
    pub(crate) fn publish(&self, bytes: &[u8]) -> Result<()> {
        self.keep(bytes)?;
        if !self.has_bytes(bytes) {
            replace(&self.component, bytes, SystemTime::now())
                .with_context(|| format!("{} cannot be written", self.component.display()))?;
        }
        remove_if_present(&self.untested())?;
        self.remind_of_size();
        Ok(())
    }

    fn has_bytes(&self, bytes: &[u8]) -> bool {
        bounded::read(&self.component, COMPONENT_BYTES_MAX).is_ok_and(|found| found == bytes)
    }

    /// Saves a copy in `.builds`, with its digest in the name, and returns its path.
    fn keep(&self, bytes: &[u8]) -> Result<PathBuf> {
        let digest = hex(&Sha256::digest(bytes));
        let copy = self.folder.join(name_with_digest(&self.component, &digest));
        if !copy.exists() {
            replace(&copy, bytes, SystemTime::now())
                .with_context(|| format!("{} cannot be written", copy.display()))?;
        }
        Ok(copy)
    }

    fn remind_of_size(&self) {
        let entries = fs::read_dir(&self.folder).into_iter().flatten().flatten();
        let bytes: u64 = entries.filter_map(|entry| Some(entry.metadata().ok()?.len())).sum();
        if bytes > REMINDER_BYTES {
            print_stderr(format_args!(
                "note: {} has {} MiB of earlier builds. You can delete all but those that a gateway serves or has \
                 last served",
                self.folder.display(),
                bytes >> 20
            ));
        }
    }
}

/// The absolute path of a file without symbolic links. The file need not exist yet.
pub(crate) fn real_path(file: &Path) -> PathBuf {
    let by_directory = || {
        let absolute = std::path::absolute(file).ok()?;
        Some(absolute.parent()?.canonicalize().ok()?.join(file.file_name()?))
    };
    file.canonicalize().ok().or_else(by_directory).unwrap_or_else(|| file.to_owned())
}

/// Replaces a file atomically. A symbolic link stays, and its target is replaced.
fn replace(file: &Path, bytes: &[u8], modified: SystemTime) -> io::Result<()> {
    let file = real_path(file);
    let existing = fs::metadata(&file).map(|metadata| metadata.permissions());
    let permissions = existing.unwrap_or_else(|_| Permissions::from_mode(0o666));
    let mut temporary =
        tempfile::Builder::new().permissions(permissions).tempfile_in(file.with_file_name(""))?;
    temporary.write_all(bytes)?;
    temporary.as_file().set_modified(modified)?;
    temporary.as_file().sync_all()?;
    temporary.persist(&file).map(drop).map_err(|failed| failed.error)
}

fn remove_if_present(file: &Path) -> io::Result<()> {
    match fs::remove_file(file) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        result => result,
    }
}
