//! Errors of plugins: [`LoadError`] when one is loaded, [`DeriveError`] when one is called.
//!
//! Failures of a running guest are classified by the *type* of the error, never by its text, and in
//! one place: [`DeriveError::from_call`].

use std::fmt;
use std::time::Duration;

use oncegate_core::KeyError;
use wasmtime::{GcHeapOutOfMemory, PoolConcurrencyLimitError, ThrownException, Trap};

use crate::base::advice;
use crate::base::limits::Limits;
use crate::base::trap;

/// Why a plugin cannot be loaded. Each message names the rule, the numbers and the fix.
#[derive(Debug, thiserror::Error)]
pub enum LoadError {
    /// The WebAssembly engine itself could not be set up.
    #[error("the WebAssembly engine cannot start: {0}")]
    Engine(String),
    /// The bytes are not those that the policy pins.
    #[error(
        "the component has SHA-256 {found}, but the policy pins {pinned}; update the pin if the \
         change is intended"
    )]
    PinMismatch {
        /// What the policy says, in hexadecimal.
        pinned: String,
        /// What the bytes have, in hexadecimal.
        found: String,
    },
    /// The component is over the size limit.
    #[error(
        "the component has {bytes} bytes, but at most {max} are allowed; strip debug information \
         or raise `plugin_limits.component_size`"
    )]
    TooLarge {
        /// Its size.
        bytes: usize,
        /// The limit.
        max: usize,
    },
    /// A core module instead of a component.
    #[error(
        "this is a core WebAssembly module, not a component; run `oncegate plugin componentize module.wasm -o plugin.wasm`"
    )]
    CoreModule,
    /// Not WebAssembly, or something this engine does not run.
    #[error("the component does not compile: {_0}{}", advice::for_refusal(.0))]
    Compile(String),
    /// Compilation timed out.
    #[error(
        "the component takes longer than {} s to compile; make it smaller, or raise `plugin_limits.compile_time`", max.as_secs_f64()
    )]
    CompileTime {
        /// The limit.
        max: Duration,
    },
    /// It imports something that a pure plugin must not use.
    #[error(
        "the component imports `{import}`, which a plugin may not import, because the same \
         request must always give the same key; {hint}"
    )]
    ForbiddenImport {
        /// The name of the import.
        import: String,
        /// How to build without it.
        hint: &'static str,
    },
    /// It does not have the exports and types of the interface.
    #[error(
        "the component does not fit oncegate:plugin@1.0.0: {0}; build it against an interface version that this gateway has"
    )]
    WrongInterface(String),
    /// The plugin refused its configuration.
    #[error("the configuration is refused: {}", list(.0))]
    Configure(Vec<Problem>),
    /// It needs secrets that the running gateway does not have.
    #[error(
        "it needs secrets that the gateway does not have: {}; set them in `[secrets]` and restart the gateway",
        .0.join(", ")
    )]
    MissingSecrets(Vec<String>),
    /// Two fresh instances disagreed about the manifest or about a sample request.
    #[error(
        "two fresh instances disagree about {about}; a plugin must be a pure function of request and configuration"
    )]
    NonDeterministic {
        /// The sample that they disagreed on.
        about: String,
    },
    /// It failed in `configure` or in its first calls.
    #[error("the plugin failed {when}: {error}")]
    Failed {
        /// What it was doing.
        when: String,
        /// How it failed.
        #[source]
        error: DeriveError,
    },
}

impl LoadError {
    /// An error of a call that was made during loading.
    pub(crate) fn failed(when: impl Into<String>, error: DeriveError) -> Self {
        if let DeriveError::WrongInterface(why) = error {
            return Self::WrongInterface(why);
        }
        Self::Failed { when: when.into(), error }
    }

    /// A stable code for logs, metrics and tests.
    pub fn code(&self) -> &'static str {
        match self {
            Self::Engine(_) => "engine",
            Self::PinMismatch { .. } => "pin-mismatch",
            Self::TooLarge { .. } => "too-large",
            Self::CoreModule => "core-module",
            Self::Compile(_) => "compile",
            Self::CompileTime { .. } => "compile-time",
            Self::ForbiddenImport { .. } => "forbidden-import",
            Self::WrongInterface(_) => "wrong-interface",
            Self::Configure(_) => "configuration",
            Self::MissingSecrets(_) => "missing-secrets",
            Self::NonDeterministic { .. } => "non-deterministic",
            Self::Failed { error, .. } => error.code(),
        }
    }
}

/// One thing wrong with a plugin's configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problem {
    /// A JSON pointer into the configuration.
    pub at: String,
    /// What is wrong there.
    pub message: String,
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let at = if self.at.is_empty() { "/" } else { &self.at };
        write!(f, "{at}: {}", self.message)
    }
}

fn list(problems: &[Problem]) -> String {
    problems.iter().map(Problem::to_string).collect::<Vec<_>>().join("; ")
}

fn size(bytes: usize) -> String {
    match bytes.is_multiple_of(1 << 20) {
        true => format!("{} MiB", bytes >> 20),
        false => format!("{} KiB", bytes >> 10),
    }
}

/// Why a plugin gave no decision for a request.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DeriveError {
    /// A panic, an invalid memory access, a stack overflow or a forbidden host call. Holds the
    /// reason and the function, if they are known.
    #[error("the plugin trapped{}{_0}", if .0.is_empty() { "" } else { ": " })]
    Trapped(String),
    /// Out of time.
    #[error(
        "the plugin exceeded its time limit of {} ms (`plugin_limits.wall_time`)", limit.as_millis()
    )]
    TimedOut {
        /// The limit of this call.
        limit: Duration,
    },
    /// Out of memory.
    #[error(
        "the plugin exceeded its memory limit of {} (`plugin_limits.memory`) or, rarely, its \
         {table_elements} table elements (`plugin_limits.table_elements`)", size(*bytes)
    )]
    MemoryLimit {
        /// The limit for all memories.
        bytes: usize,
        /// The limit for all tables.
        table_elements: usize,
    },
    /// Too many calls of host functions.
    #[error(
        "the plugin exceeded its limit of {limit} calls to the gateway; read the body with one \
         call of `read-all`, and log less"
    )]
    HostCalls {
        /// The limit.
        limit: u32,
    },
    /// Its exports have other types than the interface. Detected during loading.
    #[error("the plugin's exports are not those of the interface: {0}")]
    WrongInterface(String),
    /// Its output breaks the named rule.
    #[error("the plugin's result is not usable: {0}")]
    InvalidOutput(String),
    /// The client's key is invalid. [`Plugin::derive`](crate::Plugin::derive) turns this into a
    /// refusal.
    #[error("the plugin's result is not usable: {0}")]
    BadKey(KeyError),
    /// The plugin returned an error.
    #[error("the plugin reports: {0}")]
    Failed(String),
    /// Two instances gave different responses to the same request.
    #[error("two instances of the plugin disagree about the same request")]
    NonDeterministic,
    /// All instance slots are in use, and none became free in time.
    #[error(
        "too many plugin calls at once: all {instances} instances are in use \
         (`plugin_limits.instances`)"
    )]
    Overloaded {
        /// The number of slots.
        instances: u32,
    },
}

impl DeriveError {
    /// A stable code for logs, metrics and tests.
    pub fn code(&self) -> &'static str {
        match self {
            Self::Trapped(_) => "trapped",
            Self::TimedOut { .. } => "timed-out",
            Self::MemoryLimit { .. } => "memory-limit",
            Self::HostCalls { .. } => "host-calls",
            Self::WrongInterface(_) => "wrong-interface",
            Self::InvalidOutput(_) | Self::BadKey(_) => "invalid-output",
            Self::Failed(_) => "failed",
            Self::NonDeterministic => "non-deterministic",
            Self::Overloaded { .. } => "overloaded",
        }
    }

    pub(crate) fn overloaded(limits: &Limits) -> Self {
        Self::Overloaded { instances: limits.concurrent_instances }
    }

    /// Classifies an error of wasmtime in a call with these `limits`.
    ///
    /// `memory_denied`: the guest was refused memory during this call, which most languages turn
    /// into a trap. `last_error`: the last error that the guest logged or printed.
    pub(crate) fn from_call(
        error: &wasmtime::Error,
        limits: &Limits,
        memory_denied: bool,
        last_error: &str,
    ) -> Self {
        let timed_out = Self::TimedOut { limit: limits.wall_time };
        let out_of_memory =
            Self::MemoryLimit { bytes: limits.memory_bytes, table_elements: limits.table_elements };

        if let Some(abort) = error.downcast_ref::<Abort>() {
            return match abort {
                Abort::Timeout => timed_out,
                Abort::SlotNeeded => Self::overloaded(limits),
                Abort::TooManyHostCalls => Self::HostCalls { limit: limits.host_calls },
                Abort::WrongPhase | Abort::NotDeclared | Abort::UnsupportedWasi => {
                    Self::Trapped(trap::describe(error, &abort.to_string()))
                }
            };
        }
        if error.is::<PoolConcurrencyLimitError>() {
            return Self::overloaded(limits);
        }

        let uncaught = error.is::<ThrownException>().then_some(Trap::UncaughtException);
        match error.downcast_ref::<Trap>().copied().or(uncaught) {
            Some(Trap::Interrupt | Trap::OutOfFuel) => timed_out,
            Some(Trap::AllocationTooLarge) => out_of_memory,
            _ if memory_denied || error.is::<GcHeapOutOfMemory<()>>() => out_of_memory,
            Some(trap) => Self::Trapped(trap::explain(error, trap, last_error)),
            // The guest returned, or passed to the host, something that is not a value of the
            // interface: not UTF-8, a wild pointer, a case that does not exist, too many bytes.
            None => Self::InvalidOutput(
                "a value is not valid for its type in the interface, or is too large".into(),
            ),
        }
    }
}

/// Why the host aborts a call. Raised in host functions and the epoch callback, and recovered by
/// downcasting.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Abort {
    #[error("the call is out of time")]
    Timeout,
    #[error("another plugin needs its instance slot")]
    SlotNeeded,
    #[error("too many calls of host functions")]
    TooManyHostCalls,
    #[error(
        "it called a function of the request or the response, which is not available in this call"
    )]
    WrongPhase,
    #[error("it asked for the principal, and its manifest does not declare `needs.principal`")]
    NotDeclared,
    #[error("it called a function of WASI that `wasi = \"frozen\"` does not have")]
    UnsupportedWasi,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_of_the_engine_are_recognised_by_type() {
        let check = |error: wasmtime::Error, denied: bool, code: &str| {
            let failure = DeriveError::from_call(&error, &Limits::default(), denied, "");
            assert_eq!(failure.code(), code, "{error:?}");
        };
        check(Abort::Timeout.into(), false, "timed-out");
        check(wasmtime::Error::from(Abort::Timeout).context("outer"), true, "timed-out");
        check(Abort::TooManyHostCalls.into(), false, "host-calls");
        check(Abort::WrongPhase.into(), false, "trapped");
        check(Trap::Interrupt.into(), false, "timed-out");
        check(Trap::OutOfFuel.into(), false, "timed-out");
        check(Trap::UnreachableCodeReached.into(), false, "trapped");
        check(Trap::UnreachableCodeReached.into(), true, "memory-limit");
        check(Trap::StackOverflow.into(), false, "trapped");
        // Only the text mentions a timeout, not the type.
        check(wasmtime::Error::msg("interrupt: timed out"), false, "invalid-output");
    }

    #[test]
    fn problems_are_shown_with_their_place() {
        let problem = |at: &str| Problem { at: at.into(), message: "must be a string".into() };
        let error = LoadError::Configure(vec![problem("/header"), problem("")]);
        assert_eq!(
            error.to_string(),
            "the configuration is refused: /header: must be a string; /: must be a string"
        );
    }
}
