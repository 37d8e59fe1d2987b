//! Describes why and where a plugin trapped.
//!
//! A trap has no message: a panic ends in the instruction `unreachable`. So the reason is the last
//! error that the plugin logged; the templates log a panic's message. Function names come from the
//! component's name section, which a build may have stripped.

#![allow(
    clippy::wildcard_enum_match_arm,
    reason = "the engine knows traps that no plugin can cause"
)]

use rustc_demangle::demangle;
use wasmtime::{Trap, WasmBacktrace};

use crate::base::text::one_line;

/// The longest description: the reason, the function and its callers together.
const DESCRIPTION_BYTES_MAX: usize = 1024;
/// Functions that are named: the one that trapped, and its callers.
const FUNCTIONS_MAX: usize = 4;

/// Name prefixes of the language runtimes' functions between a bug and its trap.
const RUNTIME_PREFIXES: [&str; 16] = [
    "core::", "std::", "alloc::", "<core::", "<std::", "<alloc::", "__rust", "rust_", "runtime.",
    "runtime/", "debug.", "builtin.", "abort", "__assert", "_Exit", "exit",
];

/// Toolchains replace WASI with functions that trap. These are parts of their names, and what the
/// plugin wanted.
const WASI_STUBS: [(&str, &str); 6] = [
    ("_clock_now", "it asked for the time, but a plugin has no clock"),
    ("random_get_random", "it asked for random numbers, but a plugin has no source of randomness"),
    ("preopens_get_directories", "it opened a file, but a plugin has no file system"),
    ("stdout_get_stdout", "it or its runtime opened standard output, which this component lacks"),
    // A runtime also does this to report an error of its own.
    ("stderr_get_stderr", "it or its runtime opened standard error, which this component lacks"),
    ("instance_network", "it used the network, but a plugin has no network access"),
];

/// The reason for a trap and its location. `last_error` is what the guest logged last, or empty.
pub(crate) fn explain(error: &wasmtime::Error, trap: Trap, last_error: &str) -> String {
    let names = function_names(error);
    let reason = match (last_error, trap) {
        ("", Trap::UnreachableCodeReached) => abort_reason(names.first()),
        ("", _) => reason(trap),
        _ => last_error,
    };
    describe(error, reason)
}

/// What the instruction `unreachable` means in this function, if the function has a name.
fn abort_reason(function: Option<&String>) -> &'static str {
    let stub =
        function.and_then(|function| WASI_STUBS.iter().find(|(name, _)| function.contains(name)));
    stub.map_or(reason(Trap::UnreachableCodeReached), |(_, wanted)| wanted)
}

/// The reason that follows from the kind of trap alone.
fn reason(trap: Trap) -> &'static str {
    match trap {
        Trap::StackOverflow => "the stack is used up (`plugin_limits.stack`)",
        Trap::UncaughtException => "it did not catch an exception",
        Trap::NullReference => "it used a null reference",
        Trap::ArrayOutOfBounds => "it used an index outside of an array",
        Trap::CastFailure => "it cast a reference to the wrong type",
        Trap::MemoryOutOfBounds | Trap::HeapMisaligned => "it read or wrote outside of its memory",
        Trap::IntegerDivisionByZero => "it divided by zero",
        Trap::IntegerOverflow | Trap::BadConversionToInteger => {
            "a number does not fit the type that it was converted to"
        }
        Trap::TableOutOfBounds | Trap::IndirectCallToNull | Trap::BadSignature => {
            "it called a function through an invalid pointer"
        }
        Trap::UnreachableCodeReached => "it aborted without a message",
        _ => "it broke a rule of WebAssembly",
    }
}

/// The reason, followed by the location.
pub(crate) fn describe(error: &wasmtime::Error, reason: &str) -> String {
    let names = function_names(error);
    let location = location(&names).map(|location| format!(" ({location})")).unwrap_or_default();
    // Truncate the reason rather than the location.
    let reason_bytes_max = DESCRIPTION_BYTES_MAX.saturating_sub(location.len());
    one_line(one_line(reason.to_owned(), reason_bytes_max) + &location, DESCRIPTION_BYTES_MAX)
}

/// The function that trapped and its callers, as far as they have names.
fn function_names(error: &wasmtime::Error) -> Vec<String> {
    let frames = error.downcast_ref::<WasmBacktrace>().map_or(&[][..], WasmBacktrace::frames);
    frames.iter().filter_map(|frame| frame.func_name().map(demangled)).collect()
}

/// `in a, called by b, c`, without the frames of the language runtime.
fn location(names: &[String]) -> Option<String> {
    let is_runtime = |name: &&String| RUNTIME_PREFIXES.iter().any(|start| name.starts_with(start));
    let plugin_functions = names.iter().skip_while(is_runtime).take(FUNCTIONS_MAX);
    let plugin_functions: Vec<&str> = plugin_functions.map(String::as_str).collect();
    match plugin_functions.split_first() {
        None => names.first().map(|name| format!("in {name}")),
        Some((first, [])) => Some(format!("in {first}")),
        Some((first, callers)) => Some(format!("in {first}, called by {}", callers.join(", "))),
    }
}

/// A name as it is in the source, without the hash that Rust adds.
fn demangled(name: &str) -> String {
    one_line(format!("{:#}", demangle(name)), DESCRIPTION_BYTES_MAX / 8)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_trap_in_a_stub_of_wasi_says_what_the_plugin_wanted() {
        let reason = |function: &str| abort_reason(Some(&function.to_owned()));
        assert!(reason("wall_clock_now").contains("no clock"));
        assert!(reason("filesystem_preopens_get_directories").contains("no file system"));
        assert_eq!(reason("key::order"), "it aborted without a message");
        assert_eq!(abort_reason(None), "it aborted without a message");
    }

    #[test]
    fn the_first_function_of_the_author_is_named_and_who_called_it() {
        let check = |names: &[&str], expected: Option<&str>| {
            let names: Vec<String> = names.iter().map(|name| demangled(name)).collect();
            assert_eq!(location(&names).as_deref(), expected, "{names:?}");
        };
        check(&[], None);
        check(&["core::panicking::panic"], Some("in core::panicking::panic"));
        check(
            &["_ZN4core9panicking5panic17h0123456789abcdefE", "_ZN3key5order17h0123456789abcdefE"],
            Some("in key::order"),
        );
        check(&["runtime.gopanic", "a", "b", "c", "d", "e"], Some("in a, called by b, c, d"));
    }
}
