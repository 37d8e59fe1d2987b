//! Generated guests: random modules with a plugin's exports, with and without garbage collection and
//! exceptions, random components, and valid ones with bytes flipped, truncated or repeated. The host
//! must reject each or run it within its limits, and never panic or hang. [`groups`] tests the linker.
//!
//! A few seconds of it run with the other tests. `make fuzz-guests N=100000 SEED=1` runs more; its
//! last line is machine-readable.

mod groups;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use arbitrary::Unstructured;
use bytes::Bytes;
use futures::StreamExt;
use oncegate_plugin_host::{Host, LoadError, PluginSource, Wasi};
use wasm_smith::{Config, Module};
use wasmparser::{Validator, WasmFeatures};
use wit_component::{ComponentEncoder, StringEncoding, embed_component_metadata};
use wit_parser::{Resolve, WorldId};

use crate::support::{guest, host_with, post};

/// A core module with the exports that the plugin interface lowers to.
const SHAPE: &[&[u8]] = &[
    b"\0asm\x01\0\0\0",
    // Types: (i32 i32) -> i32; () -> i32; (i32 i32 i32 i32) -> i32.
    b"\x01\x13\x03\x60\x02\x7f\x7f\x01\x7f\x60\0\x01\x7f\x60\x04\x7f\x7f\x7f\x7f\x01\x7f",
    // Three functions of these types, and a memory of one page.
    b"\x03\x04\x03\0\x01\x02",
    b"\x05\x03\x01\0\x01",
    b"\x07\x2e\x04\x09configure\0\0\x06derive\0\x01\x0ccabi_realloc\0\x02\x06memory\x02\0",
    // Each returns 0.
    b"\x0a\x10\x03\x04\0\x41\0\x0b\x04\0\x41\0\x0b\x04\0\x41\0\x0b",
];

/// A guest that takes longer counts as hanging. Generous, for a busy machine.
const TIMEOUT: Duration = Duration::from_secs(600);
/// Guests at a time: some sleep, or run until they time out.
const CONCURRENCY: usize = 8;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Outcome {
    /// Not a component, or not one for this world.
    Refused,
    /// It was instantiated, but rejected its configuration, trapped or exceeded a limit.
    Failed,
    Loaded,
}

/// A seeded generator (SplitMix64).
struct Rng(u64);

impl Rng {
    fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let z = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^ (z >> 31)
    }

    fn below(&mut self, bound: usize) -> usize {
        usize::try_from(self.next() % (bound.max(1) as u64)).unwrap_or(0)
    }

    fn bytes(&mut self, len: usize) -> Vec<u8> {
        (0..len).map(|_| self.next() as u8).collect()
    }
}

/// The interface, for turning modules into components.
struct World(Resolve, WorldId);

impl World {
    fn read() -> Self {
        let mut resolve = Resolve::default();
        let wit = concat!(env!("CARGO_MANIFEST_DIR"), "/../../plugins/wit");
        let (package, _) = resolve.push_path(wit).expect("the interface");
        let world = resolve.select_world(&[package], Some("plugin")).expect("its world");
        Self(resolve, world)
    }

    /// `None` if the encoder rejects the module.
    fn component(&self, mut module: Vec<u8>) -> Option<Vec<u8>> {
        embed_component_metadata(&mut module, &self.0, self.1, StringEncoding::UTF8, false).ok()?;
        ComponentEncoder::default().validate(false).module(&module).ok()?.encode().ok()
    }
}

/// One guest of some kind.
fn generate(world: &World, good: &[Bytes], rng: &mut Rng) -> Option<Vec<u8>> {
    match rng.below(32) {
        // A plugin's exports, with random code.
        0..=25 => {
            let (gc_enabled, exceptions_enabled) = (rng.below(2) == 0, rng.below(2) == 0);
            let config = Config {
                module_shape: Some(SHAPE.concat()),
                max_instructions: 60,
                max_memories: 1,
                memory64_enabled: false,
                compact_imports_enabled: false,
                gc_enabled,
                exceptions_enabled,
                reference_types_enabled: gc_enabled || exceptions_enabled,
                // What the engine is built without.
                threads_enabled: false,
                ..Config::default()
            };
            world.component(module(config, rng)?)
        }
        // A module of any shape: not a component at all, or one that lacks everything.
        26..=29 => {
            let module = module(Config::default(), rng)?;
            if rng.below(2) == 0 { Some(module) } else { world.component(module) }
        }
        // A corrupted valid plugin. Rare, because these are large and slow to compile.
        _ => {
            let at = rng.below(good.len());
            Some(corrupt(good.get(at)?, rng))
        }
    }
}

fn module(config: Config, rng: &mut Rng) -> Option<Vec<u8>> {
    // Small ones more often: what they cost grows with their size, and most faults are small.
    let len = 64 << rng.below(6);
    let bytes = rng.bytes(len);
    let mut module = Module::new(config, &mut Unstructured::new(&bytes)).ok()?;
    if rng.below(2) == 0 {
        module.ensure_termination(1000).ok()?;
    }
    Some(module.to_bytes())
}

fn corrupt(good: &[u8], rng: &mut Rng) -> Vec<u8> {
    let mut bytes = good.to_vec();
    for _ in 0..=rng.below(3) {
        let at = rng.below(bytes.len());
        match rng.below(4) {
            0 => bytes.truncate(at),
            1 => {
                let end = (at + rng.below(64)).min(bytes.len());
                let piece = bytes.get(at..end).unwrap_or_default().to_vec();
                bytes.splice(at..at, piece);
            }
            _ => {
                if let Some(byte) = bytes.get_mut(at) {
                    *byte ^= 1 << rng.below(8);
                }
            }
        }
    }
    bytes
}

/// Whether a guest is valid only with this feature.
fn needs(bytes: &[u8], feature: WasmFeatures) -> bool {
    let is_valid = |features| Validator::new_with_features(features).validate_all(bytes).is_ok();
    is_valid(WasmFeatures::default()) && !is_valid(WasmFeatures::default() - feature)
}

/// Loads a guest and calls it once.
async fn try_one(host: &Host, bytes: Vec<u8>) -> Outcome {
    let source = PluginSource {
        name: "generated".to_owned(),
        bytes: bytes.into(),
        config: "{\"parts\":[\"body\"]}".to_owned(),
        sha256: None,
        secrets: Arc::new(BTreeMap::new()),
        reuse: 1,
        has_time_per_mib: false,
        wasi: Wasi::None,
    };
    match host.load(source).await {
        Ok(plugin) => {
            // Any result is acceptable.
            drop(plugin.derive(&post(&[("idempotency-key", b"abc")], "{\"a\":1}")).await);
            Outcome::Loaded
        }
        Err(LoadError::Configure(_) | LoadError::Failed { .. }) => Outcome::Failed,
        Err(LoadError::NonDeterministic { .. }) => Outcome::Failed,
        Err(_) => Outcome::Refused,
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn generated_guests_do_not_harm_the_host() {
    static PANICS: AtomicU64 = AtomicU64::new(0);
    // Guests that were run, and use garbage collection or exceptions.
    static RUN_WITH: [AtomicU64; 2] = [const { AtomicU64::new(0) }; 2];
    let number = |name: &str| std::env::var(name).ok().map(|text| text.parse().expect("a number"));
    let seed: u64 = number("ONCEGATE_SEED").unwrap_or(0);
    let guests: u64 = number("ONCEGATE_GUESTS").unwrap_or(150);
    // A panic of the compiler on its own thread reaches the caller as an error.
    let before = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        PANICS.fetch_add(1, Ordering::Relaxed);
        before(panic);
    }));
    let host = Arc::new(host_with(|limits| {
        limits.wall_time = Duration::from_millis(5);
        limits.memory_bytes = 4 << 20;
    }));
    let good = Arc::new(["oncegate-header-key", "oncegate-hostile"].map(guest));
    let world = Arc::new(World::read());
    // Each guest has its own seed, so that it can be reproduced alone.
    let seeds = (0..guests).map(|n| seed.wrapping_add(n));
    let tasks = seeds.map(|seed| {
        let (host, good, world) = (host.clone(), good.clone(), world.clone());
        tokio::spawn(async move {
            let bytes = generate(&world, good.as_slice(), &mut Rng(seed))?;
            let uses = [WasmFeatures::GC, WasmFeatures::EXCEPTIONS].map(|it| needs(&bytes, it));
            let outcome = tokio::time::timeout(TIMEOUT, try_one(&host, bytes)).await;
            for (count, is_used) in RUN_WITH.iter().zip(uses) {
                let was_run = is_used && outcome != Ok(Outcome::Refused);
                count.fetch_add(u64::from(was_run), Ordering::Relaxed);
            }
            assert!(outcome.is_ok(), "ONCEGATE_SEED={seed} hangs");
            let panics = PANICS.load(Ordering::Relaxed);
            assert_eq!(panics, 0, "ONCEGATE_SEED={seed}, or up to {CONCURRENCY} before");
            outcome.ok()
        })
    });
    let outcome: Vec<Outcome> = futures::stream::iter(tasks)
        .buffer_unordered(CONCURRENCY)
        .filter_map(async |outcome| outcome.expect("no panic"))
        .collect()
        .await;
    let count = |wanted| outcome.iter().filter(|outcome| **outcome == wanted).count();
    let [refused, failed, loaded] = [Outcome::Refused, Outcome::Failed, Outcome::Loaded].map(count);
    let [with_gc, with_exceptions] = RUN_WITH.each_ref().map(|count| count.load(Ordering::Relaxed));
    println!("run with garbage collection: {with_gc}, with exceptions: {with_exceptions}");
    println!(
        "guests: {} of seeds {seed} to {}, refused: {refused}, failed: {failed}, loaded: \
         {loaded}, panics: 0",
        outcome.len(),
        seed.wrapping_add(guests.saturating_sub(1))
    );
    assert!(guests < 100 || (failed > 0 && refused > 0), "hardly any came far");
    assert!(guests < 100 || (with_gc > 0 && with_exceptions > 0), "a feature was never run");
    assert_eq!(host.components_in_use(), 0, "what is refused leaves nothing behind");
}
