//! Builds the `contract` of a route from its preset and its own fields, and checks it against the route's other
//! fields. A contract makes the gateway's error responses and headers follow the conventions of an API. A
//! preset is a built-in contract, such as `stripe`.

use std::sync::LazyLock;

use figment::providers::Format;
use figment::value::Value;
use oncegate_config::error::Place;
use oncegate_config::format::Toml;
use oncegate_config::reader::{At, Field, Node, Report};

use super::references::References;
use crate::definitions::authenticator::AuthMethod;
use crate::document::contract::{ContractDocument, ContractField, EchoHeader, HEADERS_MAX, Preset};
use crate::document::route::{RouteDocument, ScopeField};
use crate::responses::contract::{Contract, PRESETS};
use crate::responses::problem_form::ProblemForm;

/// A contract, with the form of refusals that its preset brings.
#[derive(Clone, Default)]
pub(super) struct CheckedContract {
    pub(super) contract: Contract,
    pub(super) form: Option<ProblemForm>,
}

/// [`PRESETS`], read once, by the readers of a policy file.
static PARSED: LazyLock<[CheckedContract; PRESETS.len()]> =
    LazyLock::new(|| PRESETS.map(|(_, text)| parse(text).expect("a preset is valid")));

/// `None` if the route has no contract, or an invalid one.
pub(super) fn check(
    route: &RouteDocument,
    references: &References,
    report: &Report,
) -> Option<CheckedContract> {
    let Field::Given(field) = &route.contract else { return None };
    let preset = |Preset(index)| PARSED[index].clone();
    let checked = match &field.value {
        ContractField::Preset(name) => preset(*name),
        ContractField::Table(document) => {
            let mut checked = document.preset.clone().value().map(preset).unwrap_or_default();
            overlay(&mut checked.contract, (**document).clone(), report);
            checked
        }
    };
    check_statuses(&checked.contract, route, report);
    if let Some(caller) = caller_header(route, references)
        && checked.contract.echo.iter().any(|name| name.as_str() == caller)
    {
        let rule = format!("must not echo `{caller}`: the header of `scope` may hold a credential");
        report.problem(&field.place, rule);
    }
    Some(checked)
}

/// The header by which the route's scope identifies callers, if the policy names one.
fn caller_header<'a>(route: &'a RouteDocument, references: &'a References) -> Option<&'a str> {
    let Field::Given(scope) = &route.scope else { return None };
    match &scope.value {
        ScopeField::Header(name) => Some(name),
        ScopeField::Cookie { header, .. } => header.as_deref(),
        ScopeField::Auth(name) => match &references.auths.get(name)?.1.as_ref()?.proof {
            AuthMethod::ApiKey(keys) => Some(&keys.header),
            AuthMethod::Jwt(_) | AuthMethod::ClientCertificate(_) | AuthMethod::Forward(_) => None,
        },
        ScopeField::Shared => None,
    }
}

/// Parses the TOML of a preset. `None` if it is invalid.
fn parse(text: &str) -> Option<CheckedContract> {
    let value = Toml::from_str::<Value>(text).ok()?;
    let report = Report::default();
    let node = Node::new(&value, Place::program(""), &report);
    let table = node.table(&["problem_form", "contract"])?;
    let mut contract = Contract::default();
    overlay(&mut contract, table.field("contract").value()?, &report);
    let form = table.field("problem_form").value();
    report.is_valid().then_some(CheckedContract { contract, form })
}

/// Adds the document's lists to the contract, and replaces the values that it sets.
fn overlay(contract: &mut Contract, document: ContractDocument, report: &Report) {
    let ContractDocument { preset: _, refusals, echo, should_retry, repeatability } = document;
    for (selector, rule) in refusals.value().into_iter().flat_map(|refusals| refusals.0) {
        contract.refusals.entry(selector).or_default().overlay(rule);
    }
    for At { value: EchoHeader(name), place } in echo.items() {
        if contract.echo.contains(&name) {
            continue;
        }
        if contract.echo.len() == HEADERS_MAX {
            report
                .problem(&place, format!("is too many: at most {HEADERS_MAX} headers are echoed"));
            break;
        }
        contract.echo.push(name);
    }
    if let Some(name) = should_retry.value() {
        contract.should_retry = Some(name.0);
    }
    contract.repeatability = repeatability.value().unwrap_or(contract.repeatability);
}

/// Two fields of a route also set the status of a refusal. They must not contradict the contract.
fn check_statuses(contract: &Contract, route: &RouteDocument, report: &Report) {
    let expired = match &route.after_retention {
        Field::Given(after) => Some(("key-expired", &after.value.status)),
        Field::Absent | Field::Broken => None,
    };
    for (code, field) in [("in-progress", &route.in_flight_status)].into_iter().chain(expired) {
        if let (Some(place), Some(status)) = (field.place(), contract.status(code))
            && status != field.value
        {
            let rule = format!(
                "contradicts the contract, which returns {status} for `{code}`: leave it out, or \
                 set `contract.refusals.{code}.status`"
            );
            report.problem(place, rule);
        }
    }
}
