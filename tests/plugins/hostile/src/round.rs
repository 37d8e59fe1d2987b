//! Makes a key from the items of an order, with numbers as most JSON readers have them.

use alloc::string::String;
use alloc::vec::Vec;

use oncegate_plugin_sdk::{Decision, KeySource, Part, body, track};

pub(crate) fn misbehave() -> Result<Decision, String> {
    let Ok(Some(items)) = body::json("/items") else { return Ok(Decision::Pass) };
    let in_number = |c: char| c.is_ascii_digit() || "+-.e".contains(c);
    let numbers = items.split(|c| !in_number(c)).filter_map(|token| token.parse::<f64>().ok());
    let bytes: Vec<u8> = numbers.flat_map(f64::to_be_bytes).collect();
    Ok(track(KeySource::Derived(alloc::vec![Part::Bytes(bytes)])))
}
