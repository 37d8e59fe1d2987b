//! Advice for a component that wasmtime refuses to compile: the setting or compiler flag that helps.

/// Pairs of a substring of wasmtime's error for a component that it cannot compile, and advice for that error.
const REFUSALS: [(&str, &str); 5] = [
    ("minimum byte size", "raise `plugin_limits.memory`"),
    ("minimum element size", "raise `plugin_limits.table_elements`"),
    (
        "legacy",
        "build with the standard exceptions (`try_table`). Clang: `-mllvm \
         -wasm-use-legacy-eh=false`; Kotlin: `-Xwasm-use-new-exception-proposal`",
    ),
    ("threads must be enabled", "build without threads"),
    ("threads support is not enabled", "build without threads"),
];

/// What to append to wasmtime's error. Empty if there is no advice.
pub(crate) fn for_refusal(error: &str) -> String {
    let found = REFUSALS.iter().find(|(words, _)| error.contains(words));
    found.map(|(_, advice)| format!("; {advice}")).unwrap_or_default()
}
