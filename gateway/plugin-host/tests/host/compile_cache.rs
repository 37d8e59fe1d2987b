//! The compile cache: authentic files are used, and all others are rejected.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use oncegate_plugin_host::{CacheCounts, CompileCache, Decision, Host, Limits, PluginSource};
use sha2::{Digest, Sha256};

use crate::support::{load, post, source};

const KEY: &[u8] = b"a key that is not in the directory";

/// A directory for one test, removed on drop.
struct Directory(PathBuf);

impl Directory {
    fn new(name: &str) -> Self {
        let path = Path::new(env!("CARGO_TARGET_TMPDIR"))
            .join(format!("compile-cache-{name}-{}", std::process::id()));
        Self(path)
    }

    /// The files with whole components, or with single functions.
    fn files(&self, extension: &str) -> Vec<PathBuf> {
        let entries = fs::read_dir(&self.0).expect("a directory");
        let mut files: Vec<_> = entries.map(|entry| entry.expect("an entry").path()).collect();
        files.retain(|file| file.extension().is_some_and(|end| end == extension));
        files.sort();
        files
    }

    fn remove(&self, extension: &str) {
        self.files(extension).iter().for_each(|file| fs::remove_file(file).expect("removed"));
    }
}

impl Drop for Directory {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.0);
    }
}

/// Starts a host, loads a plugin and calls it, as a new process would. Returns the cache's counts.
async fn run(directory: &Path, key: &[u8]) -> CacheCounts {
    let cache = CompileCache { directory: directory.to_path_buf(), secret: key.to_vec() };
    let limits = Limits { wall_time: Duration::from_secs(5), ..Limits::default() };
    let host = Host::with_cache(limits, Some(cache)).expect("host");
    let plugin = load(&host, "oncegate-header-key", "{}").await.expect("loads");
    let decision = plugin.derive(&post(&[("idempotency-key", b"abc")], "{}")).await;
    assert!(matches!(decision, Ok(Decision::Track(_))), "{decision:?}");
    host.cache_counts().expect("a cache")
}

fn counts(hits: u64, misses: u64, rejected: u64, failures: u64) -> CacheCounts {
    CacheCounts { hits, misses, rejected, failures }
}

#[tokio::test]
async fn a_restart_compiles_nothing() {
    let directory = Directory::new("restart");
    assert_eq!(run(&directory.0, KEY).await, counts(0, 1, 0, 0));
    let components = directory.files("component");
    assert_eq!(components.len(), 2, "the component and its snapshot");
    let mode = fs::metadata(&components[0]).expect("there").permissions().mode();
    assert_eq!(mode & 0o077, 0, "a snapshot holds the configuration");
    // Any compilation would write this file again.
    directory.remove("functions");
    assert_eq!(run(&directory.0, KEY).await, counts(1, 0, 0, 0));
    assert_eq!((directory.files("functions"), directory.files("component")), (vec![], components));
}

#[tokio::test]
async fn a_modified_or_renamed_component_is_never_loaded() {
    let directory = Directory::new("components");
    run(&directory.0, KEY).await;
    let files = directory.files("component");
    let good = [0, 1].map(|index| fs::read(&files[index]).expect("readable"));
    let mut flipped = good[0].clone();
    flipped[good[0].len() / 2] ^= 1;
    for bad in [&flipped[..], &good[0][..good[0].len() - 1], &good[0][32..], &good[1], b""] {
        fs::write(&files[0], bad).expect("writable");
        assert_eq!(run(&directory.0, KEY).await.rejected, 1);
        assert_eq!(run(&directory.0, KEY).await, counts(1, 0, 0, 0), "replaced by a good one");
    }
}

#[tokio::test]
async fn a_cached_component_must_fit_the_limits_of_today() {
    let directory = Directory::new("limits");
    run(&directory.0, KEY).await;
    let cache = CompileCache { directory: directory.0.clone(), secret: KEY.to_vec() };
    let limits = Limits { table_elements: 1, ..Limits::default() };
    let host = Host::with_cache(limits, Some(cache)).expect("host");
    let error = load(&host, "oncegate-header-key", "{}").await.expect_err("too large");
    assert!(error.to_string().contains("plugin_limits.table_elements"), "{error}");
}

#[tokio::test]
async fn another_build_takes_the_functions_that_have_not_changed() {
    let directory = Directory::new("builds");
    run(&directory.0, KEY).await;
    let previous = source("oncegate-header-key", "{}");
    // The same functions, and a custom section that the engine ignores.
    let bytes = [&previous.bytes[..], b"\0\x02\x01x"].concat().into();
    let cache = CompileCache { directory: directory.0.clone(), secret: KEY.to_vec() };
    let host = Host::with_cache(Limits::default(), Some(cache)).expect("host");
    host.reuse_functions_of(&Sha256::digest(&previous.bytes).into());
    host.load(PluginSource { bytes, ..previous }).await.expect("loads");
    assert_eq!(host.cache_counts(), Some(counts(1, 0, 0, 0)));
    assert_eq!(directory.files("functions").len(), 2, "the new build has a file of its own");
}

#[tokio::test]
async fn code_from_the_disk_gives_the_responses_of_code_just_compiled() {
    let directory = Directory::new("answers");
    let config = r#"{"parts":["method","path","body-json"]}"#;
    let mut responses = Vec::new();
    for _ in 0..3 {
        let cache = CompileCache { directory: directory.0.clone(), secret: KEY.to_vec() };
        let limits = Limits { wall_time: Duration::from_secs(5), ..Limits::default() };
        let host = Host::with_cache(limits, Some(cache)).expect("host");
        for body in [r#"{"a":1}"#, r#"{"a":[1.5,"x"]}"#, "{}"] {
            let plugin = load(&host, "oncegate-fingerprint", config).await.expect("loads");
            responses.push(plugin.derive(&post(&[], body)).await);
        }
    }
    assert!(matches!(responses[0], Ok(Decision::Track(_))), "{:?}", responses[0]);
    assert_eq!(responses[..3], responses[3..6]);
    assert_eq!(responses[..3], responses[6..]);
}

#[tokio::test]
async fn a_modified_file_is_rejected_and_replaced() {
    let directory = Directory::new("tampered");
    run(&directory.0, KEY).await;
    let file = directory.files("functions").remove(0);
    let good = fs::read(&file).expect("readable");
    let flipped = |at: usize| {
        let mut bad = good.clone();
        bad[at] ^= 1;
        bad
    };
    let mut longer = good.clone();
    longer.push(0);
    for bad in [
        flipped(0),
        flipped(40),
        flipped(good.len() / 2),
        flipped(good.len() - 1),
        good[..good.len() - 1].to_vec(),
        good[..32].to_vec(),
        good[..31].to_vec(),
        Vec::new(),
        longer,
    ] {
        fs::write(&file, bad).expect("writable");
        directory.remove("component");
        assert_eq!(run(&directory.0, KEY).await, counts(0, 1, 1, 0));
        directory.remove("component");
        assert_eq!(run(&directory.0, KEY).await, counts(1, 0, 0, 0), "replaced by a good one");
    }
}

#[tokio::test]
async fn a_file_under_another_key_or_name_is_rejected() {
    let directory = Directory::new("key");
    run(&directory.0, KEY).await;
    assert_eq!(run(&directory.0, b"quite another key").await, counts(0, 1, 3, 0));
    directory.remove("component");

    // The code of one component under the name of another.
    let name = directory.files("functions").remove(0);
    let other = Directory::new("key-other");
    let cache = CompileCache { directory: other.0.clone(), secret: KEY.to_vec() };
    let host = Host::with_cache(Limits::default(), Some(cache)).expect("host");
    load(&host, "oncegate-fingerprint", r#"{"parts":["body"]}"#).await.expect("loads");
    fs::copy(other.files("functions").remove(0), &name).expect("copied");
    assert_eq!(run(&directory.0, KEY).await, counts(0, 1, 1, 0));
}

#[tokio::test]
async fn a_plugin_loads_when_the_cache_directory_is_unusable() {
    let directory = Directory::new("file");
    fs::write(&directory.0, "a file where the directory should be").expect("written");
    let done = run(&directory.0, KEY).await;
    fs::remove_file(&directory.0).expect("removed");
    assert_eq!((done.hits, done.misses, done.rejected), (0, 1, 0));
    assert!(done.failures > 0);
}

#[tokio::test]
async fn plugins_of_one_component_are_compiled_once() {
    let directory = Directory::new("once");
    let cache = CompileCache { directory: directory.0.clone(), secret: KEY.to_vec() };
    let host = Host::with_cache(Limits::default(), Some(cache)).expect("host");
    let (first, second) = tokio::join!(
        load(&host, "oncegate-header-key", "{}"),
        load(&host, "oncegate-header-key", r#"{"header":"x-key"}"#),
    );
    let _both = (first.expect("loads"), second.expect("loads"));
    assert_eq!(host.cache_counts(), Some(counts(0, 1, 0, 0)));
    assert_eq!(host.components_in_use(), 1);
}

#[tokio::test]
async fn a_component_that_compiles_for_too_long_is_refused() {
    // Without a cache, from which the component could come at once.
    let limits = Limits { compile_time: Duration::from_nanos(1), ..Limits::default() };
    let host = Host::new(limits).expect("host");
    let error = host.load(source("oncegate-header-key", "{}")).await.expect_err("no time");
    assert_eq!(error.code(), "compile-time");
    assert!(error.to_string().contains("plugin_limits.compile_time"), "{error}");
}
