//! The state of *frozen WASI* (`wasi = "frozen"`): a deterministic stand-in for the WebAssembly system interface,
//! for plugins in languages that cannot do without WASI.
//!
//! The clocks are constant, random numbers come from a fixed seed, and standard input is closed.
//! There are no arguments, environment variables, files, sockets or DNS. A guest's output goes to
//! the gateway's log, within limits, so that its author can read a traceback. Timers expire at
//! once, because a sleeping guest would hold its slot.
//!
//! Time and seed are the same in every gateway. The instances that check a plugin get others
//! ([`FrozenTime::Alternate`]), which exposes a plugin whose result depends on them.

use sha2::{Digest, Sha256};
use wasmtime::component::Val;

use crate::base::text::log_line;

/// Random bytes that a guest gets from one call.
pub(crate) const RANDOM_BYTES_MAX: u64 = 4096;
/// Bytes that a guest may print at once.
pub(crate) const PRINT_BYTES_MAX: u64 = 4096;
/// Lines that one instance may print, and how much of each is kept.
const LINES_MAX: u32 = 64;
const LINE_BYTES_MAX: usize = 512;

/// The constant time of an instance, which also seeds its random numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FrozenTime {
    /// For the instances that serve requests.
    Normal,
    /// For the instances that check a plugin. It differs from `Normal` in every unit, from days to nanoseconds.
    Alternate,
}

impl FrozenTime {
    /// The value of every clock. It is not zero, which Go's runtime would mistake for a broken clock.
    pub(crate) fn nanos(self) -> u64 {
        match self {
            Self::Normal => 1_000_000_000,
            Self::Alternate => 86_461_001_002_003,
        }
    }
}

/// The WASI state of one instance.
pub(crate) struct FrozenWasi {
    pub(crate) frozen_time: FrozenTime,
    /// Blocks of random bytes so far.
    blocks: u64,
    /// A line that has not ended yet.
    line: Vec<u8>,
    lines_left: u32,
}

impl FrozenWasi {
    pub(crate) fn new(frozen_time: FrozenTime) -> Self {
        Self { frozen_time, blocks: 0, line: Vec::new(), lines_left: LINES_MAX }
    }

    /// Deterministic pseudo-random bytes: SHA-256 of the frozen time and a counter.
    pub(crate) fn random(&mut self, length: usize) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(length + 32);
        while bytes.len() < length {
            let seed = [self.frozen_time.nanos(), self.blocks].map(u64::to_be_bytes).concat();
            bytes.extend(Sha256::digest(seed));
            self.blocks += 1;
        }
        bytes.truncate(length);
        bytes
    }

    pub(crate) fn random_number(&mut self) -> Val {
        let bytes = self.random(8);
        Val::U64(bytes.iter().fold(0, |number, byte| (number << 8) | u64::from(*byte)))
    }

    /// Buffers output, and returns the lines that it completes.
    pub(crate) fn print(&mut self, bytes: impl Iterator<Item = u8>) -> Vec<String> {
        let mut ended = Vec::new();
        for byte in bytes {
            match byte {
                b'\n' => ended.extend(self.end_line()),
                _ if self.line.len() < LINE_BYTES_MAX => self.line.push(byte),
                _ => {}
            }
        }
        ended
    }

    /// Takes the buffered line; `None` if it is empty or over the limit on lines.
    pub(crate) fn end_line(&mut self) -> Option<String> {
        let line = std::mem::take(&mut self.line);
        self.lines_left = self.lines_left.checked_sub(1)?;
        (!line.is_empty()).then(|| log_line(&String::from_utf8_lossy(&line)))
    }
}

/// Whether frozen WASI links this import. Its unsupported functions trap.
pub(crate) fn provides(import: &str) -> bool {
    const PACKAGES: &[&str] = &["cli", "clocks", "filesystem", "io", "random", "sockets"];
    let parts = import.strip_prefix("wasi:").and_then(|rest| rest.split_once('/'));
    parts.is_some_and(|(package, rest)| PACKAGES.contains(&package) && rest.contains("@0.2."))
}

#[cfg(test)]
mod tests {
    use oncegate_core::hex;

    use super::*;

    #[test]
    fn frozen_wasi_provides_only_basic_interfaces_of_version_0_2() {
        for provided in ["wasi:clocks/wall-clock@0.2.6", "wasi:cli/stderr@0.2.0"] {
            assert!(provides(provided), "{provided}");
        }
        for other in ["wasi:http/types@0.2.6", "wasi:clocks/wall-clock@0.3.0", "wasi:cli", "env"] {
            assert!(!provides(other), "{other}");
        }
    }

    #[test]
    fn random_bytes_are_stable_and_differ_for_the_recheck() {
        let mut usual = FrozenWasi::new(FrozenTime::Normal);
        let first = usual.random(4);
        let second = usual.random(4);
        assert_eq!(hex(&first), "bcee58ef");
        assert_ne!(first, second);
        assert_ne!(first, FrozenWasi::new(FrozenTime::Alternate).random(4));
        assert_eq!(usual.random(100).len(), 100);
    }

    #[test]
    fn output_is_cut_into_bounded_lines() {
        let mut frozen = FrozenWasi::new(FrozenTime::Normal);
        assert_eq!(frozen.print("a\nb\u{7}".bytes()), ["a"]);
        assert_eq!(frozen.print("c\n\n".bytes()), ["b c"]);
        assert_eq!(frozen.print("x".repeat(9999).bytes()), [""; 0]);
        assert_eq!(frozen.end_line().map(|line| line.len()), Some(LINE_BYTES_MAX));
        let many = frozen.print("y\n".repeat(100).bytes());
        assert_eq!(many.len(), 60, "with the empty one");
    }
}
