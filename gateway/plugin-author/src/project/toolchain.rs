//! Checks that the programs which a project's build commands call are installed.
//!
//! The minimum version comes from the project's README ("You need Node 26 or later"), because it
//! depends on the template that the project was made from, and not on this binary.

use std::path::Path;
use std::process::Stdio;

use tokio::process::Command;

use crate::failure::Failure;

struct Toolchain {
    name: &'static str,
    /// A build needs it if a command has one of these words.
    used_by: &'static [&'static str],
    /// Succeeds if it is installed, and prints its version first.
    probe: &'static str,
    source: &'static str,
}

const TOOLCHAINS: [Toolchain; 10] = [
    Toolchain {
        name: "Node",
        used_by: &["node", "npm", "npx"],
        probe: "node --version",
        source: "https://nodejs.org",
    },
    Toolchain {
        name: "npm",
        used_by: &["npm", "npx"],
        probe: "command -v npm",
        source: "https://nodejs.org",
    },
    Toolchain {
        name: "Python",
        used_by: &["python3"],
        probe: "python3 --version",
        source: "https://www.python.org",
    },
    Toolchain {
        name: "Python's module venv",
        used_by: &["venv"],
        probe: "python3 -c 'import ensurepip'",
        source: "your system's package python3-venv",
    },
    Toolchain {
        name: "Go",
        used_by: &["go"],
        probe: "go version || GOTOOLCHAIN=local go version",
        source: "https://go.dev/dl",
    },
    Toolchain {
        name: "rustup",
        used_by: &["rustup"],
        probe: "command -v rustup",
        source: "https://rustup.rs",
    },
    Toolchain {
        name: "Rust",
        used_by: &["cargo"],
        probe: "cargo --version",
        source: "https://rustup.rs",
    },
    Toolchain {
        name: "Java",
        used_by: &["mvn"],
        probe: "\"${JAVA_HOME:+$JAVA_HOME/bin/}java\" -version 2>&1 | grep ' version '",
        source: "https://adoptium.net",
    },
    Toolchain {
        name: "Maven",
        used_by: &["mvn"],
        probe: "command -v mvn",
        source: "https://maven.apache.org",
    },
    Toolchain {
        name: "a C compiler",
        used_by: &["cargo"],
        probe: "command -v cc",
        source: "your system's package gcc or clang",
    },
];

/// The error says which toolchain to install.
pub(crate) async fn check(directory: &Path, readme: &str, commands: &str) -> Result<(), Failure> {
    for Toolchain { name, used_by, probe, source } in TOOLCHAINS {
        if !commands.split_whitespace().any(|word| used_by.contains(&word)) {
            continue;
        }
        let mut shell = Command::new("/bin/sh");
        shell.args(["-c", probe]).current_dir(directory).stdin(Stdio::null()).kill_on_drop(true);
        let output = shell.output().await?;
        let printed = String::from_utf8_lossy(&output.stdout);
        let minimum = minimum_version(readme, name);
        let found = match (first_version(&printed), minimum) {
            _ if !output.status.success() => "which is not on the PATH".to_owned(),
            (Some(version), Some(minimum)) if numbers(version) < numbers(minimum) => {
                format!("but found {version}")
            }
            _ => continue,
        };
        let minimum = minimum.map(|version| format!(" {version} or later")).unwrap_or_default();
        return Err(Failure::Invalid(format!(
            "the build needs {name}{minimum}, {found}. Install it from {source}"
        )));
    }
    Ok(())
}

fn minimum_version<'a>(readme: &'a str, name: &str) -> Option<&'a str> {
    readme.split(name).skip(1).find_map(|after| {
        let version = after.split_once(" or later")?.0.trim();
        first_version(version).filter(|first| *first == version)
    })
}

fn first_version(text: &str) -> Option<&str> {
    let mut words = text.split(|character: char| !character.is_ascii_digit() && character != '.');
    words.find(|word| word.starts_with(|character: char| character.is_ascii_digit()))
}

fn numbers(version: &str) -> Vec<u32> {
    version.split('.').map_while(|number| number.parse().ok()).collect()
}
