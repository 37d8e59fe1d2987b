//! Step 3: find the request's key, scope and fingerprint.

use super::context::Context;
use super::contract::check_repeatable;
use super::identity::NoKey;
use super::lookup::{self, PlannedRecord};
use super::stage::{Buffered, Exit, Keyed};
use super::target::check_derived_key;
use crate::metrics::KeyMisuse;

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
                detect_key_misuse(context, &plan.primary);
            }
            Ok(Box::new(Keyed { buffered, plan }))
        }
        Err(NoKey::Rejected(problem) | NoKey::Refused(problem) | NoKey::Failed(problem)) => {
            Err(context.problem(&problem).into())
        }
        Err(NoKey::Unprotected(why)) => Err(Exit::Unprotected(Box::new(buffered), why)),
    }
}

/// Counts clients that make a new key for each retry. They have no protection, and get no error.
fn detect_key_misuse(context: &Context, planned: &PlannedRecord) {
    let request = (context.operation(), planned.scope, planned.fingerprint);
    if context.gateway.misuse_detector.is_repeat_with_new_key(request, &planned.identity) {
        context.telemetry.key_misused(KeyMisuse::NewKey);
    }
}
