//! The first policy of a history, and the edits that an operator makes to it. An edit may give an invalid policy,
//! which the operator then discards.

use oncegate_operations::{
    Credential, Fingerprint, Guard, Issuer, KeySource, Pattern, Route, Rule, Scope, Seconds,
};

use super::policy_file::{FileRoute, PolicyFile};
use super::steps::Random;
use super::world::{DAY, MINUTE};

pub(super) const HOSTS: [&str; 2] = ["shop.example", "partners.example"];
const ORDER: &str = "/orders/{id}";
const PATHS: [&str; 11] = [
    "/pay",
    "/pay",
    "/pay",
    "/refunds",
    "/{resource}",
    "/{*rest}",
    "/{*rest}",
    "/{*rest}",
    "/orders/{*rest}",
    ORDER,
    "/orders/{order}",
];
const METHODS: [&[&str]; 4] = [&[], &["POST"], &["POST"], &["POST", "PUT"]];
const RETENTIONS: [Seconds; 4] = [10 * MINUTE, 10 * MINUTE, DAY, 3 * DAY];
const ROUTES_MAX: usize = 4;

#[derive(Clone, Copy, Debug)]
pub(super) enum Edit {
    Key,
    /// Another plugin at the end of `key`.
    FurtherKey,
    Scope,
    Fallback,
    Tenant,
    /// The plugin for `Idempotency-Key` gets an `optional_scope`, or loses it.
    OptionalScope,
    Operation,
    Fingerprint,
    Retention,
    Path,
    Methods,
    Host,
    Variants,
    AddRoute,
    RemoveRoute,
    /// A route gets a guard, or loses it.
    Guard,
    /// A route enters shadow mode, or leaves it.
    Mode,
    Receipts,
    /// Another key, with `overlap = "none"`.
    KeyWithoutOverlap,
}

/// The usual ones are listed several times.
const EDITS: [Edit; 32] = {
    use Edit::*;
    [
        Key,
        Key,
        Key,
        Key,
        Key,
        FurtherKey,
        Scope,
        Scope,
        Scope,
        Scope,
        Fallback,
        Fallback,
        Tenant,
        Tenant,
        OptionalScope,
        Operation,
        Operation,
        Fingerprint,
        Retention,
        Retention,
        Path,
        Path,
        Methods,
        Host,
        Variants,
        AddRoute,
        AddRoute,
        RemoveRoute,
        Guard,
        Mode,
        Receipts,
        KeyWithoutOverlap,
    ]
};

/// These can make the overlaps of a route grow.
const WIDENING: [Edit; 6] =
    [Edit::Path, Edit::Path, Edit::Methods, Edit::Fallback, Edit::Retention, Edit::Retention];

pub(super) fn first_policy(random: &mut Random) -> PolicyFile {
    let mut file = PolicyFile::default();
    for _ in 0..1 + random.below(3) {
        file.routes.push(new_route(random));
    }
    file
}

/// Edits one route.
pub(super) fn edit(file: &mut PolicyFile, random: &mut Random) -> Edit {
    // The faults of interest need a second change of the same route.
    let prefers_overlaps = random.chance(60);
    let mut candidates: Vec<u64> = file.routes.iter().map(|entry| entry.id).collect();
    if prefers_overlaps && file.routes.iter().any(|entry| !entry.overlaps.is_empty()) {
        let with_overlaps = file.routes.iter().filter(|entry| !entry.overlaps.is_empty());
        candidates = with_overlaps.map(|entry| entry.id).collect();
    }
    let chosen = random.position_among(candidates.iter().copied()).expect("a policy has a route");
    let position =
        file.routes.iter().position(|entry| entry.id == candidates[chosen]).expect("a route");
    let FileRoute { route, overlaps, .. } = &file.routes[position];
    let edit = match random.chance(40) {
        // Shadow mode is for a trial, so it soon ends.
        true if route.guard.as_ref().is_some_and(|guard| guard.is_shadow) => Edit::Mode,
        true if !overlaps.is_empty() => random.one_of(&WIDENING),
        true | false => random.one_of(&EDITS),
    };
    let count = file.routes.len();
    let FileRoute { route, overlaps, .. } = &mut file.routes[position];
    match (edit, &mut route.guard) {
        (Edit::AddRoute, _) if count < ROUTES_MAX => file.routes.push(new_route(random)),
        (Edit::RemoveRoute, _) if count > 1 => drop(file.routes.remove(position)),
        (Edit::Path, _) => route.pattern.path = random.one_of(&PATHS),
        (Edit::Methods, _) => route.pattern.methods = random.one_of(&METHODS),
        (Edit::Host, _) => {
            route.pattern.host = random.one_of(&[None, None, Some(HOSTS[0]), Some(HOSTS[1])])
        }
        (Edit::Variants, _) => route.pattern.has_variants ^= true,
        (Edit::Guard, Some(_)) => {
            route.guard = None;
            overlaps.clear();
        }
        (_, Some(guard)) => edit_guard(guard, edit, random),
        (_, None) => route.guard = Some(new_guard(random)),
    }
    for FileRoute { route, overlaps, .. } in &mut file.routes {
        route.pattern.has_variants &= route.guard.is_some() && !route.pattern.path.contains('{');
        fit_keys_to_path(route, random);
        if route.guard.as_ref().is_some_and(|guard| guard.forgets) {
            overlaps.clear();
        }
    }
    edit
}

/// Only a route with the path parameter `id` can make its key from that.
fn fit_keys_to_path(route: &mut Route, random: &mut Random) {
    let Some(guard) = &mut route.guard else { return };
    if route.pattern.path != ORDER && guard.rule.keys.contains(&KeySource::OrderInPath) {
        guard.rule.keys = keys(random);
    }
}

fn edit_guard(guard: &mut Guard, edit: Edit, random: &mut Random) {
    let rule = &mut guard.rule;
    match edit {
        Edit::Key => rule.keys = keys(random),
        Edit::FurtherKey => rule.keys.push(random.one_of(&[
            KeySource::KeyHeader,
            KeySource::OrderHeader,
            KeySource::Content,
        ])),
        Edit::Scope => {
            rule.scope = scope(random);
            rule.fallback = fallback(rule.scope, random);
        }
        Edit::Fallback => rule.fallback = fallback(rule.scope, random),
        Edit::Tenant => {
            if let Scope::Users { claims, .. } = &mut rule.scope {
                *claims = (*claims + 1 + random.below(2)) % 3;
            }
        }
        Edit::OptionalScope if rule.keys == [KeySource::KeyHeader] => {
            rule.keys = vec![KeySource::KeyHeaderForShop]
        }
        Edit::OptionalScope => rule.keys = vec![KeySource::KeyHeader],
        Edit::Operation => rule.operation = operation(random),
        Edit::Fingerprint => rule.fingerprint = fingerprint(random),
        Edit::Retention => guard.retention = random.one_of(&RETENTIONS),
        Edit::Mode => guard.is_shadow ^= true,
        Edit::Receipts => guard.has_receipts ^= true,
        Edit::KeyWithoutOverlap => {
            rule.keys = keys(random);
            guard.forgets = true;
        }
        Edit::Path
        | Edit::Methods
        | Edit::Host
        | Edit::Variants
        | Edit::AddRoute
        | Edit::RemoveRoute
        | Edit::Guard => {}
    }
}

fn new_route(random: &mut Random) -> FileRoute {
    let mut guard = random.chance(85).then(|| new_guard(random));
    let path = random.one_of(&PATHS);
    if let Some(guard) = guard.as_mut().filter(|_| path == ORDER) {
        guard.rule.keys = vec![KeySource::OrderInPath];
    }
    let pattern = Pattern {
        host: random.chance(15).then(|| random.one_of(&HOSTS)),
        methods: random.one_of(&METHODS),
        path,
        has_variants: random.chance(20) && guard.is_some() && !path.contains('{'),
    };
    FileRoute { id: random.number(), route: Route { pattern, guard }, overlaps: Vec::new() }
}

pub(super) fn guard_in_shadow_mode(random: &mut Random) -> Guard {
    let mut guard = new_guard(random);
    guard.rule.keys = vec![KeySource::KeyHeader];
    // Not every scope can have a fallback.
    guard.rule.fallback.clear();
    Guard { is_shadow: true, has_receipts: false, ..guard }
}

fn new_guard(random: &mut Random) -> Guard {
    let scope = scope(random);
    let rule = Rule {
        operation: operation(random),
        keys: keys(random),
        scope,
        fallback: fallback(scope, random),
        fingerprint: fingerprint(random),
    };
    Guard {
        rule,
        retention: random.one_of(&RETENTIONS),
        is_shadow: random.chance(10),
        has_receipts: random.chance(20),
        forwards: random.chance(60),
        forgets: false,
    }
}

/// There are few names, so that a route sometimes gets that of an earlier one.
fn operation(random: &mut Random) -> String {
    random.one_of(&["pay", "charge", "refund", "order", "write", "book", "buy", "send"]).to_owned()
}

fn keys(random: &mut Random) -> Vec<KeySource> {
    use KeySource::{Content, ContentAndShop, KeyHeader, OrderHeader, OrderId, SignedDelivery};
    let all: [&[KeySource]; 13] = [
        &[KeySource::KeyHeaderForShop],
        &[KeyHeader],
        &[KeyHeader],
        &[KeyHeader],
        &[OrderHeader],
        &[OrderHeader],
        &[OrderHeader, KeyHeader],
        &[KeyHeader, Content],
        &[OrderId],
        &[Content],
        &[Content],
        &[ContentAndShop],
        &[SignedDelivery],
    ];
    random.one_of(&all).to_vec()
}

fn scope(random: &mut Random) -> Scope {
    let claims = random.one_of(&[0, 0, 0, 1, 1, 2]);
    random.one_of(&[
        Scope::Shared,
        Scope::Header(Credential::Account),
        Scope::Header(Credential::Account),
        Scope::Header(Credential::ApiKey),
        Scope::Header(Credential::Authorization),
        Scope::Header(Credential::Cart),
        Scope::Partners,
        Scope::Members,
        Scope::Users { issuer: Issuer::North, claims },
        Scope::Users { issuer: Issuer::North, claims },
        Scope::Users { issuer: Issuer::South, claims },
    ])
}

fn fallback(scope: Scope, random: &mut Random) -> Vec<Credential> {
    use Credential::{Account, ApiKey, Authorization, Cart};
    let all: &[&[Credential]] = match scope {
        Scope::Shared => &[&[]],
        Scope::Header(ApiKey) => &[&[], &[], &[Account]],
        Scope::Header(_) => &[&[], &[], &[ApiKey]],
        Scope::Partners => &[&[], &[ApiKey], &[ApiKey, Cart]],
        Scope::Members => &[&[], &[ApiKey], &[ApiKey], &[ApiKey, Cart]],
        Scope::Users { .. } => &[
            &[],
            &[],
            &[Authorization],
            &[Authorization, Cart],
            &[Authorization, ApiKey],
            &[ApiKey],
        ],
    };
    random.one_of(all).to_vec()
}

fn fingerprint(random: &mut Random) -> Fingerprint {
    random.one_of(&[
        Fingerprint::Raw,
        Fingerprint::Raw,
        Fingerprint::WithoutSentAt,
        Fingerprint::WithShop,
    ])
}
