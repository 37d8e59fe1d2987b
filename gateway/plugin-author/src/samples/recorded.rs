//! A sample request on which the `oncegate plugin` commands test a plugin, with the upstream responses and the
//! expected results that its file gives for it.

use std::sync::Arc;

use bytes::Bytes;
use oncegate_core::Key;
use oncegate_plugin_host::{GatewayRefusal, Plugin, Request, Response};
use oncegate_policy::routes::{Guard, Route};

use crate::samples::expectation::{Expectation, OtherLine};

/// The operation of a request for which neither its line nor a policy has one.
pub(crate) const UNNAMED_ROUTE: &str = "route";

/// How far a body is decompressed. The gateway stops at the route's `max_body`.
const DECOMPRESSED_BYTES_MAX: usize = 64 * 1024 * 1024;

#[derive(Default)]
pub(crate) struct RecordedRequest {
    /// The text of its line in a JSON Lines file, or the path of its `.http` file.
    pub(crate) source: String,
    /// The path of that JSON Lines file, and the number of the line.
    pub(crate) file: String,
    pub(crate) line: usize,
    /// The `name` by which other lines refer to it.
    pub(crate) label: Option<String>,
    pub(crate) expectation: Option<Expectation>,
    /// Its route in the plugin's policy.
    pub(crate) route: Option<Arc<Route>>,
    pub(crate) request: Arc<Request>,
    /// Whether its line has `authority`.
    pub(crate) has_host: bool,
    /// The response to the request.
    pub(crate) response: Option<Arc<Response>>,
    /// The messages of that response, if it is a stream. Its body is empty then.
    pub(crate) messages: Option<Vec<Bytes>>,
    /// The request that gets the replay, if it differs from the first.
    pub(crate) retry: Option<Arc<Request>>,
    /// A refusal for the plugin to write.
    pub(crate) refusal: Option<GatewayRefusal>,
    /// The response to the probe.
    pub(crate) probe: Option<Arc<Response>>,
    /// The key to probe if the plugin derives none.
    pub(crate) key: Option<Key>,
    /// The value of the scope header.
    pub(crate) scope: Option<String>,
}

impl RecordedRequest {
    /// A request without responses.
    pub(crate) fn new(source: impl Into<String>, request: Request) -> Self {
        Self { source: source.into(), request: Arc::new(request), ..Self::default() }
    }

    /// The request as the gateway shows it to this plugin.
    pub(crate) fn view(&self, plugin: &Plugin) -> Arc<Request> {
        let bytes_max = self.guard().map_or(DECOMPRESSED_BYTES_MAX, |guard| guard.max_body);
        plugin.manifest().view(&self.request, bytes_max)
    }

    /// The idempotency settings of its route. `None` if it has no route, or the route does not guard it.
    pub(crate) fn guard(&self) -> Option<&Guard> {
        self.route.as_ref()?.guard_for(&self.request.method)
    }

    /// The request that one of its expectations refers to.
    pub(crate) fn find<'a>(&self, wanted: &OtherLine, all: &'a [Self]) -> Option<&'a Self> {
        let mut others =
            all.iter().filter(|other| other.file == self.file && other.line != self.line);
        others.find(|other| match wanted {
            OtherLine::Number(line) => other.line == *line,
            OtherLine::Name(name) => other.label.as_ref() == Some(name),
        })
    }

    /// Its method and target, for display.
    pub(crate) fn name(&self) -> String {
        let Request { method, path, query, .. } = &*self.request;
        let query = query.as_ref().map(|query| format!("?{query}")).unwrap_or_default();
        let label = self.label.as_ref().map(|label| format!(" ({label})")).unwrap_or_default();
        format!("{method} {path}{query}{label}")
    }
}

/// A request as the gateway shows it to this plugin.
pub(crate) fn view(plugin: &Plugin, request: &Arc<Request>) -> Arc<Request> {
    plugin.manifest().view(request, DECOMPRESSED_BYTES_MAX)
}
