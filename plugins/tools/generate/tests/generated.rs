//! The committed generated files match their sources.
//!
//! `make build-guests` has compiled the plugins. Cargo is still asked, so that an old build cannot pass.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

/// Every file below a folder, except sources and the plugins of earlier releases.
fn files(folder: &Path) -> BTreeSet<PathBuf> {
    let entries = fs::read_dir(folder).expect("a folder").flatten().map(|entry| entry.path());
    let others = ["src", "Cargo.toml", "crates", "frozen"];
    let entries = entries.filter(|path| !others.iter().any(|name| path.ends_with(name)));
    entries.flat_map(|path| if path.is_dir() { files(&path) } else { [path].into() }).collect()
}

fn plugins() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2).expect("the folder `plugins`")
}

#[test]
fn generated_files_are_what_their_sources_give() {
    let generated = oncegate_plugins_generate::all().expect("everything can be made");
    let stale: Vec<_> = generated.iter().filter(|file| !file.is_written()).collect();
    let stale: Vec<String> = stale.iter().map(|file| file.path.display().to_string()).collect();
    assert!(
        stale.is_empty(),
        "these files are not what their sources give with {}: {}. Run `make plugins`, and commit what it \
         writes",
        oncegate_guest_build::compiler().unwrap_or_default(),
        stale.join(", ")
    );

    let generated: BTreeSet<PathBuf> = generated.into_iter().map(|file| file.path).collect();
    for folder in ["built-in", "bindings"] {
        for file in files(&plugins().join(folder)) {
            assert!(generated.contains(&file), "nothing generates {}", file.display());
        }
    }
}

#[test]
fn each_built_in_plugin_comes_inside_the_program() {
    let folder = plugins().join("built-in");
    for file in files(&folder) {
        let name = file.file_stem().and_then(|name| name.to_str()).expect("a name");
        let component = oncegate_built_in::component(name);
        assert_eq!(component.map(<[u8]>::to_vec), Ok(fs::read(&file).expect("a file")), "{name}");
    }
}
