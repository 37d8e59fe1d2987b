//! The generated files below `plugins/`. They are committed, so that building the program needs
//! neither a WebAssembly target nor the generators. `make plugins` rewrites them.

mod bindings;
mod components;

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

/// A generated file and its expected content.
pub struct Generated {
    /// Its path in the repository.
    pub path: PathBuf,
    content: Vec<u8>,
}

impl Generated {
    fn new(path: impl AsRef<Path>, content: impl Into<Vec<u8>>) -> Self {
        let here = Path::new(env!("CARGO_MANIFEST_DIR"));
        let plugins = here.ancestors().nth(2).unwrap_or(here);
        Self { path: plugins.join(path), content: content.into() }
    }

    /// Whether the file is up to date. The layout of Go files is ignored, because not every machine
    /// has `gofmt`.
    pub fn is_written(&self) -> bool {
        let Ok(present) = fs::read(&self.path) else { return false };
        match self.path.extension() {
            Some(end) if end == "go" => lines(&present) == lines(&self.content),
            Some(_) | None => present == self.content,
        }
    }

    /// Writes the file.
    pub fn write(&self) -> Result<()> {
        let folder = self.path.parent().unwrap_or(&self.path);
        fs::create_dir_all(folder)
            .and_then(|()| fs::write(&self.path, &self.content))
            .with_context(|| format!("{} cannot be written", self.path.display()))
    }
}

/// Every line that is not empty, without white space and the semicolon at its end, sorted.
fn lines(text: &[u8]) -> Vec<Vec<u8>> {
    let line = |line: &[u8]| {
        let line = line.iter().copied().filter(|byte| !byte.is_ascii_whitespace());
        let line: Vec<u8> = line.collect();
        line.strip_suffix(b";").map(<[u8]>::to_vec).unwrap_or(line)
    };
    let mut lines: Vec<Vec<u8>> = text.split(|byte| *byte == b'\n').map(line).collect();
    lines.retain(|line| !line.is_empty());
    lines.sort_unstable();
    lines
}

/// Generates every file in memory.
pub fn all() -> Result<Vec<Generated>> {
    let mut all = components::built_in()?;
    all.push(components::adapter()?);
    all.extend(bindings::all()?);
    Ok(all)
}
