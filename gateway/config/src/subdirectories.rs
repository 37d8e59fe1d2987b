//! Finds policy files in the subdirectories of a configuration directory. Such files are not read, which is easy
//! to overlook.

use std::fs;
use std::path::{Path, PathBuf};

use crate::files::{FILES_MAX, INSPECTED_BYTES_MAX, SET_ASIDE, is_policy_file, parse, read_text};

/// How many levels of subdirectories are searched. The limit also ends a loop of symbolic links.
const DEPTH_MAX: usize = 4;
/// The search ends after so many entries, because the directory may be the root of a large project.
const ENTRIES_MAX: usize = 10 * FILES_MAX;

/// From each subdirectory, the first policy file that has routes and whose top-level keys are all in `fields`.
///
/// Hidden directories are left out: a Kubernetes ConfigMap keeps its files there, and links to them. So are
/// directories with a name such as `backup`.
pub fn files_in_subdirectories(directory: &Path, fields: &[&str]) -> Vec<PathBuf> {
    let has_routes = |path: &&PathBuf| {
        let dict = read_text(path, INSPECTED_BYTES_MAX).and_then(|text| parse(path, &text));
        dict.is_ok_and(|dict| {
            dict.contains_key("route") && dict.keys().all(|key| fields.contains(&key.as_str()))
        })
    };
    let mut found = Vec::new();
    let mut entries_left = ENTRIES_MAX;
    let mut to_visit = vec![(directory.to_owned(), 0)];
    while let Some((directory, depth)) = to_visit.pop() {
        let entries = fs::read_dir(directory).into_iter().flatten().flatten().take(entries_left);
        let mut paths: Vec<PathBuf> = entries.map(|entry| entry.path()).collect();
        entries_left -= paths.len();
        paths.sort();
        if depth > 0 {
            found
                .extend(paths.iter().filter(|path| is_policy_file(path)).find(has_routes).cloned());
        }
        paths.retain(|path| depth < DEPTH_MAX && !is_set_aside(path) && path.is_dir());
        to_visit.extend(paths.into_iter().map(|path| (path, depth + 1)));
    }
    found.sort();
    found
}

fn is_set_aside(directory: &Path) -> bool {
    let name = directory.file_name().unwrap_or_default().to_string_lossy().to_ascii_lowercase();
    name.starts_with('.') || name.split('.').any(|part| SET_ASIDE.contains(&part))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn routes_in_a_visible_subdirectory_are_found() {
        let root = tempfile::tempdir().expect("a directory");
        for (file, text) in [
            ("top.toml", "[[route]]"),
            ("team/eu/refunds.yaml", "route: []"),
            ("..2027_01_01/top.toml", "[[route]]"),
            ("backup/top.toml", "[[route]]"),
            ("plugin/Cargo.toml", "[package]"),
        ] {
            let path = root.path().join(file);
            fs::create_dir_all(path.parent().expect("a parent")).expect("created");
            fs::write(path, text).expect("written");
        }
        let found = files_in_subdirectories(root.path(), &["route"]);
        assert_eq!(found, [root.path().join("team/eu/refunds.yaml")]);
    }
}
