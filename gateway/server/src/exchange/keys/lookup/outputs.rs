//! Collects the plugin outputs for a request: by the route's rule and by its overlap, from the
//! current plugins and from those of earlier releases.

use std::sync::Arc;
use std::time::SystemTime;

use http::header::CONTENT_ENCODING;
use oncegate_plugin_host::{self as plugin_host, DeriveError};
use oncegate_policy::OldRuleUse;
use oncegate_policy::internal::KeyRule;

use super::rule_output::{RuleOutput, Source};
use super::superseded::view_if_different;
use super::{optional_scope, tenants};
use crate::base::pass_reason::PassReason;
use crate::base::problem::Problem;
use crate::exchange::keys::identity::{
    CallerDetails, Compat, NoKey, PluginOutput, run_plugins, run_plugins_and_record,
};
use crate::exchange::request::context::Context;

/// The request that is looked up.
#[derive(Clone, Copy)]
pub(crate) struct Input<'a> {
    pub(crate) context: &'a Context,
    pub(crate) view: &'a Arc<plugin_host::Request>,
    pub(crate) caller: &'a CallerDetails,
}

/// What the outputs are needed for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Purpose {
    /// The plan. Plugin calls are counted and logged.
    Identities,
    /// The fingerprints after a mismatch. An overlap that has ended still counts for these.
    Fingerprints,
}

/// All outputs, in the order in which their records are reserved: the overlap first.
pub(super) struct RuleOutputs<'a> {
    pub(super) list: Vec<RuleOutput<'a>>,
    /// Why the current plugins found no key by the route's own rule.
    pub(super) no_key: Option<NoKey>,
}

impl Purpose {
    /// Runs the current plugins.
    pub(super) async fn run(
        self,
        context: &Context,
        plugins: &[String],
        view: &Arc<plugin_host::Request>,
    ) -> Result<PluginOutput, NoKey> {
        match self {
            Self::Identities => run_plugins_and_record(context, plugins, view).await,
            Self::Fingerprints => run_unrecorded(context, plugins, view, Compat::Current).await,
        }
    }
}

/// Whether [`all`] would list only `output`.
pub(super) fn is_only_output(input: Input<'_>, output: &PluginOutput) -> bool {
    let Input { context, view, caller } = input;
    let called = &context.rule().plugins[..=output.plugin];
    output.tracking.other.is_none()
        && caller.tenant.is_empty()
        && !optional_scope::is_set(context, called, output)
        && overlap(context, Purpose::Identities).is_none()
        && !differs_in_0_1(context, called, view)
        && Compat::SUPERSEDED.into_iter().all(|release| {
            view_if_different(release, context, called, view, [output].into_iter()).is_none()
        })
}

/// `output` is from the current plugins, by the route's own rule. A plugin failure fails the
/// request, because another gateway may have found a key in it.
pub(super) async fn all<'a>(
    input: Input<'a>,
    output: Result<PluginOutput, NoKey>,
    purpose: Purpose,
) -> Result<RuleOutputs<'a>, NoKey> {
    let Input { context, view, caller } = input;
    if let Err(failed @ NoKey::Failed(_)) = output {
        return Err(failed);
    }
    let (rule, mut list) = (context.rule(), Vec::new());
    if let Some(old) = overlap(context, purpose) {
        // Plugins see the operation and the caller, and the overlap may have other ones.
        let former = &caller.former_principal;
        let is_same_view = *former == view.principal && old.operation == rule.operation;
        let view = match is_same_view {
            true => Arc::clone(view),
            false => {
                let view = view.with_route(old.operation.as_str());
                Arc::new(plugin_host::Request { principal: former.clone(), ..view })
            }
        };
        let output = match is_same_view && old.plugins == rule.plugins {
            true => output.clone(),
            false => purpose.run(context, old.plugins, &view).await,
        };
        let outputs = by_rule(context, old, &view, output).await?;
        list = tenants::apply(context, old, &caller.former_tenant, outputs);
    }
    let no_key = output.as_ref().err().cloned();
    let outputs = by_rule(context, rule, view, output).await?;
    list.extend(tenants::apply(context, rule, &caller.tenant, outputs));
    Ok(RuleOutputs { list, no_key })
}

/// Whether a retry may not have this plugin failure.
pub(super) fn is_transient(problem: &Problem) -> bool {
    matches!(problem, Problem::Overloaded) || problem.reason() == DeriveError::TimedOut.code()
}

async fn by_rule<'a>(
    context: &Context,
    rule: KeyRule<'a>,
    view: &Arc<plugin_host::Request>,
    output: Result<PluginOutput, NoKey>,
) -> Result<Vec<RuleOutput<'a>>, NoKey> {
    let rule_output = |output, source| RuleOutput { rule, output, source };
    let is_bypassed = matches!(output, Err(NoKey::Unprotected(PassReason::Bypass)));
    let with_alternative = |mut output: PluginOutput, source| {
        let earlier = output.tracking.other.take();
        let earlier =
            earlier.map(|tracking| PluginOutput { tracking: *tracking, ..output.clone() });
        let earlier = earlier.map(|output| rule_output(output, Source::Alternative));
        std::iter::once(rule_output(output, source)).chain(earlier)
    };
    let (mut list, mut called) = (Vec::new(), rule.plugins);
    match output {
        Ok(output) => {
            called = &rule.plugins[..=output.plugin];
            let common = optional_scope::common_output(context, called, &output);
            list.extend(with_alternative(output, Source::Plugins));
            if let Some(common) = common {
                let source = match optional_scope::may_be_missing_elsewhere(context) {
                    true => Source::Superseded,
                    false => Source::WithoutOptionalScope,
                };
                list.push(rule_output(common, source));
            }
        }
        Err(failed @ NoKey::Failed(_)) => return Err(failed),
        // A plugin's refusal, as for a wrong signature, also denies access to stored answers.
        Err(NoKey::Rejected(_)) => return Ok(list),
        Err(NoKey::Refused(_) | NoKey::Unprotected(_)) => {}
    }
    let mut view = Arc::clone(view);
    for release in Compat::SUPERSEDED {
        let outputs = list.iter().map(|listed| &listed.output);
        let Some(earlier) = view_if_different(release, context, called, &view, outputs) else {
            continue;
        };
        view = Arc::new(earlier);
        // If only this release finds a key, no other record could supersede this one.
        let source = if list.is_empty() { Source::Plugins } else { Source::Superseded };
        match run_unrecorded(context, rule.plugins, &view, release).await {
            Ok(output) => list.extend(with_alternative(output, source)),
            Err(NoKey::Failed(problem)) if is_transient(&problem) => {
                return Err(NoKey::Failed(problem));
            }
            Err(_) => {}
        }
        // The earlier plugins may have gone further down the list.
        called = rule.plugins;
    }
    if !differs_in_0_1(context, called, &view) {
        return Ok(list);
    }
    match run_unrecorded(context, rule.plugins, &view, Compat::WITH_FROZEN_PLUGINS).await {
        // A built-in plugin that bypasses such requests only since 0.1.0 must not hide the client's
        // key.
        Ok(output) if is_bypassed && !output.is_derived() && has_frozen(context, called) => {
            list.push(rule_output(output, Source::Plugins));
        }
        Ok(output) => list.push(rule_output(output, Source::Frozen)),
        Err(NoKey::Failed(problem)) if is_transient(&problem) => {
            return Err(NoKey::Failed(problem));
        }
        // 0.1.0 found no key, so it has no record.
        Err(_) => {}
    }
    Ok(list)
}

fn overlap(context: &Context, purpose: Purpose) -> Option<KeyRule<'_>> {
    let (old, counts) = context.route.old_keys(SystemTime::now)?;
    (counts == OldRuleUse::Fully || purpose == Purpose::Fingerprints).then(|| old.rule())
}

/// Whether 0.1.0 ran another component for one of these plugins, or passed it another body.
fn differs_in_0_1(context: &Context, plugins: &[String], view: &plugin_host::Request) -> bool {
    let decodes = |name: &String| {
        context.generation.plugin(name).is_some_and(|plugin| plugin.manifest().wants_decoded_body())
    };
    has_frozen(context, plugins)
        || view.headers.contains_key(CONTENT_ENCODING) && plugins.iter().any(decodes)
}

fn has_frozen(context: &Context, plugins: &[String]) -> bool {
    plugins.iter().any(|name| context.generation.frozen_plugin(name).is_some())
}

async fn run_unrecorded(
    context: &Context,
    plugins: &[String],
    view: &Arc<plugin_host::Request>,
    release: Compat,
) -> Result<PluginOutput, NoKey> {
    run_plugins(&context.generation, context.guard(), plugins, view, release, |_| {}).await
}
