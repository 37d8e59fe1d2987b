//! The application protocol of a request. The steps reach all protocol-specific behaviour through
//! [`Protocol`], and name no protocol themselves.
//!
//! | question | method | called by |
//! |---|---|---|
//! | What does an upstream answer mean for the key? | [`Protocol::judge`] | `settle` |
//! | How is a refusal written? | [`Protocol::refusal`] | `Reply::problem` |
//! | What does a replay adapt to the retry? | [`Protocol::replay`] | `respond` |
//!
//! [`Protocol::needs`] lists what the steps must do differently. To add a protocol, add a variant and
//! a file in `protocol/`, and detect it. The compiler then asks for each method.

mod graphql;
mod plain;

use axum::body::Body;
use bytes::Bytes;
use http::response::Parts;
use http::{HeaderMap, Response};
use oncegate_core::Judgement;
use oncegate_plugin_host::{self as plugin_host, Decision};
use oncegate_policy::{Meaning, ProblemSettings, Route};

use self::graphql::PersistedDocument;
use crate::problem::Problem;

/// The protocol of one request. It is set once, in the request's `Context`.
#[derive(Debug)]
pub(crate) enum Protocol {
    /// Plain HTTP: the status is the outcome.
    Http,
    /// A GraphQL request that names a persisted document. Other GraphQL requests are plain HTTP.
    GraphQl(PersistedDocument),
}

/// What a protocol needs from the steps. Plain HTTP needs nothing.
#[derive(Clone, Copy, Default)]
pub(crate) struct Needs {
    /// [`Protocol::judge`] parses the body, so a large answer is judged on the blocking pool.
    pub(crate) parses_answer: bool,
    /// The request goes upstream without `Accept-Encoding`.
    pub(crate) uncompressed_answer: bool,
    /// The request may be a read, which must never wait or be refused because of another request. It
    /// is forwarded unprotected instead, and this is the reason for logs and metrics.
    pub(crate) may_be_read: Option<&'static str>,
}

impl Protocol {
    /// The protocol that a plugin reports. `None` if the plugin does not describe the request.
    pub(crate) fn detect(decision: &Decision) -> Option<Self> {
        let document = match decision {
            Decision::Track(tracking) if tracking.attributes.is_empty() => return None,
            Decision::Track(tracking) => PersistedDocument::from_attributes(&tracking.attributes),
            Decision::Bypass(reason) => PersistedDocument::from_bypass(reason),
            Decision::Pass | Decision::Reject(_) => return None,
        };
        Some(document.map_or(Self::Http, Self::GraphQl))
    }

    pub(crate) fn needs(&self) -> Needs {
        match self {
            Self::Http => Needs::default(),
            Self::GraphQl(document) => Needs {
                parses_answer: true,
                uncompressed_answer: *document == PersistedDocument::Mutation,
                may_be_read: (*document == PersistedDocument::Unknown).then_some(graphql::REASON),
            },
        }
    }

    /// What an upstream answer means for the key. `None` accepts `by_status`, which is what the route's
    /// table says. `body` is `None` if the answer cannot be stored.
    pub(crate) fn judge(
        &self,
        head: &Parts,
        body: Option<&Bytes>,
        _trailers: Option<&HeaderMap>,
        by_status: Meaning,
    ) -> Option<Judgement> {
        match self {
            Self::Http => None,
            Self::GraphQl(document) => document.judge(head.status.as_u16(), body, by_status),
        }
    }

    /// The response for a problem, with the form and the contract of the route.
    pub(crate) fn refusal(
        &self,
        problem: &Problem,
        pages: &ProblemSettings,
        route: Option<&Route>,
    ) -> Response<Body> {
        match self {
            Self::Http | Self::GraphQl(_) => problem.response(pages, route),
        }
    }

    /// Adapts a stored answer to the retry that receives it.
    pub(crate) fn replay(
        &self,
        retry: &plugin_host::Request,
        stored: Response<Bytes>,
    ) -> Response<Body> {
        match self {
            Self::Http | Self::GraphQl(_) => plain::replay(&retry.headers, stored),
        }
    }
}
