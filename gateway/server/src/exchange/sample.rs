//! Computes the identity and the fingerprint that a policy would give to a *sample*: an example request that a
//! plugin author keeps in a file. It uses the code that serves real requests, but no store.

use std::collections::BTreeMap;
use std::sync::Arc;

use http::request::Parts;
use http::{HeaderName, HeaderValue, header};
use oncegate_core::Identity;
use oncegate_plugin_host::{Plugin, Request};
use oncegate_policy::routes::{Guard, KeyRule, PolicySet, Route, ScopeSource};

use super::body::view_of;
use super::keys::identity::{
    DerivationSettings, KeyFormat, NoKey, PluginLookup, derivation_of, run_plugins, sample_caller,
    sample_fingerprint,
};
use super::request::target::{check_derived_key, find_route};
use super::route::host_name;
use crate::base::problem::Problem;

/// The caller (scope) that is used for a sample which has none.
const UNNAMED_CALLER: &str = "oncegate-sample-caller";

/// A request from a file.
pub struct SampleRequest<'a> {
    /// The request. Its route and path parameters are ignored, and found again with the policy.
    pub request: &'a Request,
    /// Whether the file gives a host. If it does not, the sample may match any host of the policy.
    pub has_host: bool,
    /// Its caller, as the value of the route's scope.
    pub scope: Option<&'a str>,
}

/// The record that a sample would get. Two samples are retries of each other if both values are equal.
pub struct SampleRecord {
    /// The identity of the record.
    pub identity: Identity,
    /// The fingerprint of the request.
    pub fingerprint: [u8; 32],
}

/// Why a sample has no record.
pub enum SampleError {
    /// A gateway would find no key, for this reason.
    NoKey(String),
    /// The route would run this plugin next, but it is not loaded. Load it or add it to `left_out`, and try again.
    NotLoaded(String),
}

/// A policy with some of its plugins.
pub struct SamplePolicy<'a> {
    /// The routes.
    pub policy: &'a PolicySet,
    /// The loaded plugins, by name.
    pub plugins: &'a BTreeMap<String, Arc<Plugin>>,
    /// The plugins that count as finding no key.
    pub left_out: &'a [String],
}

impl PluginLookup for SamplePolicy<'_> {
    fn policy(&self) -> &PolicySet {
        self.policy
    }

    fn plugin_of(&self, name: &str, _: KeyFormat) -> Option<&Arc<Plugin>> {
        self.plugins.get(name)
    }
}

impl SamplePolicy<'_> {
    /// The sample's record under the route's current key settings, ignoring overlaps. Authenticators and
    /// signatures are not checked, and a route in shadow mode counts as enforcing.
    pub async fn record_of(&self, sample: &SampleRequest<'_>) -> Result<SampleRecord, SampleError> {
        let RoutedSample { route, parts, params } =
            self.route(sample).map_err(SampleError::NoKey)?;
        let operation = route.operation.as_str();
        let no_key = |why: &str| SampleError::NoKey(format!("the route `{operation}` {why}"));
        let refused = |problem: Problem| no_key(&format!("refuses it with {}", problem.status()));
        let guard = route.guard_for(parts.method.as_str());
        let (guard, rule) = guard.zip(route.key_rule()).ok_or_else(|| no_key("is not guarded"))?;

        let Request { principal, body, .. } = sample.request;
        let mut view = view_of(operation, &parts, params, principal.clone(), body.clone());
        if let Some(caller) = sample.scope {
            set_caller(guard, &mut view, caller);
        } else if sample_caller(guard, &view).is_none() {
            set_caller(guard, &mut view, UNNAMED_CALLER);
        }

        // A plugin is loaded only when a sample reaches it, because compiling takes time.
        let wanted = rule.plugins.iter().filter(|name| !self.left_out.contains(name));
        let is_loaded = |name: &&String| self.plugins.contains_key(*name);
        let loaded: Vec<String> = wanted.clone().take_while(is_loaded).cloned().collect();
        let next = wanted.clone().nth(loaded.len());
        let rule = KeyRule { plugins: &loaded, ..rule };
        let output =
            run_plugins(self, guard, rule, &Arc::new(view), KeyFormat::Current, |_| {}).await;
        let output = output.map_err(|why| match (why, next) {
            (NoKey::Rejected(problem) | NoKey::Failed(problem), _) => refused(problem),
            (NoKey::Refused(_) | NoKey::Unprotected(_), Some(next)) => {
                SampleError::NotLoaded(next.clone())
            }
            (NoKey::Refused(_) | NoKey::Unprotected(_), None) => {
                no_key(&format!("finds none with `{}`", loaded.join("`, `")))
            }
        })?;
        if output.is_derived() {
            check_derived_key(&parts).map_err(refused)?;
        }

        let settings = DerivationSettings { namespace: "", policy: self.policy, secret: None };
        let derivation = derivation_of(settings, rule, &output, KeyFormat::Current)
            .map_err(|why| no_key(&format!("cannot use it: {why}")))?;
        let fingerprint = sample_fingerprint(Some(guard), output.tracking, output.view)
            .ok_or_else(|| no_key("cannot make its fingerprint"))?;
        Ok(SampleRecord { identity: derivation.identity, fingerprint })
    }

    /// Finds the sample's route. A sample without a host gets the first host of the policy under which it is
    /// guarded.
    fn route(&self, sample: &SampleRequest<'_>) -> Result<RoutedSample<'_>, String> {
        let routed = self.route_for_host(sample.request, &sample.request.authority);
        let is_guarded =
            |routed: &RoutedSample<'_>| routed.route.guard_for(&sample.request.method).is_some();
        if sample.has_host || routed.as_ref().is_ok_and(is_guarded) {
            return routed;
        }
        let hosts = self.policy.routes.iter().filter_map(|route| route.matcher.host.as_deref());
        let mut others = hosts.filter_map(|host| self.route_for_host(sample.request, host).ok());
        others.find(is_guarded).map_or(routed, Ok)
    }

    fn route_for_host(&self, request: &Request, host: &str) -> Result<RoutedSample<'_>, String> {
        let query = request.query.as_ref().map(|query| format!("?{query}")).unwrap_or_default();
        let head = http::Request::builder()
            .method(request.method.as_str())
            .uri(format!("{}{query}", request.path))
            .body(());
        let head = head.map_err(|error| format!("it is not a valid request: {error}"))?;
        let (mut parts, ()) = head.into_parts();
        parts.headers = request.headers.clone();
        if let Ok(host) = HeaderValue::from_str(host) {
            parts.headers.entry(header::HOST).or_insert(host);
        }
        let host = host_name(&parts).unwrap_or_default();
        let matched = find_route(self.policy, &host, &mut parts);
        let matched = matched.map_err(|problem| problem.message())?;
        let matched = matched
            .ok_or("the policy has no route for it; change the request, or a route's `match`")?;
        Ok(RoutedSample { route: matched.route, params: matched.params, parts })
    }
}

struct RoutedSample<'a> {
    route: &'a Route,
    parts: Parts,
    params: Vec<(String, String)>,
}

/// Puts the caller where the route's scope looks for it.
fn set_caller(guard: &Guard, view: &mut Request, caller: &str) {
    let (name, value) = match &guard.scope {
        ScopeSource::Shared => return,
        ScopeSource::Principal { .. } => {
            view.principal.get_or_insert_with(|| caller.to_owned());
            return;
        }
        ScopeSource::Header(name) | ScopeSource::Cookie { header: Some(name), .. } => {
            (name.as_str(), caller.to_owned())
        }
        ScopeSource::Cookie { header: None, cookie } => ("cookie", format!("{cookie}={caller}")),
    };
    if let (Ok(name), Ok(value)) = (HeaderName::try_from(name), HeaderValue::try_from(value)) {
        if name == header::COOKIE {
            view.headers.append(name, value);
        } else {
            view.headers.insert(name, value);
        }
    }
}
