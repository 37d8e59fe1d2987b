//! Remembers the proxies whose error responses have left outcomes unknown. Only a 5xx comes here.

use std::collections::BTreeMap;

use oncegate_admin_api::internal::{CurrentProblem, Severity};
use oncegate_core::Operation;
use parking_lot::Mutex;

const ADVICE: &str = "Configure the proxy to add the header `Idempotency-Status: released` when it has not forwarded \
    the request, so that retries can run. See docs/guide/coming-from.md#let-the-proxy-say-that-nothing-was-sent.";

/// By operation.
#[derive(Default)]
pub(crate) struct ProxyWatch(Mutex<BTreeMap<String, SeenProxy>>);

enum SeenProxy {
    /// Its latest response has left an outcome unknown.
    Silent { name: &'static str, status: u16 },
    /// It says when it has sent nothing. So its other errors are real doubt, and the advice would not help.
    Declaring,
}

impl ProxyWatch {
    pub(crate) fn left_unknown(&self, operation: &Operation, name: &'static str, status: u16) {
        let silent = || SeenProxy::Silent { name, status };
        let mut all = self.0.lock();
        let proxy = all.entry(operation.to_string()).or_insert_with(silent);
        if !matches!(proxy, SeenProxy::Declaring) {
            *proxy = silent();
        }
    }

    pub(crate) fn declared_release(&self, operation: &Operation) {
        self.0.lock().insert(operation.to_string(), SeenProxy::Declaring);
    }

    /// The problem of an operation that has outcomes which a status has left unknown.
    pub(crate) fn problem(&self, operation: &str) -> Option<CurrentProblem> {
        let SeenProxy::Silent { name, status } = *self.0.lock().get(operation)? else {
            return None;
        };
        let evidence = format!(
            "Outcomes are unknown because {name} returned {status} in place of a response from your API, and did \
             not say whether it had forwarded the request."
        );
        let problem =
            CurrentProblem::new(Severity::Warning, "proxy-hides-outcome", evidence, ADVICE);
        Some(problem.of_route(operation))
    }
}
