//! Declares the fields of `[route.probe]` in a policy file.
//!
//! A *probe* is a request with which the gateway asks the upstream whether an operation with an unknown outcome was
//! executed. `document.rs` explains the `table!` declarations.

use std::borrow::Cow;
use std::time::Duration;

use oncegate_config::form::Form;
use oncegate_config::reader::{At, List, Named, Node, Read};
use oncegate_config::scalar::{OneOrMore, parsed};
use oncegate_config::table::table;
use serde_json::json;

use crate::matching::path;
use crate::responses::settle::StatusPattern;
use crate::routes::probe::ProbeResponse;
use crate::routes::template::{Piece, Template};
use crate::values::json::{JsonPointer, JsonScalar};
use crate::values::method::Method;

table! {
    /// `[route.probe]`
    ProbeDocument {
        /// A plugin that builds the probe request and interprets the response. It must be built for
        /// the WIT world `probing`. If you set this, leave out `method`, `path`, `completed` and
        /// `never_happened`.
        "plugin" => plugin: At<String> { see "[Probes](probes.md)"; example "payment-state"; },
        /// `GET` or `HEAD`.
        "method" => method: Method { default "GET"; },
        /// The path and query of the probe request, with placeholders.
        "path" => path: ProbePath {
            absent "required without `plugin`";
            example "/payments/{key}";
        },
        /// Headers of the probe request, with placeholders.
        "headers" => headers: Named<TemplateText> {
            default {};
            example { "Authorization": "Bearer {secret.probe_token}" };
        },
        /// The timeout of one probe. While a client is waiting, it is at most half of
        /// `answer_within`.
        "timeout" => timeout: Duration {
            default "2s";
            from "10ms" to "30s";
        },
        /// How long your API may work on a request after the gateway has stopped waiting. The
        /// gateway accepts a "never happened" result only from a probe that was sent after this
        /// time.
        "after" => after: Duration {
            absent "the upstream's timeout";
            from "0s" to "1h";
            see "[Probes](probes.md)";
            example "60s";
        },
        /// Responses which mean that the operation was executed.
        "completed" => completed: OneOrMore<At<ProbeRuleDocument>> {
            absent "required, unless there is `never_happened` or `plugin`";
            example { "status": [200] };
        },
        /// Responses which mean that the operation was not executed, and will not be.
        "never_happened" => never_happened: OneOrMore<At<ProbeRuleDocument>> {
            absent "required, unless there is `completed` or `plugin`";
            example { "status": [404] };
        },
        /// What a retry gets when the operation was executed. With `"none"` the client is told that
        /// the operation is done. With `"probe"` it gets the response to the probe.
        "answer" => response: ProbeResponse { default "none"; },
        /// How many probes the gateway sends in the background. With 0, only a client's retry
        /// triggers a probe.
        "tries" => tries: usize {
            default 8;
            from 0 to 100;
        },
        /// The delay before the first background probe. It doubles with each try, up to 5m. It is
        /// also the shortest interval between two probes that retries trigger.
        "pause" => pause: Duration {
            default "1s";
            from "10ms" to "5m";
        },
    }
}

table! {
    /// `completed` and `never_happened` of a route's probe
    ProbeRuleDocument {
        /// The response has one of these statuses. Statuses which mean that the probe itself failed
        /// are not allowed (401, 403, 407, 408, 421, 425, 429, 5xx).
        "status" => status: List<At<StatusPattern>> {
            required "";
            example [200];
        },
        /// If this is set, the response must also be JSON and have the value of `equals` at this
        /// JSON pointer.
        "pointer" => pointer: JsonPointer { example "/state"; },
        /// The value at `pointer`.
        "equals" => equals: JsonScalar { example "booked"; },
    }
}

/// The template of a header value.
#[derive(Clone)]
pub(crate) struct TemplateText(pub(crate) Template);

/// Hides the text, which may contain a credential.
impl std::fmt::Debug for TemplateText {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("TemplateText")
    }
}

/// The error never quotes the value.
impl Read for TemplateText {
    fn read(node: &Node<'_>) -> Option<Self> {
        match node.value.as_str().map(Template::parse) {
            Some(Ok(template)) => Some(Self(template)),
            Some(Err(rule)) => node.refuse(rule),
            None => node.refuse("must be text"),
        }
    }

    fn form() -> Form {
        Form::new("text", json!({ "type": "string" })).plural("texts")
    }
}

/// The template of a path.
#[derive(Clone, Debug)]
pub(crate) struct ProbePath(pub(crate) Template);

impl Read for ProbePath {
    fn read(node: &Node<'_>) -> Option<Self> {
        let template = parsed(node, "a path such as \"/payments/{key}\"", Template::parse)?;
        // Return the template even after an error, so that the rest of the probe is still checked.
        check_path(&template, node);
        Some(Self(template))
    }

    fn form() -> Form {
        Form::text("path", "^/")
    }
}

/// Checks that the path is canonical once its placeholders are filled in.
fn check_path(template: &Template, node: &Node<'_>) {
    let mut sample = String::new();
    for piece in template.pieces() {
        match piece {
            Piece::Text(text) => sample.push_str(text),
            Piece::Key | Piece::Scope | Piece::Fence | Piece::Operation => sample.push('x'),
            Piece::QuotedKey => {
                node.refuse::<()>("must not contain {quoted_key}, which is for headers only");
                sample.push('x');
            }
            Piece::Secret(_) => {
                node.refuse::<()>(
                    "must not contain a secret, because paths are logged: put it into a header",
                );
                sample.push('x');
            }
        }
    }
    let (without_query, query) = sample.split_once('?').unwrap_or((&sample, ""));
    let allowed = |byte: u8| byte.is_ascii_graphic() && !b"\"#<>\\^`{|}".contains(&byte);
    let canonical = matches!(path::canonical(without_query), Ok(Cow::Borrowed(_)));
    if !without_query.starts_with('/') || !canonical || !query.bytes().all(allowed) {
        node.refuse::<()>(
            "must be a path such as \"/payments/{key}\", with or without a query, and without `..`, `//` or spaces",
        );
    }
}
