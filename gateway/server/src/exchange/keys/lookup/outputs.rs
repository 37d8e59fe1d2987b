//! Collects the plugin outputs for a request: by the route's rule and by its overlap, from the
//! current plugins and from those of earlier releases.

use std::sync::Arc;
use std::time::SystemTime;

use oncegate_plugin_host as plugin_host;
use oncegate_policy::routes::{KeyRule, OldRuleUse};

use super::earlier_releases::{self, Today};
use super::rule_output::{RuleOutput, Source};
use super::{optional_scope, tenants};
use crate::base::pass_reason::PassReason;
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
            Self::Fingerprints => {
                run_plugins(
                    &context.generation,
                    context.guard(),
                    plugins,
                    view,
                    Compat::Current,
                    |_| {},
                )
                .await
            }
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
        && !earlier_releases::may_differ(context, called, view, output)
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

/// The outputs by one rule: those of today's plugins, and then those of earlier releases.
async fn by_rule<'a>(
    context: &Context,
    rule: KeyRule<'a>,
    view: &Arc<plugin_host::Request>,
    output: Result<PluginOutput, NoKey>,
) -> Result<Vec<RuleOutput<'a>>, NoKey> {
    let mut today = Today { rule, outputs: Vec::new(), called: rule.plugins, is_bypassed: false };
    match output {
        Ok(output) => {
            today.called = &rule.plugins[..=output.plugin];
            let common = optional_scope::common_output(context, rule, &output);
            today
                .outputs
                .extend(RuleOutput::with_alternative(rule, output, Source::Plugins).chain(common));
        }
        Err(failed @ NoKey::Failed(_)) => return Err(failed),
        // A plugin's refusal, as for a wrong signature, also denies access to stored answers.
        Err(NoKey::Rejected(_)) => return Ok(Vec::new()),
        Err(NoKey::Unprotected(why)) => today.is_bypassed = why == PassReason::Bypass,
        Err(NoKey::Refused(_)) => {}
    }
    earlier_releases::add_outputs(context, view, today).await
}

fn overlap(context: &Context, purpose: Purpose) -> Option<KeyRule<'_>> {
    let (old, counts) = context.route.old_keys(SystemTime::now)?;
    (counts == OldRuleUse::Fully || purpose == Purpose::Fingerprints).then(|| old.rule())
}
