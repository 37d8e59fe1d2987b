//! The exported functions, as another program calls them.

use std::sync::Arc;

use bytes::Bytes;
use oncegate_policy::{Environment, Quick, quick};

use crate::explain::{KeyResult, explain};
use crate::{Generation, epoch, plugin_host, refusals};

#[tokio::test]
async fn a_released_generation_explains_a_request_with_its_released_route() {
    let options = Quick { upstream: "http://127.0.0.1:3000".to_owned(), ..Quick::default() };
    let mut loaded = quick(&options, &Environment::default()).expect("a policy");
    loaded.settings.plugin_limits.wall_time = std::time::Duration::from_secs(30);
    let settings = loaded.settings.clone();
    let host = plugin_host(&settings).expect("a host");
    let generation = Generation::first(&host, loaded).await.expect("a generation");

    let request = http::Request::post("/pay").header("authorization", "Bearer a");
    let request = request.header("idempotency-key", "8e03978e-40d5-43e8-bc93-6894a57f9324");
    let request = request.body(Bytes::new()).expect("a request");
    let explanation = explain(&generation, request, None).await.expect("valid");
    assert!(matches!(explanation.ending, KeyResult::Tracked(_)));
    let route = explanation.route.expect("a route");
    assert!(Arc::ptr_eq(&route, &generation.policy().routes[0]));

    let of_route = epoch::of_route(&generation, &route).expect("an epoch");
    assert_eq!(of_route.short(), epoch::routes(&generation)[0].epoch.short());
    let refusals = refusals::of_route(&route, &settings).await;
    assert!(refusals.iter().any(|refusal| refusal.code == "key-reused"));
}
