//! Plugins as files, built once for all tests of a process.

use std::env;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

/// Every language of `oncegate plugin new`.
pub const LANGUAGES: [&str; 10] = [
    "rust",
    "go",
    "typescript",
    "javascript",
    "python",
    "kotlin",
    "c",
    "cpp",
    "zig",
    "assemblyscript",
];

/// The component of the guest that misbehaves on request: `config.behaviour` is what it does,
/// on requests that carry the header `config.when_header`.
pub fn hostile() -> &'static [u8] {
    static COMPONENT: OnceLock<Vec<u8>> = OnceLock::new();
    COMPONENT.get_or_init(|| build("oncegate-hostile"))
}

/// The component of a small JSON-RPC plugin, which misbehaves as the header `X-Hostile` says.
pub fn hostile_protocol() -> &'static [u8] {
    static COMPONENT: OnceLock<Vec<u8>> = OnceLock::new();
    COMPONENT.get_or_init(|| build("oncegate-hostile-protocol"))
}

/// The component that reads the client's key, the same that is built into the gateway.
pub fn header_key() -> &'static [u8] {
    oncegate_built_in::component("header-key").expect("it is built in")
}

/// The component that settles and probes by the state of a payment.
pub fn payment_state() -> &'static [u8] {
    static COMPONENT: OnceLock<Vec<u8>> = OnceLock::new();
    COMPONENT.get_or_init(|| build("oncegate-payment-state"))
}

/// Writes a component where a policy can name it.
pub fn write(directory: &Path, name: &str, component: &[u8]) -> PathBuf {
    let path = directory.join(name);
    crate::gateway::replace_file(&path, component);
    path
}

/// Appends a custom section, which the engine ignores. The component behaves the same but has
/// another digest, so the gateway must compile it again.
pub fn relabelled(component: &[u8], label: &str) -> Vec<u8> {
    let name = b"label";
    let content_len = 1 + name.len() + label.len();
    assert!(content_len < 128, "a length of one byte");
    let mut bytes = component.to_vec();
    bytes.extend_from_slice(&[0, content_len as u8, name.len() as u8]);
    bytes.extend_from_slice(name);
    bytes.extend_from_slice(label.as_bytes());
    bytes
}

fn build(package: &str) -> Vec<u8> {
    let program = env::current_exe().expect("a process knows its program");
    oncegate_guest_build::component(package, &oncegate_guest_build::target_dir(&program))
        .unwrap_or_else(|error| panic!("cannot build {package}: {error:#}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_relabelled_component_is_the_same_with_a_section_more() {
        let component = b"\0asm\x0d\0\x01\0";
        let relabelled = relabelled(component, "two");
        assert_eq!(&relabelled[..8], component);
        assert_eq!(&relabelled[8..], b"\0\x09\x05labeltwo");
    }
}
