//! Makes sure that the new policy has the files that an old plugin or authenticator needs, such as a `.wasm` file
//! or a file of keys. `oncegate overlap` defines those again, so that retries still find their records.
//!
//! A file is copied beside the new policy unless it is there already. Referring to the old place would not do: in a
//! deployment pipeline, the old policy is in another checkout, which is not deployed.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use super::components::digest_of_file;
use crate::generation::kept_components::name_with_digest;

/// The planned copies: the source of each, by the path of the copy.
#[derive(Default)]
pub(super) struct Copies(BTreeMap<PathBuf, PathBuf>);

impl Copies {
    /// Returns the path to write into the new policy file `file`, for a path that the old policy in `old_directory`
    /// has spelled as `written`. Plans a copy unless that spelling leads to the same content from `file`.
    pub(super) fn carry(&mut self, written: &str, old_directory: &Path, file: &Path) -> String {
        let source = old_directory.join(written);
        let in_place = digest_of_file(&file.with_file_name(written));
        match digest_of_file(&source) {
            Some(digest) if in_place.as_ref() != Some(&digest) => {
                relative_to(&self.add(source, &digest, file), file)
            }
            // The file is in place, or the source cannot be read. The old policy may be a copy of only the policy
            // file, whose paths are still meant for the new policy's directory.
            Some(_) | None => written.to_owned(),
        }
    }

    /// Plans a copy beside `file`, and returns its path. The digest in its name keeps it from replacing another file.
    pub(super) fn add(&mut self, source: PathBuf, digest: &str, file: &Path) -> PathBuf {
        let copy = file.with_file_name(name_with_digest(&source, digest));
        if digest_of_file(&copy).is_none_or(|found| !found.starts_with(digest)) {
            self.0.insert(copy.clone(), source);
        }
        copy
    }

    /// Makes the copies, and then calls `validate`, which may read them. After an error they are removed again.
    pub(super) fn make(
        self,
        validate: impl FnOnce() -> Result<(), String>,
    ) -> Result<BTreeMap<PathBuf, PathBuf>, String> {
        let copied = self.0.iter().try_for_each(|(copy, source)| {
            let failed = |error| format!("{} cannot be written: {error}", copy.display());
            fs::copy(source, copy).map(drop).map_err(failed)
        });
        if let Err(error) = copied.and_then(|()| validate()) {
            self.0.keys().for_each(|copy| drop(fs::remove_file(copy)));
            return Err(error);
        }
        Ok(self.0)
    }
}

/// Spells `path` relative to the directory of the policy file `file`. A path outside that directory becomes
/// absolute.
pub(super) fn relative_to(path: &Path, file: &Path) -> String {
    let [path, file] =
        [path, file].map(|given| std::path::absolute(given).unwrap_or(given.to_owned()));
    let relative = file.parent().and_then(|directory| path.strip_prefix(directory).ok());
    relative.unwrap_or(&path).to_string_lossy().into_owned()
}
