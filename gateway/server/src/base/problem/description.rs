//! Describes a problem as its client sees it, before it is written in any format or protocol.
//!
//! A route's *contract* can replace the status, code and type of a problem and add headers, so that the gateway's
//! errors match those of a published API.

use std::borrow::Cow;
use std::time::Duration;

use http::HeaderMap;
use oncegate_policy::responses::Contract;

use super::Problem;
use super::retry::Retry;

/// What a refusal tells the client. Metrics and logs use [`Problem::code`] instead.
pub(crate) struct Description<'a> {
    pub(crate) status: u16,
    /// The code of the contract, of the plugin that refused, or of the gateway.
    pub(crate) code: Cow<'a, str>,
    /// The `type`, if the contract sets one.
    pub(crate) kind: Option<String>,
    pub(crate) title: &'static str,
    pub(crate) detail: Cow<'a, str>,
    /// The advice on retries. A contract cannot change it.
    pub(crate) retry: Retry,
    /// Whole seconds, if waiting helps.
    pub(crate) retry_after: Option<Duration>,
    /// The headers that the contract sets on this refusal.
    pub(crate) headers: HeaderMap,
}

impl Problem {
    /// The refusal under the route's contract, if it has one.
    pub(crate) fn describe(&self, contract: Option<&Contract>) -> Description<'_> {
        let row = self.row();
        let rule = contract.map(|contract| contract.refusal(row.code, row.status));
        let rule = rule.unwrap_or_default();
        Description {
            status: rule.status.unwrap_or(row.status),
            code: rule.code.map_or(Cow::Borrowed(self.default_code()), Cow::Owned),
            kind: rule.kind,
            title: row.title,
            detail: self.detail(),
            retry: row.retry,
            retry_after: self.retry_after().map(Duration::from_secs),
            headers: rule.headers,
        }
    }

    /// The code that clients get without a contract.
    pub(super) fn default_code(&self) -> &str {
        if let Self::PluginRefused(refusal) = self { &refusal.code } else { self.code() }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use oncegate_policy::responses::{ROUTE_REFUSALS, UNROUTED_REFUSALS};

    #[test]
    fn a_contract_can_name_every_refusal_and_no_other() {
        let (_, table) = include_str!("table.rs").split_once("table! { self;").expect("the table");
        let rows = table.lines().filter(|line| line.trim_start().starts_with("P::"));
        let codes: BTreeSet<&str> = rows.filter_map(|row| row.split('"').nth(1)).collect();
        let known = ROUTE_REFUSALS.iter().chain(UNROUTED_REFUSALS).copied().collect();
        assert_eq!(codes, known, "update the lists in gateway/policy/src/responses/contract.rs");
    }
}
