//! Step 3: find the request's key, scope and fingerprint.

use oncegate_policy::routes::ScopeSource;

use super::execution::stage::{Buffered, Exit, Keyed};
use super::keys::identity::NoKey;
use super::keys::lookup::{self, Plan};
use super::request::context::Context;
use super::request::contract::check_repeatable;
use super::request::target::check_derived_key;
use crate::telemetry::metrics::KeyMisuse;

/// Makes the look-up plan, or ends the request if it has no key.
pub(crate) async fn derive(buffered: Buffered) -> Result<Box<Keyed>, Exit> {
    let context = &buffered.context;
    if let Err(problem) = check_repeatable(&context.route, &buffered.view.headers) {
        return Err(context.problem(&problem).into());
    }
    match lookup::plan(buffered.lookup_input()).await {
        Ok(plan) => {
            if plan.is_derived {
                check_derived_key(&buffered.parts).map_err(|problem| context.problem(&problem))?;
            }
            context.telemetry.set_identity(plan.primary.identity);
            if let Some(capture) = &buffered.capture {
                capture.set_key(&plan.key);
            }
            if !plan.is_derived {
                detect_key_misuse(context, &plan);
            }
            let keyed = Box::new(Keyed { buffered, plan, deliveries: None, watched: None });
            if keyed.plan.is_without_store { Err(Exit::WithoutStore(keyed)) } else { Ok(keyed) }
        }
        Err(NoKey::Rejected(problem) | NoKey::Refused(problem) | NoKey::Failed(problem)) => {
            Err(context.problem(&problem).into())
        }
        Err(NoKey::Unprotected(why)) => Err(Exit::Unprotected(Box::new(buffered), why)),
    }
}

/// Counts clients that make a new key, or a new credential, for each retry. They have no protection, and
/// get no error.
fn detect_key_misuse(context: &Context, plan: &Plan) {
    let (detector, operation) = (&context.gateway.misuse_detector, context.operation());
    let planned = &plan.primary;
    let but_key = (operation, planned.scope, planned.fingerprint);
    if detector.is_repeat_with_new_key(but_key, &planned.identity) {
        context.telemetry.key_misused(KeyMisuse::NewKey);
    }
    // No list of schemes knows every credential that changes, so the retry itself is observed.
    let but_scope = (operation, plan.key.expose(), planned.fingerprint);
    if matches!(context.guard().scope, ScopeSource::Header(_) | ScopeSource::Cookie { .. })
        && detector.is_repeat_with_new_scope(but_scope, &planned.identity)
    {
        context.telemetry.key_misused(KeyMisuse::NewScope);
        if detector.may_log() {
            // No warning: two callers who count their keys from 1 look the same.
            tracing::info!(
                %operation,
                "the same key and request came again with another credential or cookie: if that is a retry, it runs again; give the route a scope that stays the same, such as an authenticator"
            );
        }
    }
}
