//! Requests whose caller nobody verifies. They run once, but a retry may get 409 instead of the response. See
//! "Callers who cannot be verified" in `docs/reference/scopes.md`.

use crate::history::{Attempt, History};
use crate::request::{Body, Request, Sent, Token, is_random};
use crate::rule::{Caller, Fingerprint, Identity, Key, Rule};

/// What stays the same between the attempts of such a request.
#[derive(PartialEq, Eq)]
struct Lasting {
    operation: String,
    key: Key,
    /// The credentials. A token is there without its serial.
    credentials: Vec<Sent>,
    content: (Option<&'static str>, &'static str, Option<u32>, Body),
    /// The headers that choose an account, and the host unless the key is random.
    account: [Option<&'static str>; 3],
}

/// `None` if the rule needs no such record for the request.
fn lasting(rule: &Rule, request: &Request) -> Option<Lasting> {
    let key = rule.key(request)?;
    let credentials = match rule.caller(request) {
        None => of_guest(rule, request, key)?,
        Some(Caller::Credentials(sent)) if sent.iter().any(|sent| subject_of(*sent).is_some()) => {
            sent.into_iter().map(|sent| subject_of(sent).unwrap_or(sent)).collect()
        }
        Some(_) => return None,
    };
    // The plugin for webhooks compares only the body.
    let method = (!matches!(key, Key::Delivery { .. })).then_some(request.endpoint.method);
    let content = (method, request.endpoint.path, request.coupon, request.body);
    let has_host = !looks_random(key);
    let account = [request.account, request.shop, has_host.then_some(request.endpoint.host)];
    Some(Lasting { operation: rule.operation.clone(), key, credentials, content, account })
}

fn of_guest(rule: &Rule, request: &Request, key: Key) -> Option<Vec<Sent>> {
    if !matches!(key, Key::Sent(_) | Key::Delivery { .. }) {
        return None;
    }
    // The authenticator refuses that credential.
    if rule.scope.credential().is_some_and(|credential| request.value_of(credential).is_some()) {
        return None;
    }
    let sent = [request.token.map(Sent::Authorization), request.cart.map(Sent::Cart)];
    Some(sent.into_iter().flatten().filter(|_| !looks_random(key)).collect())
}

fn looks_random(key: Key) -> bool {
    matches!(key, Key::Sent(number) if is_random(number))
}

fn subject_of(sent: Sent) -> Option<Sent> {
    let Sent::Authorization(mut token) = sent else { return None };
    match &mut token {
        Token::User { serial, .. } | Token::Machine { has_subject: true, serial, .. } => {
            *serial = 0
        }
        Token::Machine { .. } | Token::Placeholder => return None,
    }
    Some(Sent::Authorization(token))
}

/// Whether `retry` must not run because of such a record of `first`. It is not lost by a change of the fingerprint.
pub(crate) fn is_protected(history: &History, first: &Attempt, retry: &Attempt) -> bool {
    let Some(guard) = history.guard_of(first) else { return false };
    // If an old rule finds a caller, the request has that record instead.
    let is_reserved = guard.rule.protects(&first.request)
        || (guard.forwards && history.lookups(first).is_empty());

    let own = lasting(&guard.rule, &first.request);
    history.keeps_rule_of(first)
        && is_reserved
        && !first.is_declined()
        && retry.at < first.at + guard.retention
        && own.is_some()
        && own == lasting(&guard.rule, &retry.request)
}

/// Whether `attempt` may find such a record of `first`.
pub(crate) fn may_share_record(history: &History, first: &Attempt, attempt: &Attempt) -> bool {
    let theirs = records_of(history, first);
    records_of(history, attempt).iter().any(|own| theirs.contains(own))
}

fn records_of(history: &History, attempt: &Attempt) -> Vec<Lasting> {
    let own = history.guard_of(attempt).map(|guard| &guard.rule);
    let mut records = Vec::new();
    for rule in own.into_iter().chain(attempt.overlaps.iter().map(|old| &old.rule)) {
        let mut request = attempt.request;
        // The simulation's claims for the tenant are none of the usual ones.
        if let Some(Token::User { tenant, .. }) = &mut request.token
            && rule.protects(&attempt.request)
        {
            *tenant = [None; 2];
        }
        records.extend(lasting(rule, &request));
        if rule.fingerprint == Fingerprint::WithoutSentAt {
            request.body.sent_at = u32::MAX;
            records.extend(lasting(rule, &request));
        }
    }
    records
}

/// Whether anybody can reach the record with this identity, so that nobody gets its response.
pub(crate) fn is_closed(identity: &Identity) -> bool {
    identity.caller == Caller::Credentials(vec![Sent::Authorization(Token::Placeholder)])
        && !looks_random(identity.key)
}
