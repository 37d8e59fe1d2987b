//! Public API that is kept from earlier releases: lists the error responses that a guarded route can give, as
//! its clients get them. It wraps `base::refusals`.

use oncegate_policy::{Route, Settings};

use crate::base::refusals as own;
pub use crate::base::refusals::SampleRefusal;

/// The refusals of a route. An unguarded route has none.
pub async fn of_route(route: &Route, settings: &Settings) -> Vec<SampleRefusal> {
    own::of_route(&route.into(), &settings.into()).await
}
