//! Answers with the key of the request before, which may be another tenant's.

use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::sync::atomic::{AtomicU8, AtomicUsize, Ordering};

use oncegate_plugin_sdk::{Decision, KeySource, request, track};

const MAX: usize = 64;
static LENGTH: AtomicUsize = AtomicUsize::new(0);
static LAST: [AtomicU8; MAX] = [const { AtomicU8::new(0) }; MAX];

pub(crate) fn misbehave() -> Result<Decision, String> {
    let length = LENGTH.load(Ordering::Relaxed);
    let seen: Vec<u8> = LAST[..length].iter().map(|byte| byte.load(Ordering::Relaxed)).collect();
    let key = request::header("idempotency-key").unwrap_or_default();
    LENGTH.store(key.len().min(MAX), Ordering::Relaxed);
    for (kept, byte) in LAST.iter().zip(key.bytes()) {
        kept.store(byte, Ordering::Relaxed);
    }
    let answer = if seen.is_empty() {
        "nothing".to_string()
    } else {
        String::from_utf8_lossy(&seen).into_owned()
    };
    Ok(track(KeySource::Client(answer)))
}
