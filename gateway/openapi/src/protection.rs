//! Describes what the clients of a guarded route send and receive. It is the input from which `annotate` extends
//! an OpenAPI document.
//!
//! The command `oncegate openapi` fills it in, because this crate does not depend on the server or the plugins.

/// The additions for the operations of one route.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Protection {
    /// The key's header, and others that belong to it.
    pub request_headers: Vec<RequestHeader>,
    /// The headers that the gateway adds to the API's responses.
    pub response_headers: Vec<Header>,
    /// The gateway's own error responses. The first of each status is its example.
    pub refusals: Vec<Refusal>,
}

/// A header that clients send.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RequestHeader {
    /// Its name and meaning.
    pub header: Header,
    /// Whether a request without it is refused.
    pub is_required: bool,
}

/// A header, whose value is text.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Header {
    /// Its name.
    pub name: String,
    /// Its meaning, for the reader of the document.
    pub description: String,
}

/// One of the gateway's own error responses.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Refusal {
    /// The HTTP status.
    pub status: u16,
    /// The code that clients get.
    pub code: String,
    /// The refusal in one sentence.
    pub title: String,
    /// The `Content-Type`.
    pub media_type: String,
    /// A sample of the body. The schema is inferred from it.
    pub body: String,
    /// Its headers.
    pub headers: Vec<Header>,
}
