//! Histories that have shown a fault of the gateway, reduced to their essential steps. Unlike a seed, they keep their
//! meaning when the generator changes.

use std::sync::LazyLock;

use oncegate_operations::{
    ApiKey, Body, Credential, Endpoint, Fingerprint, Guard, Issuer, KeySource, Outcome, Pattern,
    Request, Route, Rule, Scope, Seconds, Signature, Token,
};
use parking_lot::Mutex;

use super::api::Visit;
use super::fixture::Fixture;
use super::overlaps::end_of;
use super::policy_file::FileRoute;
use super::steps::Random;
use super::world::{DAY, End, MINUTE, World, with_world};
use crate::base::clock;

/// It has a key and a caller under every rule.
const REQUEST: Request = Request {
    endpoint: Endpoint { host: "shop.example", method: "POST", path: "/pay" },
    coupon: None,
    key: Some(4),
    order_key: Some(5),
    delivery: None,
    signature: Signature::Missing,
    account: Some("ana"),
    api_key: Some(ApiKey { owner: "acme", serial: 0 }),
    is_revoked: false,
    token: Some(Token::User { issuer: Issuer::North, name: "ana", tenant: [None; 2], serial: 0 }),
    cart: Some("ana"),
    shop: Some("east"),
    body: Body { id: 4, amount: 5, sent_at: 0 },
};
const REVOKED: Request = Request { is_revoked: true, ..REQUEST };
const REFRESHED: Request = Request {
    token: Some(Token::User { issuer: Issuer::North, name: "ana", tenant: [None; 2], serial: 1 }),
    ..REQUEST
};
/// A machine sends it for a guest.
const GUEST: Request = Request {
    token: Some(Token::Machine { issuer: Issuer::North, has_subject: false, serial: 0 }),
    ..REQUEST
};
const ACCOUNT: Scope = Scope::Header(Credential::Account);

fn users(claims: usize) -> Scope {
    Scope::Users { issuer: Issuer::North, claims }
}

fn guard(keys: &[KeySource], scope: Scope, fallback: &[Credential]) -> Guard {
    let rule = Rule {
        operation: "pay".to_owned(),
        keys: keys.to_vec(),
        scope,
        fallback: fallback.to_vec(),
        fingerprint: Fingerprint::Raw,
    };
    Guard {
        rule,
        retention: DAY,
        is_shadow: false,
        has_receipts: false,
        forwards: true,
        forgets: false,
    }
}

fn route(path: &'static str, guard: Option<Guard>) -> Route {
    Route { pattern: Pattern { host: None, methods: &["POST"], path, has_variants: false }, guard }
}

fn case(script: impl AsyncFnOnce(&mut World<'_>)) {
    static FIXTURE: LazyLock<Mutex<Fixture>> = LazyLock::new(|| Mutex::new(Fixture::new()));
    with_world(&FIXTURE.lock(), async |mut world| script(&mut world).await);
}

impl World<'_> {
    /// Gives both gateways these routes, with the overlaps that the gateway asks for.
    async fn serve_routes(&mut self, routes: Vec<Route>) {
        let mut file = self.file.clone();
        file.routes.clear();
        for (position, route) in routes.into_iter().enumerate() {
            let earlier = self.file.routes.get(position).filter(|_| route.guard.is_some());
            let overlaps = earlier.map(|earlier| earlier.overlaps.clone()).unwrap_or_default();
            file.routes.push(FileRoute { id: position as u64, route, overlaps });
        }

        if self.members.is_empty() {
            return self.begin_with(file).await;
        }
        self.save(file, "the operator edits the policy");
        let result = self.finish_roll_out(&mut Random::new(0)).await;
        self.expect_no_fault(result);
    }

    /// The same with one route, for `/pay`.
    async fn serve(&mut self, guard: Guard) {
        self.serve_routes(vec![route("/pay", Some(guard))]).await;
    }

    /// Sends an attempt of the operation that the case is about.
    async fn attempt(&mut self, request: Request) -> Outcome {
        self.pass(1).await;
        let result = self.send_to(0, 0, request, "attempt".to_owned(), Visit::default()).await;
        self.expect_no_fault(result);
        self.history.attempts.last().expect("an attempt").outcome
    }

    /// Sends another operation, which must run.
    async fn expect_other_execution(&mut self, request: Request) {
        let operation = self.history.attempts.len() as u32 + 1;
        let result =
            self.send_to(0, operation, request, "other".to_owned(), Visit::default()).await;
        self.expect_no_fault(result);
        let outcome = self.history.attempts.last().expect("an attempt").outcome;
        assert!(matches!(outcome, Outcome::Ran { is_protected: true, .. }), "{}", self.log);
    }

    async fn expect_execution(&mut self, request: Request) {
        let outcome = self.attempt(request).await;
        assert!(matches!(outcome, Outcome::Ran { is_protected: true, .. }), "{}", self.log);
    }

    async fn expect_replay(&mut self, request: Request) {
        let outcome = self.attempt(request).await;
        assert!(matches!(outcome, Outcome::Replayed { by_receipt: false, .. }), "{}", self.log);
    }

    async fn expect_response_from_receipt(&mut self, request: Request) {
        let outcome = self.attempt(request).await;
        assert!(matches!(outcome, Outcome::Replayed { by_receipt: true, .. }), "{}", self.log);
    }

    /// The request runs, and its outcome stays unknown.
    async fn lose_responses_to(&mut self, request: Request) {
        let lost = Visit { losses: usize::MAX, ..Visit::default() };
        let result = self.send_to(0, 0, request, "attempt".to_owned(), lost).await;
        self.expect_no_fault(result);
    }

    /// A gateway starts with any policy if its store is empty.
    async fn store_other_request(&mut self) {
        let body = Body { id: 8, ..REQUEST.body };
        let other = Request { key: Some(8), order_key: Some(9), body, ..REQUEST };
        self.expect_other_execution(other).await;
    }

    fn expect_no_fault(&self, result: Result<(), End>) {
        assert!(result.is_ok(), "{}", self.log);
    }

    /// The time until the last overlap of the first route ends.
    fn rest_of_overlaps(&self) -> Seconds {
        let ends = self.file.routes[0].overlaps.iter().map(end_of);
        ends.max().expect("an overlap") - clock::seconds()
    }
}

#[test]
fn every_spelling_of_a_path_keeps_its_records_when_it_returns_to_its_first_route() {
    case(async |world| {
        let first = route("/pay", Some(guard(&[KeySource::OrderId], ACCOUNT, &[])));
        let mut second = guard(&[KeySource::KeyHeader], ACCOUNT, &[]);
        second.rule.operation = "other".to_owned();
        let open = vec![first.clone(), route("/{resource}", None)];
        let guarded = vec![first, route("/{resource}", Some(second))];
        let request =
            Request { endpoint: Endpoint { path: "/Pay", ..REQUEST.endpoint }, ..REQUEST };

        world.serve_routes(open.clone()).await;
        world.store_other_request().await;
        world.serve_routes(guarded).await;
        world.pass(30 * DAY).await;

        world.expect_execution(request).await;
        world.serve_routes(open).await;
        world.expect_replay(request).await;
    });
}

#[test]
fn every_spelling_of_a_path_keeps_the_fingerprint_that_an_overlap_has_given_it() {
    case(async |world| {
        let mut guard = guard(&[KeySource::KeyHeader], ACCOUNT, &[]);
        world.serve(guard.clone()).await;
        world.store_other_request().await;
        guard.rule.fingerprint = Fingerprint::WithShop;
        world.serve(guard.clone()).await;
        world.file.routes[0].overlaps[0]["path"] = "/pay".into();
        world.serve_routes(vec![route("/{*rest}", Some(guard.clone()))]).await;

        let request =
            Request { endpoint: Endpoint { path: "/Pay", ..REQUEST.endpoint }, ..REQUEST };
        world.expect_execution(request).await;
        guard.rule.operation = "other".to_owned();
        world.serve_routes(vec![route("/{*rest}", Some(guard))]).await;
        world.expect_replay(request).await;
    });
}

#[test]
fn a_record_of_two_old_rules_has_the_longer_retention() {
    case(async |world| {
        let short = |keys, scope| Guard { retention: 10 * MINUTE, ..guard(keys, scope, &[]) };
        let cart = Scope::Header(Credential::Cart);
        world.serve(guard(&[KeySource::OrderHeader], cart, &[])).await;
        world.store_other_request().await;
        world.serve(short(&[KeySource::OrderHeader, KeySource::Content], cart)).await;
        world.serve(guard(&[KeySource::KeyHeader], ACCOUNT, &[])).await;
        assert_eq!(world.file.routes[0].overlaps.len(), 2, "{}", world.log);

        let of_old_client = Request { key: None, ..REQUEST };
        world.expect_execution(of_old_client).await;
        world.pass(15 * MINUTE).await;
        world.expect_replay(of_old_client).await;
    });
}

#[test]
fn the_record_of_a_credential_is_not_mistaken_for_that_of_another_account() {
    for shop in [Some("east"), None] {
        case(async |world| {
            let keys = &[KeySource::KeyHeaderForShop];
            let request = Request { shop, ..REQUEST };
            world.serve(guard(keys, Scope::Header(Credential::Cart), &[])).await;
            world.store_other_request().await;
            world.serve(guard(keys, Scope::Members, &[Credential::ApiKey, Credential::Cart])).await;

            world.expect_execution(request).await;
            world.serve(guard(keys, users(0), &[])).await;
            world.expect_replay(request).await;
        });
    }
}

#[test]
fn the_record_of_a_credential_is_not_mistaken_for_that_of_another_tenant() {
    case(async |world| {
        let mut of_users = guard(&[KeySource::OrderHeader], users(0), &[]);
        of_users.rule.operation = "other".to_owned();
        let of_members = guard(&[KeySource::KeyHeader], Scope::Members, &[Credential::ApiKey]);
        let of_members = route("/pay", Some(of_members));
        world
            .serve_routes(vec![route("/{*rest}", Some(of_users.clone())), of_members.clone()])
            .await;
        world.expect_execution(REQUEST).await;

        of_users.rule.scope = users(1);
        world.serve_routes(vec![route("/{*rest}", Some(of_users.clone())), of_members]).await;
        world.serve_routes(vec![route("/{*rest}", Some(of_users))]).await;
        world.expect_replay(REVOKED).await;
    });
}

#[test]
fn a_credential_that_becomes_a_users_finds_its_record_after_two_changes_of_the_key() {
    case(async |world| {
        let with_key = |key| guard(&[key], Scope::Members, &[Credential::ApiKey]);
        world.serve(with_key(KeySource::KeyHeader)).await;
        world.store_other_request().await;
        world.serve(with_key(KeySource::OrderHeader)).await;

        world.expect_execution(REVOKED).await;
        world.serve(with_key(KeySource::OrderId)).await;
        world.expect_replay(REQUEST).await;
    });
}

#[test]
fn an_ended_overlap_keeps_its_fingerprint_if_its_authenticator_has_another_name() {
    case(async |world| {
        let mut first = guard(&[KeySource::KeyHeader], users(1), &[]);
        first.rule.fingerprint = Fingerprint::WithShop;
        world.serve(first).await;
        world.store_other_request().await;
        world.serve(guard(&[KeySource::KeyHeader], users(0), &[])).await;

        world.pass(world.rest_of_overlaps() - MINUTE).await;
        world.expect_execution(REQUEST).await;
        world.pass(2 * MINUTE).await;
        world.expect_replay(REQUEST).await;
    });
}

#[test]
fn callers_of_the_fallback_stay_apart_although_an_old_rule_verifies_them_as_one() {
    for has_receipts in [false, true] {
        case(async |world| {
            let keys = &[KeySource::KeyHeader];
            world.serve(Guard { has_receipts, ..guard(keys, Scope::Partners, &[]) }).await;
            world.store_other_request().await;
            world.serve(Guard { has_receipts, ..guard(keys, users(0), &[Credential::Cart]) }).await;

            let guest = Request { token: None, ..REQUEST };
            world.expect_other_execution(Request { cart: Some("ben"), ..guest }).await;
            world.expect_execution(guest).await;
            world.expect_replay(guest).await;

            // Two verified callers stay apart too.
            let api_key = Some(ApiKey { owner: "zenith", serial: 0 });
            world.expect_other_execution(Request { api_key, cart: Some("ben"), ..guest }).await;
        });
    }
}

#[test]
fn a_guest_passes_the_common_record_of_an_old_rule_by_on_a_route_with_receipts() {
    for old_key in [KeySource::Content, KeySource::OrderId] {
        case(async |world| {
            let fallback = &[Credential::Authorization, Credential::Cart];
            let with_key = |key| Guard { has_receipts: true, ..guard(&[key], users(0), fallback) };
            world.serve(with_key(old_key)).await;
            world.store_other_request().await;
            world.serve(with_key(KeySource::KeyHeader)).await;

            world.expect_other_execution(Request { key: Some(12), ..GUEST }).await;
            world.expect_execution(GUEST).await;
            world.expect_replay(GUEST).await;
        });
    }
}

#[test]
fn a_record_that_is_taken_over_keeps_the_retention_of_its_first_attempt() {
    case(async |world| {
        let first = Guard { has_receipts: true, ..guard(&[KeySource::Content], ACCOUNT, &[]) };
        world.serve(first.clone()).await;
        world.store_other_request().await;
        world.lose_responses_to(REQUEST).await;

        world.serve(Guard { retention: 10 * MINUTE, ..first }).await;
        world.expect_response_from_receipt(REQUEST).await;
        world.pass(15 * MINUTE).await;
        world.expect_replay(REQUEST).await;
    });
}

#[test]
fn a_retry_takes_over_the_record_of_an_old_rule_whose_scope_is_its_credential() {
    case(async |world| {
        let with_receipts = |guard| Guard { has_receipts: true, ..guard };
        let by_api_key = Scope::Header(Credential::ApiKey);
        world.serve(with_receipts(guard(&[KeySource::OrderId], by_api_key, &[]))).await;
        world.store_other_request().await;
        let of_members = guard(&[KeySource::KeyHeader], Scope::Members, &[Credential::ApiKey]);
        world.serve(with_receipts(of_members)).await;
        // The handler must have confirmed a receipt under the new rule.
        let body = Body { id: 12, ..REQUEST.body };
        world.expect_other_execution(Request { key: Some(12), body, ..REQUEST }).await;

        world.lose_responses_to(REQUEST).await;
        world.expect_response_from_receipt(REQUEST).await;
    });
}

#[test]
fn the_platforms_record_under_an_old_rule_does_not_count_for_its_accounts() {
    case(async |world| {
        world.serve(guard(&[KeySource::KeyHeaderForShop], ACCOUNT, &[])).await;
        world.store_other_request().await;
        world.serve(guard(&[KeySource::OrderHeader], ACCOUNT, &[])).await;

        let of_old_client = Request { order_key: None, ..REQUEST };
        world.expect_other_execution(Request { shop: None, ..REQUEST }).await;
        world.expect_execution(of_old_client).await;
        world.expect_replay(of_old_client).await;
    });
}

#[test]
fn a_guest_is_sent_again_with_its_receipt_if_only_an_old_rule_finds_its_key() {
    case(async |world| {
        let with_key =
            |key| Guard { has_receipts: true, ..guard(&[key], users(0), &[Credential::Cart]) };
        world.serve(with_key(KeySource::Content)).await;
        world.store_other_request().await;
        world.serve(with_key(KeySource::KeyHeader)).await;
        // The handler must have confirmed a receipt under the new rule.
        let body = Body { id: 12, ..REQUEST.body };
        world.expect_other_execution(Request { key: Some(12), body, ..REQUEST }).await;

        let of_old_client = Request { key: None, ..GUEST };
        world.lose_responses_to(of_old_client).await;
        world.expect_response_from_receipt(of_old_client).await;
    });
}

#[test]
fn a_record_that_is_taken_over_still_counts_for_every_retry_of_its_first_attempt() {
    case(async |world| {
        let with_scope = |scope, fallback| Guard {
            has_receipts: true,
            ..guard(&[KeySource::KeyHeader], scope, fallback)
        };
        world.serve(with_scope(users(0), &[])).await;
        world.store_other_request().await;
        world.lose_responses_to(REQUEST).await;

        world.serve(with_scope(Scope::Header(Credential::ApiKey), &[])).await;
        world.expect_response_from_receipt(REQUEST).await;
        let rotated = Some(ApiKey { owner: "acme", serial: 1 });
        world.expect_replay(Request { api_key: rotated, ..REQUEST }).await;
    });
}

#[test]
fn guests_are_apart_as_soon_as_the_fallback_lists_their_cookie() {
    case(async |world| {
        let with_fallback = |fallback| guard(&[KeySource::KeyHeader], users(0), fallback);
        world.serve(with_fallback(&[Credential::Authorization])).await;
        world.store_other_request().await;
        world.serve(with_fallback(&[Credential::Authorization, Credential::Cart])).await;

        world.expect_other_execution(Request { cart: Some("ben"), ..GUEST }).await;
        world.expect_execution(GUEST).await;
        world.expect_replay(GUEST).await;
    });
}

#[test]
fn the_record_of_a_tenant_is_not_mistaken_for_that_of_an_account_after_a_rollback() {
    case(async |world| {
        let with_claims = |claims| guard(&[KeySource::KeyHeaderForShop], users(claims), &[]);
        world.serve(with_claims(0)).await;
        world.store_other_request().await;
        world.serve(with_claims(1)).await;

        let tenant = [Some("acme"), None];
        let token = Token::User { issuer: Issuer::North, name: "ana", tenant, serial: 0 };
        let request = Request { token: Some(token), shop: None, ..REQUEST };
        world.expect_execution(request).await;
        world.serve(with_claims(0)).await;
        assert!(world.file.routes[0].overlaps.is_empty(), "{}", world.log);
        world.expect_replay(request).await;
    });
}

#[test]
fn a_key_without_a_caller_stays_protected_when_the_overlap_that_has_found_one_ends() {
    case(async |world| {
        let with_scope = |scope| guard(&[KeySource::KeyHeader], scope, &[]);
        world.serve(with_scope(Scope::Partners)).await;
        world.store_other_request().await;
        world.serve(with_scope(ACCOUNT)).await;
        world.pass(world.rest_of_overlaps() - MINUTE).await;

        let of_old_client = Request { account: None, ..REQUEST };
        let api_key = Some(ApiKey { owner: "zenith", serial: 0 });
        world.expect_execution(of_old_client).await;
        world.expect_other_execution(Request { api_key, ..of_old_client }).await;
        world.expect_replay(of_old_client).await;

        world.pass(2 * MINUTE).await;
        assert_eq!(world.attempt(of_old_client).await, Outcome::Withheld);
    });
}

#[test]
fn a_credential_that_an_old_authenticator_learns_later_finds_its_record() {
    case(async |world| {
        world.serve(guard(&[KeySource::KeyHeader], Scope::Members, &[Credential::ApiKey])).await;
        world.expect_execution(REVOKED).await;

        world.serve(guard(&[KeySource::KeyHeader], ACCOUNT, &[])).await;
        world.expect_replay(REQUEST).await;
    });
}

#[test]
fn a_route_that_returns_after_its_path_was_gone_finds_the_records_of_its_last_rule() {
    case(async |world| {
        let first = guard(&[KeySource::KeyHeader], ACCOUNT, &[]);
        let second = Guard { forgets: true, ..guard(&[KeySource::OrderHeader], ACCOUNT, &[]) };
        world.serve(first.clone()).await;
        world.serve(second).await;
        world.expect_execution(REQUEST).await;
        world.serve_routes(vec![route("/refunds", Some(first.clone()))]).await;
        world.pass(2 * MINUTE).await;

        world.serve(first).await;
        world.expect_replay(REQUEST).await;
    });
}

#[test]
fn a_retry_without_a_caller_is_not_refused_as_a_revoked_user_after_two_changes() {
    case(async |world| {
        let with_scope = |scope, fallback| guard(&[KeySource::KeyHeader], scope, fallback);
        let request = Request { api_key: None, token: Some(Token::Placeholder), ..REQUEST };
        world.serve(with_scope(Scope::Header(Credential::Authorization), &[])).await;
        world.store_other_request().await;
        world.serve(with_scope(Scope::Partners, &[Credential::ApiKey])).await;
        world.expect_execution(request).await;

        world.serve(with_scope(users(0), &[Credential::Authorization])).await;
        world.expect_replay(request).await;
    });
}

#[test]
fn a_return_to_a_derived_key_keeps_the_longer_retention_that_the_route_has_got() {
    case(async |world| {
        let derived = guard(&[KeySource::Content], ACCOUNT, &[]);
        world.serve(Guard { retention: 10 * MINUTE, ..derived.clone() }).await;
        world.store_other_request().await;
        world.serve(guard(&[KeySource::KeyHeader], ACCOUNT, &[])).await;
        world.expect_execution(REQUEST).await;
        world.pass(15 * MINUTE).await;

        world.serve(derived).await;
        world.expect_replay(REQUEST).await;
    });
}

#[test]
fn a_machine_keeps_its_record_after_a_return_to_a_policy_that_refuses_its_token() {
    case(async |world| {
        let first = guard(&[KeySource::KeyHeader], users(0), &[]);
        world.serve(first.clone()).await;
        world.store_other_request().await;
        world.serve(guard(&[KeySource::KeyHeader], Scope::Partners, &[])).await;
        world.expect_execution(GUEST).await;

        // The first policy no longer counts as serving.
        world.pass(2 * MINUTE).await;
        world.serve(first).await;
        world.expect_replay(GUEST).await;
    });
}

#[test]
fn an_old_rule_that_has_refused_a_machine_does_not_join_its_guests() {
    case(async |world| {
        let with_cart = [Credential::Authorization, Credential::Cart];
        world.serve(guard(&[KeySource::KeyHeader], users(0), &[])).await;
        world.store_other_request().await;
        world.serve(guard(&[KeySource::OrderHeader], users(0), &with_cart)).await;

        // Only the old rule would find a key in these requests.
        let guest = Request { order_key: None, ..GUEST };
        for (operation, cart) in [(10, "ana"), (11, "ben")] {
            let request = Request { cart: Some(cart), ..guest };
            let result =
                world.send_to(0, operation, request, cart.to_owned(), Visit::default()).await;
            world.expect_no_fault(result);
            let outcome = world.history.attempts.last().expect("an attempt").outcome;
            assert!(matches!(outcome, Outcome::Ran { .. }), "{}", world.log);
        }
    });
}

#[test]
fn a_route_with_variants_takes_over_some_spellings_from_a_route_for_one_host() {
    case(async |world| {
        let with_variants = |scope| {
            let mut route = route("/pay", Some(guard(&[KeySource::OrderId], scope, &[])));
            route.pattern = Pattern { methods: &[], has_variants: true, ..route.pattern };
            route
        };
        let mut other = guard(&[KeySource::KeyHeader], ACCOUNT, &[]);
        other.rule.operation = "other".to_owned();
        let mut for_host = route("/{resource}", Some(other));
        for_host.pattern.host = Some(REQUEST.endpoint.host);
        let request =
            Request { endpoint: Endpoint { path: "/pay/", ..REQUEST.endpoint }, ..REQUEST };

        world.serve_routes(vec![with_variants(ACCOUNT), for_host]).await;
        world.expect_execution(request).await;
        world.serve_routes(vec![with_variants(Scope::Partners)]).await;
        world.expect_replay(request).await;
    });
}

#[test]
fn a_revoked_credential_does_not_run_again_as_the_user_of_an_old_rule() {
    case(async |world| {
        let with_scope = |scope| guard(&[KeySource::KeyHeader], scope, &[Credential::ApiKey]);
        world.serve(with_scope(Scope::Members)).await;
        world.expect_execution(REQUEST).await;
        world.serve(with_scope(users(0))).await;
        world.expect_other_execution(Request { key: Some(8), api_key: None, ..REQUEST }).await;

        world.serve(with_scope(Scope::Members)).await;
        assert_eq!(world.attempt(REVOKED).await, Outcome::Refused);
    });
}

#[test]
fn a_revoked_credential_does_not_run_again_after_its_route_got_an_optional_scope() {
    case(async |world| {
        let with_key = |source| guard(&[source], Scope::Members, &[Credential::ApiKey]);
        let shop = Some("east");
        world.serve(with_key(KeySource::KeyHeader)).await;
        world.expect_execution(Request { shop, ..REQUEST }).await;

        world.serve(with_key(KeySource::KeyHeaderForShop)).await;
        assert_eq!(world.attempt(Request { shop, ..REVOKED }).await, Outcome::Refused);
    });
}

#[test]
fn a_retry_that_takes_over_leaves_no_record_of_its_execution_unknown() {
    let of_guests = [Credential::Authorization, Credential::Cart];
    let with_second_record = [
        (guard(&[KeySource::Content], users(0), &of_guests), GUEST),
        (guard(&[KeySource::KeyHeader], Scope::Members, &[Credential::ApiKey]), REQUEST),
    ];
    for (guard, request) in with_second_record {
        case(async |world| {
            world.serve(Guard { has_receipts: true, ..guard }).await;
            world.store_other_request().await;
            world.lose_responses_to(request).await;

            world.expect_response_from_receipt(request).await;
            assert_eq!(world.members[0].node.resolve_unknown().await, 0, "{}", world.log);
        });
    }
}

#[test]
fn a_takeover_keeps_the_retention_of_the_record_that_refuses_a_refreshed_token() {
    case(async |world| {
        let by_token = Scope::Header(Credential::Authorization);
        let first = Guard { has_receipts: true, ..guard(&[KeySource::KeyHeader], by_token, &[]) };
        world.serve(first.clone()).await;
        world.store_other_request().await;
        world.lose_responses_to(REQUEST).await;
        world.serve(Guard { retention: 10 * MINUTE, ..first }).await;
        world.expect_response_from_receipt(REQUEST).await;

        world.pass(15 * MINUTE).await;
        assert_eq!(world.attempt(REFRESHED).await, Outcome::Withheld);
    });
}

#[test]
fn a_request_that_passes_a_record_by_leaves_that_of_its_subject_alone() {
    case(async |world| {
        let with = |key| guard(&[key], Scope::Header(Credential::Authorization), &[]);
        world.serve(with(KeySource::OrderId)).await;
        world.store_other_request().await;
        world.serve(with(KeySource::OrderHeader)).await;
        world.expect_execution(REQUEST).await;
        world.expect_other_execution(Request { order_key: Some(7), ..REQUEST }).await;

        world.serve(with(KeySource::KeyHeader)).await;
        assert_eq!(world.attempt(Request { key: None, ..REFRESHED }).await, Outcome::Withheld);
    });
}

#[test]
fn a_throttled_request_frees_records_that_its_retry_could_not_take_over() {
    case(async |world| {
        let by_token = Scope::Header(Credential::Authorization);
        world.serve(guard(&[KeySource::KeyHeader], by_token, &[])).await;
        world.store_other_request().await;
        world
            .serve(Guard { has_receipts: true, ..guard(&[KeySource::Content], ACCOUNT, &[]) })
            .await;
        let body = Body { id: 12, ..REQUEST.body };
        world.expect_other_execution(Request { key: Some(12), body, ..REQUEST }).await;

        let of_visitor = Request { key: Some(6), token: Some(Token::Placeholder), ..REQUEST };
        world.send_throttled(0, &of_visitor).await;
        world.expect_execution(of_visitor).await;
    });
}

#[test]
fn a_record_that_a_team_holds_under_an_old_rule_is_not_that_of_its_organization() {
    case(async |world| {
        let of = |tenant| {
            let token = Token::User { issuer: Issuer::North, name: "ana", tenant, serial: 0 };
            Request { key: None, token: Some(token), ..REQUEST }
        };
        world.serve(guard(&[KeySource::Content], users(2), &[])).await;
        world.store_other_request().await;
        world.serve(guard(&[KeySource::KeyHeader], users(1), &[])).await;

        world.expect_other_execution(of([Some("acme"), Some("sales")])).await;
        assert_eq!(world.attempt(of([Some("acme"), None])).await, Outcome::Mismatch);
    });
}

#[test]
fn a_revoked_credential_does_not_take_over_the_record_that_its_user_has_held() {
    case(async |world| {
        let with = |scope, fallback| Guard {
            has_receipts: true,
            ..guard(&[KeySource::KeyHeader], scope, fallback)
        };
        world.serve(with(Scope::Members, &[Credential::ApiKey])).await;
        world.store_other_request().await;
        world.lose_responses_to(REQUEST).await;
        world.serve(with(Scope::Partners, &[])).await;

        assert_eq!(world.attempt(REVOKED).await, Outcome::Held);
    });
}

#[test]
fn a_resolved_outcome_blocks_equal_content_only_for_the_retention_of_its_rule() {
    case(async |world| {
        let with = |key, retention| Guard { retention, ..guard(&[key], ACCOUNT, &[]) };
        world.serve(with(KeySource::Content, 10 * MINUTE)).await;
        world.store_other_request().await;
        world.serve(with(KeySource::KeyHeader, DAY)).await;
        world.lose_responses_to(REQUEST).await;
        assert_eq!(world.members[0].node.resolve_unknown().await, 2);

        world.pass(60 * MINUTE).await;
        world.expect_other_execution(Request { key: None, ..REQUEST }).await;
    });
}

#[test]
fn a_resolved_outcome_has_the_retention_of_each_old_rule_that_protects_it() {
    case(async |world| {
        let with = |key, retention| Guard { retention, ..guard(&[key], ACCOUNT, &[]) };
        world.serve(with(KeySource::Content, 3 * DAY)).await;
        world.store_other_request().await;
        world.serve(with(KeySource::OrderId, 10 * MINUTE)).await;
        world.serve(with(KeySource::KeyHeader, 3 * DAY)).await;

        let of_old_client = Request { key: None, ..REQUEST };
        world.lose_responses_to(of_old_client).await;
        assert_eq!(world.members[0].node.resolve_unknown().await, 2);
        world.pass(DAY).await;
        assert_eq!(world.attempt(of_old_client).await, Outcome::Held);
    });
}

#[test]
fn an_old_rule_that_had_only_a_variant_gets_no_other_path() {
    case(async |world| {
        let mut orders = route("/orders/{*rest}", Some(guard(&[KeySource::Content], ACCOUNT, &[])));
        orders.pattern.methods = &[];
        let mut rest = route("/{*rest}", Some(guard(&[KeySource::KeyHeader], ACCOUNT, &[])));
        rest.pattern.methods = &["POST", "PUT"];
        rest.guard.as_mut().expect("a guard").rule.operation = "other".to_owned();
        let open = route("/{resource}", None);
        let mut wider = open.clone();
        wider.pattern.methods = &["POST", "PUT"];
        let to = |method, path| Endpoint { method, path, ..REQUEST.endpoint };

        world.serve_routes(vec![orders.clone(), wider, rest.clone()]).await;
        world.expect_execution(Request { endpoint: to("PUT", "/pay/"), ..REQUEST }).await;
        world.serve_routes(vec![orders, open, rest]).await;

        let overlaps = &world.file.routes[2].overlaps;
        assert_eq!(overlaps[0]["match"]["path"], "/orders", "{}", world.log);
    });
}

#[test]
fn the_retry_of_a_key_gets_its_own_receipt_and_not_that_of_equal_content() {
    case(async |world| {
        let with =
            |key, retention| Guard { has_receipts: true, retention, ..guard(&[key], ACCOUNT, &[]) };
        world.serve(with(KeySource::KeyHeader, DAY)).await;
        world.store_other_request().await;
        world.lose_responses_to(REQUEST).await;
        let execution = world.history.attempts.len() - 1;

        world.serve(with(KeySource::Content, 10 * MINUTE)).await;
        world.expect_other_execution(Request { key: None, ..REQUEST }).await;
        world.pass(15 * MINUTE).await;
        assert_eq!(world.attempt(REQUEST).await, Outcome::Replayed { execution, by_receipt: true });
    });
}

#[test]
fn another_account_does_not_get_the_receipt_of_an_old_rule_after_its_shorter_retention() {
    case(async |world| {
        let with = |scope, retention| Guard {
            has_receipts: true,
            retention,
            ..guard(&[KeySource::Content], scope, &[])
        };
        world.serve(with(users(0), 10 * MINUTE)).await;
        world.store_other_request().await;
        world.serve(with(ACCOUNT, 3 * DAY)).await;
        world.expect_execution(REQUEST).await;
        world.pass(15 * MINUTE).await;

        world.expect_other_execution(Request { account: Some("ben"), ..REQUEST }).await;
        world.expect_replay(REQUEST).await;
    });
}
