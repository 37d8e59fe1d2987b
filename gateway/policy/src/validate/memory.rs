//! Lowers the defaults of the settings that bound memory, so that together they fit a memory limit.
//!
//! A part of the limit is set aside for the binary and its compiled plugins. The rest is divided into 14 equal
//! shares: 8 for the budget `overload.memory`, 3 for plugin instances, 2 for running operations and 1 for
//! connections. A value that the operator has set is never changed.
//!
//! A quarter of the budget is for request bodies, and the rest for responses. They are separate so that
//! requests which hold their bodies always get room for their responses.

use oncegate_config::reader::WithDefault;
use oncegate_config::size::Size;

use crate::document::settings::{ListenerDocument, OverloadDocument, PluginLimitsDocument};
use crate::process::control_group::ControlGroup;

const MIB: usize = 1 << 20;
/// The binary gets an eighth of the limit. That is raised to this minimum, but never to more than half of the
/// limit.
const PROGRAM_BYTES_MIN: usize = 96 * MIB;
/// What a running operation needs outside the budget: a small response with its copies, and the read buffer
/// of its upstream connection.
const OPERATION_BYTES: usize = 128 << 10;
/// The buffers of a connection that is in use.
const CONNECTION_BYTES: usize = 32 << 10;
/// The default of `overload.memory` where the limit allows it.
const BUDGET_BYTES: usize = 1024 * MIB;
/// The sum of the shares in [`fit`].
const SHARES: usize = 14;

/// The memory limit and the budget. Each is `None` unless the operator has set it or asked for it to be
/// derived.
pub(super) struct Fitted {
    /// `overload.memory_limit`, or with `overload.fit_memory` that of the control group.
    pub(super) limit: Option<usize>,
    /// `overload.memory`.
    pub(super) budget: Option<usize>,
}

/// Lowers the defaults in these sections to fit the memory limit, if there is one. `group` is the process's
/// cgroup.
pub(super) fn fit(
    group: ControlGroup,
    listener: &mut ListenerDocument,
    overload: &mut OverloadDocument,
    plugins: &mut PluginLimitsDocument,
) -> Fitted {
    let written = overload.memory_limit.clone().value().map(|size| size.0);
    let of_group = group.memory_bytes.filter(|_| overload.fit_memory.value);
    let limit = written.or_else(|| of_group?.try_into().ok());
    let mut budget = overload.fit_memory.value.then_some(BUDGET_BYTES);
    if let Some(limit) = limit {
        let program = (limit / 8).max(PROGRAM_BYTES_MIN).min(limit / 2);
        let share = (limit - program) / SHARES;
        budget = Some((8 * share / MIB * MIB).min(BUDGET_BYTES));
        lower(&mut overload.max_running, (2 * share / OPERATION_BYTES).max(1));
        lower(&mut listener.max_connections, (share / CONNECTION_BYTES).max(1));
        lower(&mut plugins.instances, (3 * share / plugins.memory.value.0).max(2));
    }
    let budget = overload.memory.clone().value().map(|size| size.0).or(budget);
    for (part, quarters) in [(&mut overload.body_memory, 1), (&mut overload.answer_memory, 3)] {
        if let Some(budget) = budget.filter(|_| part.is_absent()) {
            part.value = Size(budget / 4 * quarters);
        }
    }
    Fitted { limit, budget }
}

/// Lowers a setting to at most `fitting`, unless the operator has set it.
fn lower<T: Ord + Copy>(setting: &mut WithDefault<T>, fitting: T) {
    if setting.is_absent() {
        setting.value = setting.value.min(fitting);
    }
}

#[cfg(test)]
mod tests {
    use figment::Figment;
    use oncegate_config::layers::Layers;
    use oncegate_config::reader::Report;

    use super::*;

    #[test]
    fn the_limit_of_a_control_group_lowers_defaults_unless_fit_memory_is_off() {
        let group = ControlGroup { millicores: None, memory_bytes: Some(1 << 30) };
        for (is_asked, expected) in [(false, (4096, None)), (true, (2048, Some(512 * MIB)))] {
            let layers = Layers { figment: &Figment::new(), report: &Report::default() };
            let mut overload: OverloadDocument = layers.section("overload");
            overload.fit_memory.value = is_asked;
            let mut listener = layers.section("listener");
            let plugins = &mut layers.section("plugin_limits");
            let fitted = fit(group, &mut listener, &mut overload, plugins);
            assert_eq!((listener.max_connections.value, fitted.budget), expected);
        }
    }
}
