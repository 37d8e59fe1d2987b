//! The last step of every request: rewrites a refusal (an error of the gateway) or a replayed response in the
//! client's protocol, such as gRPC, or as a page for a browser.
//!
//! It is a separate step because it may await a plugin, while all other steps build their replies synchronously.

pub(super) mod cors;

use http::{HeaderMap, HeaderName, HeaderValue, header};
use oncegate_policy::responses::ProblemForm;
use oncegate_policy::routes::Route;

use super::gateway::Gateway;
use super::request::protocol::{self, Rpc};
use super::request::reply::{Draft, Reply};

static SEC_FETCH_MODE: HeaderName = HeaderName::from_static("sec-fetch-mode");

/// A client that does not read the usual form of a refusal, as the head of its request shows.
pub(super) enum ClientKind {
    Rpc {
        rpc: Rpc,
        content_type: Option<HeaderValue>,
    },
    /// A browser, which shows the response to a person.
    Navigation,
}

impl ClientKind {
    pub(super) fn of(headers: &HeaderMap) -> Option<Self> {
        match Rpc::of(headers) {
            Some(rpc) => {
                Some(Self::Rpc { rpc, content_type: headers.get(header::CONTENT_TYPE).cloned() })
            }
            None => is_navigation(headers).then_some(Self::Navigation),
        }
    }
}

/// Whether [`present`] may change the reply.
pub(super) fn is_needed(client: Option<&ClientKind>, reply: &Reply) -> bool {
    match reply.draft.as_deref() {
        Some(Draft::Refusal(_, plugin)) => client.is_some() || plugin.is_some(),
        Some(Draft::Replay(..)) => true,
        None => false,
    }
}

pub(super) async fn present(
    gateway: &Gateway,
    route: Option<&Route>,
    client: Option<ClientKind>,
    mut reply: Reply,
) -> Reply {
    let (problem, plugin) = match reply.draft.take().map(|draft| *draft) {
        None => return reply,
        Some(Draft::Refusal(problem, plugin)) => (problem, plugin),
        Some(Draft::Replay(plugin, about)) => match plugin.adapt(*reply.response, about).await {
            Ok(response) => return Reply { response: Box::new(response), ..reply },
            Err(problem) => {
                reply =
                    Reply::problem(gateway, route, None, &problem).with_outcome(problem.outcome());
                (problem, Some(plugin))
            }
        },
    };
    let (rpc, content_type) = match client {
        Some(ClientKind::Navigation) if plugin.is_none() && !has_own_form(gateway, route) => {
            problem.write_page(&mut reply.response);
            return reply;
        }
        Some(ClientKind::Rpc { rpc, content_type }) => (Some(rpc), content_type),
        Some(ClientKind::Navigation) | None => (None, None),
    };
    let described = problem.for_protocol(route);
    protocol::refusal(rpc, plugin.as_ref(), &problem, &described, &mut reply.response).await;
    // A client accepts envelopes only in the encoding that it has used.
    if let (Some(Rpc::Enveloped(_)), Some(content_type)) = (rpc, content_type) {
        reply.response.headers_mut().insert(header::CONTENT_TYPE, content_type);
    }
    reply
}

/// Whether a browser will show the response as a page.
///
/// Browsers send `Sec-Fetch-Mode` only over HTTPS and to localhost, so `Upgrade-Insecure-Requests` is the
/// fallback. `Accept` must agree. It proves nothing alone, because Java's `HttpURLConnection` asks for `text/html`
/// by default. Neither do the other two headers, because a server may pass them on from its browser.
fn is_navigation(headers: &HeaderMap) -> bool {
    let navigates = match headers.get(&SEC_FETCH_MODE) {
        Some(mode) => mode == "navigate",
        None => headers.get(header::UPGRADE_INSECURE_REQUESTS).is_some_and(|value| value == "1"),
    };
    let is_html = |range: &str| {
        range.split(';').next().is_some_and(|kind| kind.trim().eq_ignore_ascii_case("text/html"))
    };
    let accepts_html = || {
        let lines = headers.get_all(header::ACCEPT).iter().filter_map(|line| line.to_str().ok());
        lines.flat_map(|line| line.split(',')).any(is_html)
    };
    navigates && accepts_html()
}

/// Whether the policy says how refusals look.
fn has_own_form(gateway: &Gateway, route: Option<&Route>) -> bool {
    route.is_some_and(|route| route.problem_form.is_some() || route.contract.is_some())
        || gateway.problems.form != ProblemForm::Problem
}
