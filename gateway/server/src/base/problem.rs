//! Defines `Problem`, an error response that the gateway makes itself, and renders it as an HTTP response.
//!
//! `problem/table.rs` has the status, code and title of each problem, and `problem/detail.rs` its detail text.
//! `problem/description.rs` applies the route's *contract*, the settings that make these errors look like those of
//! a published API. `problem/form.rs` has the formats of the body, and `problem/page.rs` the page for browsers.

mod description;
mod detail;
mod form;
mod page;
mod retry;
mod table;

use std::time::Duration;

use axum::body::Body;
use http::{HeaderValue, Response, StatusCode, header};
use oncegate_core::UnknownReason;
use oncegate_http::listener::{
    ConnectionMetrics, HeadLimit, LastResponse, Refusal, RefusalHandler,
};
use oncegate_http::upstream::Unreachable;
use oncegate_plugin_host::{DeriveError, GatewayRefusal, Refusal as PluginRefusal};
use oncegate_policy::process::ProblemSettings;
use oncegate_policy::routes::Route;

use self::form::ProblemFields;
pub(crate) use self::retry::Retry;
use super::headers;
use super::outcome::Outcome;

/// hyper reuses a response's header map for the next request of the connection. So reserve enough
/// for a request and the headers that the gateway adds to it.
const USUAL_HEADERS: usize = 12;

/// Why the gateway cannot tell that a stored response belongs to a request's caller.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Unproven {
    /// The request has no caller.
    NoCaller,
    /// Its credential is a placeholder, such as `Bearer null`.
    Placeholder,
    /// It has another JWT than the first attempt, with the same subject.
    OtherToken,
    /// It has another signature than the first attempt, with the same name of a signing key.
    OtherSignature,
}

/// Which limit of a request body was exceeded, and its value.
#[derive(Clone, Copy, Debug)]
pub(crate) enum BodyLimit {
    Bytes(usize),
    FormFields(usize),
    /// Chunks of HTTP/1, or frames of HTTP/2, that have only a few bytes.
    TinyChunks(usize),
}

/// Every error response of the gateway.
#[derive(Clone, Debug)]
pub(crate) enum Problem {
    /// The route requires a key, and the request has none. Holds what to send.
    KeyMissing(String),
    /// The key is malformed. Holds the rule that it breaks.
    KeyInvalid(String),
    /// The request lacks the source of the scope. Holds its name.
    ScopeMissing(String),
    /// Authentication failed. Holds the reason, and challenges that replace the route's default.
    Unauthenticated { why: &'static str, challenges: Vec<HeaderValue> },
    /// The caller is authenticated, but not authorised.
    Forbidden,
    /// The identity service did not answer.
    AuthUnavailable,
    /// The first attempt is still running. The route chooses the status.
    InProgress { status: u16, retry_after: Duration },
    /// A mismatch: the key was used for a different request.
    KeyReused,
    /// The outcome of an earlier attempt is unknown.
    OutcomeUnknown(UnknownReason),
    /// This attempt was sent, and its outcome is unknown.
    AttemptUnknown(UnknownReason),
    /// The request was sent with a receipt, and no attempt got a confirmed response.
    Unconfirmed,
    /// The operation ran, but its response was not stored. Holds the upstream's status, if it is
    /// known.
    AnswerNotKept(Option<u16>),
    /// The operation ran, but nothing shows that its response belongs to this request's caller.
    AnswerWithheld(Unproven),
    /// The operation ran, and its record has expired. The route chooses the status.
    KeyExpired { status: u16 },
    /// `Repeatability-First-Sent` is older than the retention, or in the future.
    FirstSentOutOfRange,
    /// The body exceeds this limit.
    BodyTooLarge(BodyLimit),
    /// The body did not arrive whole.
    BodyIncomplete(String),
    /// The body did not arrive in time.
    BodyTimeout,
    /// `answer_within` has expired. The execution continues.
    StillRunning { retry_after: Duration },
    /// The request was never sent to the upstream.
    UpstreamUnreachable(Unreachable),
    /// The store cannot say whether the operation ran.
    StoreUnavailable,
    /// The store wrote the reservation, but too few replicas confirmed it.
    StoreNotReplicated,
    /// The store is marked because its records are being moved to another store.
    StoreMoving,
    /// A plugin failed. Holds the stable reason.
    PluginFailed(&'static str),
    /// A plugin refused the request.
    PluginRefused(PluginRefusal),
    /// `CONNECT`, or `Upgrade` on a guarded route.
    UpgradeRefused,
    /// A gRPC or Connect call has a key, and its client streams messages.
    ClientStream,
    /// The request came as TLS early data, which an attacker can replay.
    TooEarly,
    /// No route matches.
    NoRoute,
    /// The request head is malformed. Holds the rule that it breaks.
    BadRequest(String),
    /// The target is over the limit, in bytes.
    TargetTooLong(usize),
    /// The head is over a limit.
    HeadTooLarge(HeadLimit),
    /// The head did not arrive in time.
    HeadTimeout,
    /// The HTTP version is not supported.
    VersionUnsupported,
    /// `Expect` has another value than `100-continue`.
    ExpectationFailed,
    /// An overload limit of the gateway is reached.
    Overloaded,
    /// The scope has reached its limit of keys.
    TooManyKeys { retry_after: Duration },
    /// On an unguarded route: the upstream aborted or timed out.
    UpstreamFailed { timeout: bool },
    /// On an unguarded route: the request was never sent to the upstream.
    NotPassed(Unreachable),
    /// A failure in the gateway's own code.
    Internal,
}

impl Problem {
    /// The client has waited for `waited`, the route's `answer_within`.
    pub(crate) fn still_running(waited: Duration) -> Self {
        Self::StillRunning { retry_after: waited.min(Duration::from_secs(30)) }
    }

    /// No plugin of the route found a key. `sources` are the places where they look.
    pub(crate) fn key_missing(sources: &[&str]) -> Self {
        Self::KeyMissing(match sources {
            [] => "The request has nothing from which a key can be made.".into(),
            sources => {
                let sources = sources.join(", or ");
                format!(
                    "Send {sources}: a new one for each operation, the same one for each retry."
                )
            }
        })
    }

    /// The terminal outcome that goes with this response.
    pub(crate) fn outcome(&self) -> Outcome {
        self.row().outcome
    }

    /// The stable name, in the response and in metrics.
    pub(crate) fn code(&self) -> &'static str {
        self.row().code
    }

    /// The status code of the response, unless a contract changes it.
    pub(crate) fn status(&self) -> u16 {
        self.row().status
    }

    /// Whether the HTTP/1 connection is closed after this response. That is needed if the request
    /// was ambiguous, or the client is still sending a body that is not read.
    fn closes_connection(&self) -> bool {
        matches!(
            self,
            Self::BadRequest(_)
                | Self::BodyIncomplete(_)
                | Self::BodyTimeout
                | Self::BodyTooLarge(_)
                | Self::ExpectationFailed
                | Self::UpgradeRefused
        )
    }

    /// The problem as data, for a protocol such as gRPC or a plugin that writes errors in its own format.
    pub(crate) fn for_protocol(&self, route: Option<&Route>) -> GatewayRefusal {
        let described = self.describe(route.and_then(|route| route.contract.as_ref()));
        GatewayRefusal {
            status: described.status,
            code: described.code.into(),
            title: described.title.into(),
            detail: described.detail.into(),
            retry: described.retry.as_str().into(),
            retry_after: described.retry_after,
        }
    }

    /// Title and detail, for people.
    pub(crate) fn message(&self) -> String {
        format!("{}. {}", self.row().title, self.detail())
    }

    /// For metrics and logs: the code, or a more exact reason.
    pub(crate) fn reason(&self) -> &'static str {
        if let Self::OutcomeUnknown(reason) | Self::AttemptUnknown(reason) = self {
            reason.as_str()
        } else if let Self::PluginFailed(reason) = self {
            reason
        } else {
            self.row().code
        }
    }

    /// The value of `Retry-After` in seconds, rounded up, if waiting helps.
    fn retry_after(&self) -> Option<u64> {
        let span = if let Self::InProgress { retry_after, .. }
        | Self::StillRunning { retry_after }
        | Self::TooManyKeys { retry_after } = self
        {
            *retry_after
        } else if let Self::Overloaded
        | Self::Unconfirmed
        | Self::StoreUnavailable
        | Self::StoreNotReplicated
        | Self::StoreMoving
        | Self::AuthUnavailable
        | Self::UpstreamUnreachable(Unreachable::ConnectTimeout)
        | Self::NotPassed(Unreachable::ConnectTimeout) = self
        {
            Duration::from_secs(1)
        } else {
            return None;
        };
        Some(span.as_millis().div_ceil(1000).clamp(1, 3600) as u64)
    }

    /// Renders the response, with the form and the contract of the route.
    pub(crate) fn response(
        &self,
        pages: &ProblemSettings,
        route: Option<&Route>,
    ) -> Response<Body> {
        let form = route.and_then(|route| route.problem_form.as_ref());
        let description = self.describe(route.and_then(|route| route.contract.as_ref()));
        let status = description.status;
        let retry = description.retry.as_str();
        let base = pages.base_url.as_deref();
        let kind = [base.unwrap_or("urn:oncegate:problem:"), self.code()].concat();
        let fields = ProblemFields {
            kind: &kind,
            has_page: base.is_some(),
            contract_kind: description.kind.as_deref(),
            is_about_key: self.default_code().starts_with("key-"),
            title: description.title,
            detail: &description.detail,
            status,
            code: &description.code,
            retry,
        };
        let (media_type, body) = fields.render(form.unwrap_or(&pages.form));
        let mut response = Response::new(Body::from(body));
        *response.status_mut() =
            StatusCode::from_u16(status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
        if self.closes_connection() {
            response.extensions_mut().insert(LastResponse);
        }
        let headers = response.headers_mut();
        headers.reserve(USUAL_HEADERS);
        headers.insert(header::CONTENT_TYPE, media_type);
        headers.insert(headers::RETRY, HeaderValue::from_static(retry));
        headers.insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
        if let Self::Unauthenticated { challenges, .. } = self {
            headers
                .extend(challenges.iter().map(|value| (header::WWW_AUTHENTICATE, value.clone())));
        }
        if let Some(pause) = description.retry_after {
            headers.insert(header::RETRY_AFTER, HeaderValue::from(pause.as_secs()));
        }
        if base.is_some()
            && let Ok(link) = HeaderValue::from_str(&format!("<{kind}>; rel=\"describedby\""))
        {
            headers.insert(header::LINK, link);
        }
        headers.extend(description.headers);
        response
    }
}

/// The listener's callback for requests that it refuses. Counts each by its code.
pub(crate) fn refusal_handler(
    counts: &ConnectionMetrics,
    pages: ProblemSettings,
) -> Box<RefusalHandler> {
    let counts = counts.clone();
    Box::new(move |refusal| {
        let problem = Problem::from(refusal);
        counts.refused(problem.code());
        problem.response(&pages, None)
    })
}

impl From<Refusal> for Problem {
    fn from(refusal: Refusal) -> Self {
        match refusal {
            Refusal::Malformed(rule) => Self::BadRequest(rule.to_owned()),
            Refusal::TargetTooLong(limit) => Self::TargetTooLong(limit),
            Refusal::HeadTooLarge(limit) => Self::HeadTooLarge(limit),
            Refusal::Version => Self::VersionUnsupported,
            Refusal::HeadTimeout => Self::HeadTimeout,
        }
    }
}

/// An overload of the plugin host is not reported as a failure of the plugin.
impl From<&DeriveError> for Problem {
    fn from(error: &DeriveError) -> Self {
        match matches!(error, DeriveError::Overloaded { .. }) {
            true => Self::Overloaded,
            false => Self::PluginFailed(error.code()),
        }
    }
}

/// A missing or invalid key gets the gateway's own code.
impl From<PluginRefusal> for Problem {
    fn from(refusal: PluginRefusal) -> Self {
        match refusal.code.as_str() {
            "key-missing" if refusal.detail.is_empty() => Self::key_missing(&[]),
            "key-missing" => Self::KeyMissing(refusal.detail),
            "key-invalid" => Self::KeyInvalid(refusal.detail),
            _ => Self::PluginRefused(refusal),
        }
    }
}

#[cfg(test)]
mod tests {
    use oncegate_policy::responses::ProblemForm;

    use super::*;

    #[test]
    fn retry_after_is_rounded_up_and_never_zero() {
        let after = |millis| {
            let retry_after = Duration::from_millis(millis);
            Problem::InProgress { status: 409, retry_after }.retry_after()
        };
        assert_eq!(after(0), Some(1));
        assert_eq!(after(1_000), Some(1));
        assert_eq!(after(1_001), Some(2));
    }

    #[test]
    fn a_missing_key_is_named() {
        let check = |sources: &[&str], expected: &str| {
            let problem = Problem::key_missing(sources);
            let detail = problem.detail();
            assert!(detail.starts_with(expected), "{detail}");
        };
        check(&["the header A"], "Send the header A: a new one for each operation");
        check(&["the header A", "/id in the JSON body"], "Send the header A, or /id in the JSON");
        check(&[], "The request has nothing from which");
        let refusal = |detail: &str| PluginRefusal {
            status: 400,
            code: "key-missing".into(),
            detail: detail.into(),
        };
        assert_eq!(Problem::from(refusal("Name the order.")).detail(), "Name the order.");
        assert!(!Problem::from(refusal("")).detail().is_empty());
    }

    #[test]
    fn the_type_follows_the_configured_base() {
        let link = |base: Option<&str>| {
            let base_url = base.map(str::to_owned);
            let pages = ProblemSettings { base_url, form: ProblemForm::Problem };
            let response = Problem::KeyReused.response(&pages, None);
            response
                .headers()
                .get(header::LINK)
                .map(|value| value.to_str().expect("text").to_owned())
        };
        assert_eq!(link(None), None);
        let expected = "<https://docs.example.com/p/key-reused>; rel=\"describedby\"";
        assert_eq!(link(Some("https://docs.example.com/p/")).as_deref(), Some(expected));
    }
}
