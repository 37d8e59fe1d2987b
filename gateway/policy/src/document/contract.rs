//! Declares and reads the field `contract` of a route in a policy file.
//!
//! A *contract* makes the gateway's responses follow the published conventions of an API, such as Stripe's: the
//! status, code and headers of refusals, and the request headers that every response echoes. A *preset* is a
//! built-in contract. `document.rs` explains the `table!` declarations.

use figment::value::Value;
use http::{HeaderMap, HeaderName, HeaderValue};
use oncegate_config::form::Form;
use oncegate_config::reader::{At, List, Node, Read};
use oncegate_config::scalar::{choice, parsed};
use oncegate_config::table::table;
use oncegate_config::wording::unknown;
use serde_json::json;

use crate::responses::contract::{
    PRESETS, ROUTE_REFUSALS, RefusalRule, RefusalSelector, UNROUTED_REFUSALS,
};
use crate::values::headers::Header;

/// The most headers in `echo`, and in the `headers` of one refusal.
pub(crate) const HEADERS_MAX: usize = 32;

/// The longest `code`, `type` or header value.
const TEXT_BYTES_MAX: usize = 1024;

/// A contract may not write headers with these prefixes. They describe the body, or belong to CORS, gRPC, a proxy,
/// cookies or the gateway itself. The one exception is `idempotency-key`, which presets such as Stripe's echo.
const RESERVED_PREFIXES: [&str; 7] =
    ["access-control-", "content-", "grpc-", "idempotency-", "idempotent-", "proxy-", "set-cookie"];

/// A request header whose name contains one of these may hold a credential.
const CREDENTIAL_WORDS: [&str; 11] = [
    "api-key",
    "apikey",
    "auth",
    "cookie",
    "credential",
    "dpop",
    "password",
    "secret",
    "session",
    "signature",
    "token",
];

table! {
    /// `contract = { … }` of a route
    ContractDocument {
        /// The preset on which the contract is based. The other fields add to it, or replace its
        /// values.
        "preset" => preset: Preset {
            see "[Presets](contracts.md#presets)";
            example "stripe";
        },
        /// The format of refusals, by the gateway's code, by status (`503`) or by class (`4xx`,
        /// `5xx`).
        "refusals" => refusals: Refusals { example { "key-reused": { "status": 409 } }; },
        /// Request headers that are copied to every response, at most 32. Credentials and cookies
        /// are not allowed.
        "echo" => echo: List<At<EchoHeader>> { example ["Request-Id"]; },
        /// A header that tells SDKs whether to retry after an error: `true` or `false`.
        "should_retry" => should_retry: ResponseHeader {
            see "[Retry advice](contracts.md#retry-advice-for-sdks)";
            example "X-Should-Retry";
        },
        /// Whether `Repeatability-First-Sent` is checked, and `Repeatability-Result` is written.
        "repeatability" => repeatability: bool {
            absent "`false`";
            see "[OASIS Repeatable Requests](contracts.md#oasis-repeatable-requests)";
            example true;
        },
    }
}

table! {
    /// One entry of `contract.refusals`
    RefusalDocument {
        /// The HTTP status. Allowed only in the entry for a gateway code, not for a status or
        /// class.
        "status" => status: usize {
            absent "the gateway's";
            from 400 to 599;
            example 409;
        },
        /// The `code` in the body.
        "code" => code: Text {
            absent "the gateway's";
            example "idempotency_conflict";
        },
        /// The `type` in the body.
        "type" => kind: Text {
            absent "the gateway's";
            example "invalid_request";
        },
        /// Headers to set, at most 32.
        "headers" => headers: Headers { example { "X-Error-Code": "Conflict" }; },
    }
}

/// `contract` of a route.
#[derive(Clone, Debug)]
pub(crate) enum ContractField {
    /// The name of a preset.
    Preset(Preset),
    /// A table.
    Table(Box<ContractDocument>),
}

impl Read for ContractField {
    fn read(node: &Node<'_>) -> Option<Self> {
        match matches!(node.value, Value::Dict(..)) {
            true => Some(Self::Table(Box::new(ContractDocument::read(node)?))),
            false => Preset::choose(node, " or a table").map(Self::Preset),
        }
    }

    fn form() -> Form {
        Preset::form().or(ContractDocument::form())
    }
}

/// An index into [`PRESETS`].
#[derive(Clone, Copy, Debug)]
pub(crate) struct Preset(pub(crate) usize);

impl Preset {
    /// Reads the name of a preset. `or_else` is added to the error, to name another form that the field may have.
    fn choose(node: &Node<'_>, or_else: &str) -> Option<Self> {
        let presets = PRESETS.iter().enumerate().map(|(index, (name, _))| (*name, Self(index)));
        choice(node, &presets.collect::<Vec<_>>(), or_else)
    }
}

impl Read for Preset {
    fn read(node: &Node<'_>) -> Option<Self> {
        Self::choose(node, "")
    }

    fn form() -> Form {
        Form::choice(&PRESETS.map(|(name, _)| name))
    }
}

/// The valid entries of `refusals`.
#[derive(Clone, Debug)]
pub(crate) struct Refusals(pub(crate) Vec<(RefusalSelector, RefusalRule)>);

impl Read for Refusals {
    fn read(node: &Node<'_>) -> Option<Self> {
        let entries = node.members()?;
        Some(Self(entries.iter().filter_map(|(name, node)| refusal(name, node)).collect()))
    }

    fn form() -> Form {
        RefusalDocument::form().named()
    }
}

/// Reads one entry of `refusals`. Its value is read even if its name is invalid, so that all errors are reported.
fn refusal(name: &str, node: &Node<'_>) -> Option<(RefusalSelector, RefusalRule)> {
    let selector = selector(name).map_or_else(|rule| node.refuse(rule), Some);
    let RefusalDocument { status, code, kind, headers } = RefusalDocument::read(node)?;
    let selector = selector?;
    if let Some(place) = status.place()
        && !matches!(selector, RefusalSelector::Code(_))
    {
        node.report.problem(place, "can be set only for a code, such as `key-reused`");
    }
    let rule = RefusalRule {
        status: status.value().and_then(|status| status.try_into().ok()),
        code: code.value().map(|text| text.0),
        kind: kind.value().map(|text| text.0),
        headers: headers.value().map(|headers| headers.0).unwrap_or_default(),
    };
    Some((selector, rule))
}

/// Parses the name of an entry: a code such as `key-reused`, a status such as `503`, or a class such as `5xx`.
fn selector(name: &str) -> Result<RefusalSelector, String> {
    if let Some(code) = ROUTE_REFUSALS.iter().find(|code| **code == name) {
        return Ok(RefusalSelector::Code(code));
    }
    match (name, name.parse::<u16>()) {
        ("4xx", _) => Ok(RefusalSelector::Class(4)),
        ("5xx", _) => Ok(RefusalSelector::Class(5)),
        (_, Ok(status @ 400..600)) if name.len() == 3 => Ok(RefusalSelector::Status(status)),
        (_, Ok(_)) => Err("must be the status of an error, from 400 to 599".to_owned()),
        _ if UNROUTED_REFUSALS.contains(&name) => {
            Err("is refused before a route is found, so no contract applies to it".to_owned())
        }
        _ => Err(unknown("is not a code of the gateway's refusals", name, ROUTE_REFUSALS)),
    }
}

/// Printable ASCII, which is valid in a header and in every form of a body.
#[derive(Clone, Debug)]
pub(crate) struct Text(String);

impl Read for Text {
    fn read(node: &Node<'_>) -> Option<Self> {
        parsed(node, "text", |text| {
            let is_printable = text.bytes().all(|byte| matches!(byte, b' '..=b'~'));
            let has_length = (1..=TEXT_BYTES_MAX).contains(&text.len());
            match is_printable && has_length && text.trim() == text {
                true => Ok(Self(text.to_owned())),
                false => Err(format!(
                    "must be 1 to {TEXT_BYTES_MAX} printable ASCII characters, without a space at either end"
                )),
            }
        })
    }

    fn form() -> Form {
        Form::new("text", json!({ "type": "string", "minLength": 1 })).plural("texts")
    }
}

/// The valid entries of `headers`.
#[derive(Clone, Debug)]
pub(crate) struct Headers(HeaderMap);

impl Read for Headers {
    fn read(node: &Node<'_>) -> Option<Self> {
        let entries = node.members()?;
        if entries.len() > HEADERS_MAX {
            return node.refuse(format!("must have at most {HEADERS_MAX} headers"));
        }
        let header = |(name, node): &(&str, Node<'_>)| {
            let name = response_header(name).map_or_else(|rule| node.refuse(rule), Some);
            let value = HeaderValue::try_from(Text::read(node)?.0).ok()?;
            Some((name?, value))
        };
        Some(Self(entries.iter().filter_map(header).collect()))
    }

    fn form() -> Form {
        Text::form().named()
    }
}

/// The name of a response header that a contract may write.
#[derive(Clone, Debug)]
pub(crate) struct ResponseHeader(pub(crate) HeaderName);

impl Read for ResponseHeader {
    fn read(node: &Node<'_>) -> Option<Self> {
        parsed(node, "the name of a header", |text| response_header(text).map(Self))
    }

    fn form() -> Form {
        Header::form()
    }
}

fn response_header(text: &str) -> Result<HeaderName, String> {
    let Header(name) = Header::parse(text)?;
    let reserved = RESERVED_PREFIXES.iter().find(|prefix| name.starts_with(**prefix));
    match reserved.filter(|_| name != "idempotency-key") {
        Some(prefix) => Err(format!("must not be `{name}`: no contract changes `{prefix}*`")),
        None => HeaderName::try_from(name).map_err(|error| error.to_string()),
    }
}

/// A request header that may be copied to a response. It must not hold a credential, because responses are logged,
/// cached and read by scripts in places where credentials are not.
#[derive(Clone, Debug)]
pub(crate) struct EchoHeader(pub(crate) HeaderName);

impl Read for EchoHeader {
    fn read(node: &Node<'_>) -> Option<Self> {
        let ResponseHeader(name) = ResponseHeader::read(node)?;
        match CREDENTIAL_WORDS.iter().find(|word| name.as_str().contains(**word)) {
            Some(word) => node.refuse(format!(
                "must not be `{name}`: a header with `{word}` in its name may hold a credential"
            )),
            None => Some(Self(name)),
        }
    }

    fn form() -> Form {
        Header::form()
    }
}
