//! Remembers which plugins have failed recently, so that `oncegate status` can report them as problems. A
//! successful call never comes here.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use oncegate_admin_api::{CurrentProblem, Severity};
use parking_lot::Mutex;

use crate::generation::Generation;

/// The problem ends after this time without a failure, as the alert `OncegatePluginFails` does.
const KEPT_FOR: Duration = Duration::from_secs(10 * 60);
/// The problem is critical if at least one in so many calls has failed.
const CRITICAL_ONE_IN: u64 = 10;

/// By the names of the plugins.
#[derive(Default)]
pub(crate) struct PluginWatch(Mutex<BTreeMap<String, Failures>>);

struct Failures {
    /// The number of the policy generation. A reload may repair the plugin, so it begins a new count.
    generation: u64,
    /// The plugin's calls before the first of these failures.
    calls_before: u64,
    /// By the code of the error. Its text may have parts of a request, so only the log has that.
    reasons: BTreeMap<&'static str, u64>,
    last: Instant,
}

impl Failures {
    fn is_current(&self, generation: &Generation) -> bool {
        self.generation == generation.number && self.last.elapsed() < KEPT_FOR
    }
}

impl PluginWatch {
    pub(crate) fn failed(&self, generation: &Generation, name: &str, reason: &'static str) {
        let mut by_plugin = self.0.lock();
        by_plugin.retain(|_, failures| failures.is_current(generation));
        let failures = by_plugin.entry(name.to_owned()).or_insert_with(|| Failures {
            generation: generation.number,
            calls_before: calls(generation, name).saturating_sub(1),
            reasons: BTreeMap::new(),
            last: Instant::now(),
        });
        *failures.reasons.entry(reason).or_default() += 1;
        failures.last = Instant::now();
    }

    pub(crate) fn problems(&self, generation: &Generation) -> Vec<CurrentProblem> {
        let by_plugin = self.0.lock();
        let current = by_plugin.iter().filter(|(_, failures)| failures.is_current(generation));
        current.filter_map(|(name, failures)| problem(generation, name, failures)).collect()
    }
}

fn calls(generation: &Generation, name: &str) -> u64 {
    generation.plugin(name).map_or(0, |plugin| plugin.health().calls)
}

fn problem(generation: &Generation, name: &str, failures: &Failures) -> Option<CurrentProblem> {
    let failed: u64 = failures.reasons.values().sum();
    let calls = calls(generation, name).saturating_sub(failures.calls_before).max(failed);
    let (reason, _) = failures.reasons.iter().max_by_key(|(_, count)| **count)?;
    let mostly = if failures.reasons.len() > 1 { "mostly " } else { "" };
    let evidence = format!(
        "The plugin `{name}` has failed in {failed} of its last {calls} calls, {mostly}with the error `{reason}`."
    );
    let advice = match *reason {
        "overloaded" => "The gateway has too many plugin calls at once. Add CPU or gateways.",
        "timed-out" | "memory-limit" | "host-calls" => {
            "Correct the plugin, or raise its limit in `[plugin_limits]` and restart. For details, search \
             the log for `a plugin failed`."
        }
        _ => {
            "Correct the plugin, or go back to its previous version. For details, search the log for \
             `a plugin failed`."
        }
    };
    let is_critical = failed > 1 && failed * CRITICAL_ONE_IN >= calls;
    let severity = if is_critical { Severity::Critical } else { Severity::Warning };
    Some(CurrentProblem::new(severity, "plugin-fails", evidence, advice))
}
