//! Builds a guest of this workspace into a WebAssembly component.
//!
//! Used by tests that run a guest, and by `make plugins`, which writes the built-in plugins. All get
//! the same bytes from the same steps: a nested `cargo build` for `wasm32-unknown-unknown` (which
//! has no WASI, so a guest cannot even name a clock), then the component encoder, which checks
//! the module against the interface it was written for.
//!
//! The bytes depend on the sources, the lock file and the toolchain, but not on the machine's
//! paths. The compiler embeds the path of each possible panic, so paths are remapped
//! ([`SourceDirs`]).

use std::ffi::{OsStr, OsString};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::path::{Path, PathBuf};
use std::process::{self, Command};
use std::{env, fs, thread};

use anyhow::{Context, Result, bail};
use wit_component::ComponentEncoder;

const TARGET: &str = "wasm32-unknown-unknown";

/// A guest needs little stack, and every page it does not have is a page that a fresh instance
/// does not have to set up. The default would be 1 MiB.
const STACK_BYTES: u32 = 32 * 1024;

/// Builds `package` (a cdylib of this workspace) under `target_dir` and returns the component.
///
/// `target_dir` must not be the directory the calling cargo builds into: that one is locked.
pub fn component(package: &str, target_dir: &Path) -> Result<Vec<u8>> {
    build(package, target_dir)?;
    let file = format!("{}.wasm", package.replace('-', "_"));
    let path = target_dir.join(TARGET).join("guest").join(file);
    let module = fs::read(&path).with_context(|| format!("cannot read {}", path.display()))?;
    encode_cached(&module, &path).with_context(|| format!("cannot encode the guest {package}"))
}

/// The directory for building guests: `guests` in the target directory that contains `inside`
/// (`OUT_DIR`, or a test program). All profiles and callers share it, because a guest is the same
/// for all, and building the interface's macro takes a minute.
///
/// The target directory is found by cargo's lock file in the profile's directory below it. Its own
/// `CACHEDIR.TAG` is missing when something other than cargo created it.
pub fn target_dir(inside: &Path) -> PathBuf {
    let profile = inside.ancestors().find(|directory| directory.join(".cargo-lock").exists());
    profile.and_then(Path::parent).unwrap_or(inside).join("guests")
}

/// Turns a core module that carries its interface (every wit-bindgen output does) into a
/// component.
pub fn encode(module: &[u8]) -> Result<Vec<u8>> {
    ComponentEncoder::default().module(module)?.validate(true).encode()
}

/// Like [`encode`], but keeps the component beside the module at `path`. Encoding is slow in a
/// debug build, and every test is a process of its own.
///
/// The file is named by a hash of the module and of the lock file, which fixes the encoder's
/// version. Modification times would not do: cargo may replace the module during the encoding.
fn encode_cached(module: &[u8], path: &Path) -> Result<Vec<u8>> {
    let mut hasher = DefaultHasher::new();
    (module, fs::read(workspace().join("Cargo.lock"))?).hash(&mut hasher);
    let cached = path.with_extension(format!("{:016x}.component", hasher.finish()));
    if let Ok(component) = fs::read(&cached) {
        return Ok(component);
    }
    let component = encode(module).context("it does not fit the plugin interface")?;
    // Renamed into place, so that concurrent callers never read a partial file.
    let writer = format!("{}-{:?}.tmp", process::id(), thread::current().id());
    let temporary = cached.with_extension(writer);
    fs::write(&temporary, &component)?;
    fs::rename(&temporary, &cached)?;
    Ok(component)
}

fn build(package: &str, target_dir: &Path) -> Result<()> {
    let output = command(package, target_dir)?.output().context("cannot start cargo")?;
    if output.status.success() {
        return Ok(());
    }
    let stderr = String::from_utf8_lossy(&output.stderr);
    if target_is_missing(&stderr) {
        bail!("the target {TARGET} is not installed; run `rustup target add {TARGET}`");
    }
    bail!("building the guest {package} failed:\n{stderr}");
}

/// The compiler has no error code for this; both wordings are about the missing `core` crate
/// of the target.
fn target_is_missing(stderr: &str) -> bool {
    stderr.contains("target may not be installed")
        || (stderr.contains("can't find crate for `core`") && stderr.contains(TARGET))
}

fn command(package: &str, target_dir: &Path) -> Result<Command> {
    let cargo = env::var_os("CARGO").unwrap_or_else(|| "cargo".into());
    let mut command = clean_command(&cargo);
    command
        .args(["build", "--locked", "--lib", "--package", package])
        .args(["--target", TARGET, "--profile", "guest", "--target-dir"])
        .arg(target_dir)
        // This variable overrides all flags from the user's configuration.
        .env("CARGO_ENCODED_RUSTFLAGS", flags(&SourceDirs::find()?).join(OsStr::new("\x1f")));
    Ok(command)
}

/// A command that runs in the workspace, without the variables of the outer build.
fn clean_command(program: &OsStr) -> Command {
    let mut command = Command::new(program);
    command.current_dir(workspace());
    for (name, _) in env::vars_os() {
        if is_outer_variable(&name) {
            command.env_remove(name);
        }
    }
    command
}

fn flags(dirs: &SourceDirs) -> Vec<OsString> {
    let mut flags = vec![OsString::from(format!("-Clink-arg=-zstack-size={STACK_BYTES}"))];
    for (folder, name) in dirs.remappings() {
        let mut flag = OsString::from("--remap-path-prefix=");
        flag.push(folder);
        flag.push("=");
        flag.push(name);
        flags.push(flag);
    }
    flags
}

/// The directories on this machine that sources are compiled from.
#[derive(Debug, Default)]
struct SourceDirs {
    /// One for each registry or mirror that crates came from.
    registries: Vec<PathBuf>,
    /// Where the toolchain keeps the sources of the standard library, when they are installed.
    std_sources: PathBuf,
    /// The path that the compiler embeds for them when they are not installed.
    std_name: String,
}

impl SourceDirs {
    fn find() -> Result<Self> {
        let version = rustc_output(&["--version", "--verbose"])?;
        let commit = version.lines().find_map(|line| line.strip_prefix("commit-hash: "));
        let sysroot = rustc_output(&["--print", "sysroot"])?;
        let home = env::var_os("CARGO_HOME").map(PathBuf::from);
        let home = home.or_else(|| Some(env::home_dir()?.join(".cargo"))).unwrap_or_default();
        // This program was built from the same registries, so their directories exist.
        let registries = fs::read_dir(workspace().join(home).join("registry/src"));
        let registries = registries.into_iter().flatten().flatten().map(|entry| entry.path());
        Ok(Self {
            registries: registries.collect(),
            std_sources: Path::new(sysroot.trim()).join("lib/rustlib/src/rust"),
            std_name: format!("/rustc/{}", commit.unwrap_or("unknown")),
        })
    }

    /// Each directory with its replacement. If two match, the compiler takes the later one.
    fn remappings(&self) -> impl Iterator<Item = (&Path, &str)> {
        let registries = self.registries.iter().map(|folder| (folder.as_path(), "/registry"));
        [(workspace(), "/oncegate")]
            .into_iter()
            .chain(registries)
            .chain([(self.std_sources.as_path(), self.std_name.as_str())])
    }
}

/// The version string of the compiler that builds guests.
pub fn compiler() -> Result<String> {
    Ok(rustc_output(&["--version"])?.trim().to_owned())
}

fn rustc_output(arguments: &[&str]) -> Result<String> {
    let output = clean_command(OsStr::new("rustc"))
        .args(arguments)
        .output()
        .context("cannot start rustc")?;
    if !output.status.success() {
        bail!("rustc {}: {}", arguments.join(" "), String::from_utf8_lossy(&output.stderr));
    }
    Ok(String::from_utf8(output.stdout)?)
}

/// Whether a variable belongs to the *outer* build: its flags, wrapper (such as clippy), profile or
/// target. With any of these, a guest would differ or fail to build.
fn is_outer_variable(name: &OsStr) -> bool {
    let name = name.to_string_lossy();
    if let Some(rest) = name.strip_prefix("CARGO_") {
        // Keep the user's settings for registries and the network.
        let inherited = ["HOME", "NET_", "HTTP_", "REGISTR", "SOURCE_", "TERM_"];
        return !inherited.iter().any(|prefix| rest.starts_with(prefix));
    }
    name.starts_with("RUSTC")
        || name.starts_with("DEP_")
        || OUTER_VARIABLES.contains(&name.as_ref())
}

const OUTER_VARIABLES: &[&str] = &[
    "RUSTFLAGS",
    "RUSTDOCFLAGS",
    "MAKEFLAGS",
    "MFLAGS",
    "TARGET",
    "HOST",
    "OUT_DIR",
    "NUM_JOBS",
    "OPT_LEVEL",
    "PROFILE",
    "DEBUG",
    "CLIPPY_ARGS",
];

/// The workspace this crate was compiled in. The guests are its members, so there is nowhere
/// else to build them from.
fn workspace() -> &'static Path {
    let here = Path::new(env!("CARGO_MANIFEST_DIR"));
    here.ancestors().nth(3).unwrap_or(here)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_variables_of_the_outer_build_are_removed() {
        for name in [
            "RUSTFLAGS",
            "CARGO_ENCODED_RUSTFLAGS",
            "RUSTC_WORKSPACE_WRAPPER",
            "CARGO_TARGET_DIR",
            "CARGO_BUILD_TARGET",
            "MAKEFLAGS",
            "OUT_DIR",
        ] {
            assert!(is_outer_variable(OsStr::new(name)), "{name}");
        }
        for name in [
            "PATH",
            "HOME",
            "CARGO",
            "CARGO_HOME",
            "CARGO_HTTP_PROXY",
            "RUSTUP_HOME",
            "RUSTUP_TOOLCHAIN",
        ] {
            assert!(!is_outer_variable(OsStr::new(name)), "{name}");
        }
    }

    #[test]
    fn guests_have_one_place_in_the_target_directory() {
        let target = env::temp_dir().join(format!("oncegate-guest-build-{}", process::id()));
        let inside = target.join("debug/build/x-1/out");
        fs::create_dir_all(&inside).expect("directories");
        assert_eq!(target_dir(&inside), inside.join("guests"));
        fs::write(target.join("debug/.cargo-lock"), "").expect("a lock");
        assert_eq!(target_dir(&inside), target.join("guests"));
        fs::remove_dir_all(&target).expect("cleaned up");
    }

    #[test]
    fn a_module_is_encoded_once_for_each_content() {
        let directory = env::temp_dir().join(format!("oncegate-guest-encode-{}", process::id()));
        fs::create_dir_all(&directory).expect("a directory");
        let path = directory.join("guest.wasm");
        let (empty, with_memory) = (b"\0asm\x01\0\0\0", b"\0asm\x01\0\0\0\x05\x03\x01\0\x01");
        let cached = |module: &[u8]| encode_cached(module, &path).expect("a component");
        assert_eq!(cached(empty), encode(empty).expect("a component"));
        let files: Vec<_> = fs::read_dir(&directory).expect("listed").flatten().collect();
        let [file] = &files[..] else { panic!("{files:?}") };
        fs::write(file.path(), "from the cache").expect("written");
        assert_eq!(cached(empty), b"from the cache");
        assert_eq!(cached(with_memory), encode(with_memory).expect("a component"));
        fs::remove_dir_all(&directory).expect("cleaned up");
    }

    #[test]
    fn a_missing_target_is_recognised() {
        assert!(target_is_missing(
            "  = note: the `wasm32-unknown-unknown` target may not be installed"
        ));
        assert!(!target_is_missing("error: expected `;`"));
    }

    #[test]
    fn only_modules_are_encoded() {
        assert!(encode(b"not wasm").is_err());
        assert!(encode(b"").is_err());
    }
}
