//! Validates `[route.probe]`. A probe is a request that asks the upstream whether an operation with an unknown
//! outcome has run. A false "never happened" runs the operation twice, so settings that could cause one are
//! refused.

use std::time::Duration;

use oncegate_config::error::Place;
use oncegate_config::reader::{At, Field, Named, Report};
use oncegate_config::scalar::OneOrMore;
use oncegate_config::table::Keys;
use oncegate_config::time::format_duration;
use oncegate_config::wording::listed;

use super::references::References;
use crate::document::probe::{ProbeDocument, ProbePath, ProbeRuleDocument, TemplateText};
use crate::responses::settle::StatusPattern;
use crate::routes::guard::Guard;
use crate::routes::key_rule::ScopeSource;
use crate::routes::probe::{
    Probe, ProbeHeader, ProbeResponse, ProbeRule, ProbeRules, ProbeSource, ProbeValue,
    is_probe_failure,
};
use crate::routes::template::{Piece, Template};
use crate::values::headers::Header;

const KEYS_REPLACED_BY_PLUGIN: &[&str] = &["method", "path", "completed", "never_happened"];

/// Returns `None` if the route has no probe, or an invalid one.
pub(super) fn check(
    field: Field<ProbeDocument>,
    guard: &Guard,
    upstream_timeout: Option<Duration>,
    references: &References,
    report: &Report,
) -> Option<Probe> {
    let At { value: document, place } = field.given()?;
    let headers = headers(&document.headers.value, references, report);
    let after = document.after.clone();
    let timeout = document.timeout.value;
    let pause = document.pause.value;
    let response = document.response.value;
    let tries = document.tries.value;
    let asking = match &document.plugin {
        Field::Given(name) => by_plugin(&name.value, &document, &headers, references, report),
        Field::Absent => ProbeSource::Route(rules_of(document, &place, &headers, guard, report)?),
        Field::Broken => return None,
    };
    if guard.forward_as.is_none() {
        report.warn(
            &place,
            "asks about a key that the upstream does not get, because `forward_as` is off",
        );
    }
    let after = self::after(&after, upstream_timeout, report);
    Some(Probe {
        asking,
        headers: headers.into_iter().map(|at| at.value).collect(),
        timeout,
        after,
        response,
        tries: u32::try_from(tries).unwrap_or(u32::MAX),
        pause,
    })
}

/// The plugin builds the request and interprets the response. The route only adds headers, so that
/// the plugin does not see their secrets.
fn by_plugin(
    name: &At<String>,
    document: &ProbeDocument,
    headers: &[At<ProbeHeader>],
    references: &References,
    report: &Report,
) -> ProbeSource {
    let mut written = document.written();
    written.retain(|key| KEYS_REPLACED_BY_PLUGIN.contains(key));
    if !written.is_empty() {
        let rule =
            format!("replaces {}: remove either the plugin or these fields", listed(&written));
        report.problem(&name.place, rule);
    }
    for header in headers.iter().filter(|at| at.value.value.names_scope()) {
        report.problem(&header.place, "must not contain {scope}: the plugin gets the scope itself");
    }
    ProbeSource::Plugin(references.plugin(name.clone(), report))
}

/// Validates a probe without a plugin: its request, and the rules that interpret its response.
fn rules_of(
    document: ProbeDocument,
    place: &Place,
    headers: &[At<ProbeHeader>],
    guard: &Guard,
    report: &Report,
) -> Option<ProbeRules> {
    let method = document.method.value.0.clone();
    if let Some(place) = document.method.place().filter(|_| !matches!(&*method, "GET" | "HEAD")) {
        let rule = format!("must be GET or HEAD, not {method}: a probe must not change anything");
        report.problem(place, rule);
    }
    let path = document.path.required(report, place, "path", "");
    if let Some(path) = &path {
        check_placeholders(place, path, headers, guard, report);
    }
    if document.completed.is_absent() && document.never_happened.is_absent() {
        let rule = "is required, unless there is `never_happened`: without a rule every response \
                    leaves the key unknown";
        report.problem(&place.member("completed", place.origin.clone()), rule);
    }
    let completed = rules(document.completed, &method, report);
    let never_happened = rules(document.never_happened, &method, report);
    check_disjoint(&completed, &never_happened, report);
    if let Some(place) = document.response.place()
        && method == "HEAD"
        && document.response.value == ProbeResponse::Probe
    {
        report.problem(place, "must not be \"probe\" with HEAD: its response has no body");
    }
    Some(ProbeRules {
        method,
        path: path?.value.0,
        completed: completed.into_iter().map(|at| at.value).collect(),
        never_happened: never_happened.into_iter().map(|at| at.value).collect(),
    })
}

fn headers(
    Named(written): &Named<TemplateText>,
    references: &References,
    report: &Report,
) -> Vec<At<ProbeHeader>> {
    let mut headers = Vec::<At<ProbeHeader>>::new();
    for (name, place, value) in written {
        let Some(TemplateText(value)) = value else { continue };
        let name = match Header::parse(name) {
            Ok(Header(name)) => name,
            Err(rule) => {
                report.problem(place, rule);
                continue;
            }
        };
        if headers.iter().any(|other| other.value.name == name) {
            report.problem(place, format!("repeats `{name}`"));
        }
        let visible = |byte: u8| byte == b'\t' || (0x20..=0x7e).contains(&byte);
        for piece in value.pieces() {
            match piece {
                Piece::Text(text) if !text.bytes().all(visible) => {
                    report.problem(place, "must be printable ASCII");
                }
                Piece::Secret(secret) => references.secret(secret, place, report),
                Piece::Text(_)
                | Piece::Key
                | Piece::QuotedKey
                | Piece::Scope
                | Piece::Fence
                | Piece::Operation => {}
            }
        }
        let credential = matches!(name.as_str(), "authorization" | "cookie");
        if credential && value.secrets().next().is_none() {
            report.warn(place, "is a credential in a file; write {secret.NAME} and give the secret in the environment (ONCEGATE_SECRETS__NAME)");
        }
        let header = ProbeHeader { name, value: value.clone() };
        headers.push(At { value: header, place: place.clone() });
    }
    headers
}

/// The request must identify the key, and should identify the caller.
fn check_placeholders(
    place: &Place,
    path: &At<ProbePath>,
    headers: &[At<ProbeHeader>],
    guard: &Guard,
    report: &Report,
) {
    let templates =
        || std::iter::once(&path.value.0).chain(headers.iter().map(|at| &at.value.value));
    if !templates().any(Template::names_key) {
        report.problem(
            &path.place,
            "must contain {key}, unless a header does: the upstream is asked about one key",
        );
    }
    let by_scope = templates().any(Template::names_scope);
    match &guard.scope {
        ScopeSource::Shared if by_scope => {
            report.problem(place, "must not contain {scope}: the route's scope is \"shared\"");
        }
        ScopeSource::Header(name) if by_scope && name == "authorization" => report.problem(
            place,
            "must not contain {scope} where the scope is `authorization`: credentials of callers are not stored",
        ),
        ScopeSource::Cookie { .. } if by_scope => report.problem(
            place,
            "must not contain {scope} where the scope is a cookie: credentials of callers are not stored",
        ),
        ScopeSource::Header(_) | ScopeSource::Cookie { .. } | ScopeSource::Principal { .. } if !by_scope => report.warn(
            place,
            "does not contain {scope}: two callers may use the same key, so the probe completes \
             only keys that look random, such as UUIDs. Other keys that it finds stay unknown",
        ),
        ScopeSource::Header(_) | ScopeSource::Cookie { .. } | ScopeSource::Principal { .. } | ScopeSource::Shared => {}
    }
}

/// The setting `after`: how long an outcome must be unknown before "never happened" is trusted. The default is
/// the upstream's timeout, and a shorter time gets a warning.
fn after(field: &Field<Duration>, upstream_timeout: Option<Duration>, report: &Report) -> Duration {
    let timeout_of_upstream = upstream_timeout.unwrap_or_default();
    let Field::Given(At { value: after, place }) = field else { return timeout_of_upstream };
    if *after < timeout_of_upstream {
        report.warn(
            place,
            format!(
                "is {}, shorter than the upstream's timeout ({}): \"never happened\" may be \
                 reported while the upstream is still working, and a retry then runs the operation \
                 twice",
                format_duration(*after),
                format_duration(timeout_of_upstream)
            ),
        );
    }
    *after
}

fn rules(
    field: Field<OneOrMore<At<ProbeRuleDocument>>>,
    method: &str,
    report: &Report,
) -> Vec<At<ProbeRule>> {
    let Some(At { value: OneOrMore(written), place }) = field.given() else { return Vec::new() };
    if written.is_empty() {
        report.problem(&place, "must have a rule such as { status = [200] }");
    }
    written.into_iter().filter_map(|rule| self::rule(rule, method, report)).collect()
}

fn rule(document: At<ProbeRuleDocument>, method: &str, report: &Report) -> Option<At<ProbeRule>> {
    let At { value: document, place } = document;
    let status = document.status.given();
    let is_only_one_written = document.pointer.is_absent() != document.equals.is_absent();
    let pointer = document.pointer.given();
    let equals = document.equals.given();
    let body = match (pointer, equals) {
        (Some(pointer), Some(equals)) => {
            if method == "HEAD" {
                report
                    .problem(&pointer.place, "is not possible with HEAD: its response has no body");
            }
            Some(ProbeValue { pointer: pointer.value, equals: equals.value.0 })
        }
        (Some(at), None) if is_only_one_written => {
            report.problem(&at.place, "needs `equals`, the value to compare with");
            None
        }
        (None, Some(at)) if is_only_one_written => {
            report.problem(&at.place, "needs `pointer`, the place of the value");
            None
        }
        // Either both are missing, or the reader has reported an error.
        (Some(_), None) | (None, Some(_) | None) => None,
    };
    let status = status?;
    if status.value.is_empty {
        report.problem(&status.place, "must list a status");
    }
    for entry in &status.value.items {
        let mut failed = (400..600).filter(|status| is_probe_failure(*status));
        if let Some(status) = failed.find(|status| entry.value.covers(*status)) {
            report.problem(
                &entry.place,
                format!(
                    "must not include {status}, which means that the probe failed, and says \
                     nothing about the key"
                ),
            );
        }
    }
    let status = status.value.items.into_iter().map(|at| at.value).collect();
    Some(At { value: ProbeRule { status, body }, place })
}

/// No response may mean both "completed" and "never happened".
fn check_disjoint(completed: &[At<ProbeRule>], never: &[At<ProbeRule>], report: &Report) {
    for rule in never {
        let clash = completed.iter().find(|done| {
            done.value.body == rule.value.body && overlap(&done.value.status, &rule.value.status)
        });
        if let Some(done) = clash {
            report.problem(
                &rule.place,
                format!(
                    "matches the same responses as {}: a response can have one meaning only",
                    done.place
                ),
            );
        }
    }
}

fn overlap(one: &[StatusPattern], other: &[StatusPattern]) -> bool {
    (200..600).any(|status| {
        one.iter().any(|pattern| pattern.covers(status))
            && other.iter().any(|pattern| pattern.covers(status))
    })
}
