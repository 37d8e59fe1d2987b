//! Authenticates a request: the caller before the body is read, if the scope needs that, and the
//! signature of a webhook after it.

use std::sync::Arc;
use std::time::SystemTime;

use http::request::Parts;

use super::execution::stage::{Buffered, Exit};
use super::keys::identity::CallerDetails;
use super::request::context::Context;
use crate::base::blocking_pool::is_large;
use crate::base::problem::Problem;
use crate::rules::auth::Authenticated;

/// The authenticated caller.
#[derive(Clone, Debug, Default)]
pub(crate) struct Caller {
    /// The principal by the authenticator of the route's scope.
    pub(crate) principal: Option<String>,
    pub(crate) details: CallerDetails,
    /// Why the credential was not accepted, on a route where the request may still pass without a key.
    pub(crate) refusal: Option<Box<Problem>>,
}

/// Runs the route's authenticator, if its scope names one.
pub(crate) async fn caller(context: &Context, parts: &Parts) -> Result<Caller, Exit> {
    find(context, parts).await.map_err(|problem| refuse(context, &problem))
}

/// Verifies the signature of a webhook, if a plugin of the route has `verify`. This runs before the
/// plugins, so no decision or failure of a plugin can skip it.
pub(crate) async fn verify_webhook(buffered: &Buffered) -> Result<(), Exit> {
    let Buffered { context, view, .. } = buffered;
    let Some((_, verifier)) = context.generation.verifier(context.guard()) else { return Ok(()) };
    let now = SystemTime::now();
    let verified = match is_large(&view.body) {
        false => verifier.verify(&view.headers, &view.body, now),
        true => {
            let (verifier, view) = (Arc::clone(verifier), Arc::clone(view));
            let verifying = async move { verifier.verify(&view.headers, &view.body, now) };
            Box::pin(context.gateway.blocking_pool.run(verifying)).await
        }
    };
    verified.map_err(|problem| refuse(context, &problem))
}

fn refuse(context: &Context, problem: &Problem) -> Exit {
    count_refusal(context, problem);
    context.problem(problem).into()
}

/// With a mistyped issuer or secret, a route refuses every write.
pub(super) fn count_refusal(context: &Context, problem: &Problem) {
    if let Some(metrics) = context.telemetry.metrics() {
        if let Problem::Unauthenticated { why, .. } = problem {
            metrics.authentication_failed(why);
        } else if matches!(problem, Problem::Forbidden) {
            metrics.authentication_failed("The identity service answers 403.");
        } else if matches!(problem, Problem::AuthUnavailable) {
            metrics
                .authentication_failed("The credential cannot be checked, and the log says why.");
        }
    }
}

async fn find(context: &Context, parts: &Parts) -> Result<Caller, Problem> {
    let guard = context.guard();
    let is_anonymous =
        |name: &str| context.generation.auth(name).is_some_and(|auth| auth.is_anonymous(parts));
    let own = match guard.scope.auth() {
        Some(auth) if guard.forwards_without_scope() && is_anonymous(auth) => None,
        Some(auth) => match Box::pin(run(context, auth, parts)).await {
            Ok(found) => Some(found),
            Err(problem) if guard.forwards_without_scope() => {
                return Ok(Caller { refusal: Some(Box::new(problem)), ..Caller::default() });
            }
            Err(problem) => return Err(problem),
        },
        None => None,
    };
    let former = former_callers(context, parts, own.as_ref()).await;
    let (principal, tenant) =
        own.map(|found| (Some(found.principal), found.tenant)).unwrap_or_default();
    let details = CallerDetails { tenant, former };
    Ok(Caller { principal, details, refusal: None })
}

/// Runs each authenticator of the route's overlaps once. `own` is the result of the route's own one.
async fn former_callers(
    context: &Context,
    parts: &Parts,
    own: Option<&Authenticated>,
) -> Vec<(String, Option<Authenticated>)> {
    let mut all: Vec<(String, _)> = Vec::new();
    for (old, _) in context.route.old_keys(SystemTime::now) {
        let is_new = |auth: &&str| all.iter().all(|(name, _)| name != auth);
        let Some(auth) = old.scope.auth().filter(is_new) else { continue };
        let found = match context.guard().scope.auth() == Some(auth) {
            true => own.cloned(),
            false => Box::pin(run(context, auth, parts)).await.ok(),
        };
        all.push((auth.to_owned(), found));
    }
    all
}

async fn run(context: &Context, auth: &str, parts: &Parts) -> Result<Authenticated, Problem> {
    match context.generation.auth(auth) {
        Some(loaded) => {
            let result = loaded.authenticate(parts, Some(&context.gateway.upstream)).await;
            context.generation.new_auths.note(auth, result.as_ref().err());
            result
        }
        None => {
            tracing::error!(auth, "a route names an authenticator that was not loaded");
            Err(Problem::AuthUnavailable)
        }
    }
}
