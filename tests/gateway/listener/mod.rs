//! Client connections: TLS, HTTP versions, strict parsing, and limits.
//!
//! Some tests name their store, because connections and their limits do not depend on it.

mod certificates;
mod connections;
mod expect_continue;
mod half_close;
mod heads;
mod lenient;
mod memory;
mod open_files;
mod overload;
mod setup_failures;
mod shapes;
mod tls;
mod versions;

use oncegate_test_support::policy::{OPERATION, PAYMENTS};
use oncegate_test_support::world::payment;
use oncegate_test_support::{Gateway, Policy, Request, Route, Store, StoreKind, Upstream, World};

use crate::common::OPEN;

/// `POST /v1/payments` scoped by `X-Api-Key`, and an unguarded route.
fn tenant_policy(upstream: &Upstream) -> Policy {
    Policy::with(upstream)
        .route(Route::guarded(OPERATION, PAYMENTS).scope_header("X-Api-Key"))
        .route(Route::open("open", &["GET", "POST"], OPEN))
}

async fn tenant_world() -> World {
    World::start(StoreKind::Embedded, tenant_policy).await
}

fn tenant_payment(key: &str) -> Request {
    payment(key).header("X-Api-Key", "tenant")
}

struct Backend {
    upstream: Upstream,
    store: Store,
}

impl Backend {
    async fn new() -> Self {
        Self { upstream: Upstream::start().await, store: Store::start(StoreKind::Redis) }
    }

    async fn gateway(&self, sections: &[&str]) -> Gateway {
        let policy = Policy::payments(&self.upstream);
        let policy = sections.iter().fold(policy, |policy, section| policy.section(section));
        Gateway::start(&self.store, policy).await
    }
}
