//! Public API that is kept from earlier releases: explains how a request's key is derived, using the code that
//! serves requests. It wraps `exchange::explain`.

use std::sync::Arc;

use bytes::Bytes;
use http::Request;
use oncegate_policy::Route;

use super::generation::Generation;
use crate::exchange::explain as own;
pub use crate::exchange::explain::{KeyResult, TrackedRequest, masked};

/// The result of [`explain`].
pub struct Explanation {
    /// Method and target, as they are matched.
    pub request: String,
    /// Its route, if there is one.
    pub route: Option<Arc<Route>>,
    /// The route's epoch, and that of a running overlap.
    pub epochs: Vec<String>,
    /// The name and the decision of each plugin.
    pub plugins: Vec<(String, String)>,
    /// Whether the request has a key.
    pub ending: KeyResult,
}

/// Derives the key of a request without using the network or the store. `known` replaces the principal
/// from the route's authenticator. The error says why the request is invalid.
pub async fn explain(
    generation: &Generation,
    request: Request<Bytes>,
    known: Option<&str>,
) -> Result<Explanation, String> {
    let own::Explanation { request, route, epochs, plugins, ending } =
        own::explain(&generation.own, request, known).await?;
    let mut routes = generation.policy().routes.iter();
    let route =
        route.and_then(|found| routes.find(|route| route.matcher == found.matcher).cloned());
    Ok(Explanation { request, route, epochs, plugins, ending })
}

/// The former name of [`Explanation`].
#[deprecated(since = "0.3.0", note = "renamed to `Explanation`")]
pub type Story = Explanation;

/// The former name of [`KeyResult`].
#[deprecated(since = "0.3.0", note = "renamed to `KeyResult`")]
pub type Ending = KeyResult;

/// The former name of [`TrackedRequest`].
#[deprecated(since = "0.3.0", note = "renamed to `TrackedRequest`")]
pub type Tracked = TrackedRequest;
