//! The probe of a route: the request that queries the upstream about an unknown outcome, and the
//! rules that interpret its response.
//!
//! The request is a template. The server fills in the placeholders.

use std::fmt;
use std::time::Duration;

use oncegate_config::scalar::choices;

use crate::responses::settle::StatusPattern;
use crate::routes::template::Template;
use crate::values::json::JsonPointer;

/// A validated `[route.probe]`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Probe {
    /// What builds the request and interprets the response.
    pub asking: ProbeSource,
    /// The request headers.
    pub headers: Vec<ProbeHeader>,
    /// The timeout of one probe.
    pub timeout: Duration,
    /// How long an outcome must have been unknown before "never happened" is trusted. Until then
    /// the original request may still be in transit or running.
    pub after: Duration,
    /// What is stored if the probe finds that the operation has completed.
    pub response: ProbeResponse,
    /// The number of background probes. With 0, only retries trigger a probe.
    pub tries: u32,
    /// The delay before the first background probe. It doubles after each try.
    pub pause: Duration,
}

/// What builds the request of a probe and interprets its response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ProbeSource {
    /// Rules in the policy.
    Route(ProbeRules),
    /// A plugin, by its name in the policy.
    Plugin(String),
}

impl ProbeSource {
    /// The name of the plugin, if there is one.
    pub fn plugin(&self) -> Option<&str> {
        match self {
            Self::Route(_) => None,
            Self::Plugin(name) => Some(name),
        }
    }
}

/// The request of a probe, and the rules for its response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProbeRules {
    /// `GET` or `HEAD`, because a probe must have no side effects.
    pub method: String,
    /// Path and query. The values of placeholders are percent-encoded.
    pub path: Template,
    /// A response that matches one of these rules means "completed".
    pub completed: Vec<ProbeRule>,
    /// A response that matches one of these rules means "never happened".
    pub never_happened: Vec<ProbeRule>,
}

/// Whether this status means that the probe itself failed. It then says nothing about the key.
pub fn is_probe_failure(status: u16) -> bool {
    (500..600).contains(&status) || [401, 403, 407, 408, 421, 425, 429].contains(&status)
}

/// A request header of a probe.
#[derive(Clone, PartialEq, Eq)]
pub struct ProbeHeader {
    /// The name, in lower case.
    pub name: String,
    /// The value. It may contain a credential, so `Debug` omits it.
    pub value: Template,
}

impl fmt::Debug for ProbeHeader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ProbeHeader({})", self.name)
    }
}

/// A condition on the response to a probe.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProbeRule {
    /// The status must match one of these. Never empty.
    pub status: Vec<StatusPattern>,
    /// An additional condition on the JSON body.
    pub body: Option<ProbeValue>,
}

/// A value that a JSON body must contain.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProbeValue {
    /// The location in the body.
    pub pointer: JsonPointer,
    /// The expected string, number or boolean.
    pub equals: serde_json::Value,
}

/// What is stored if a probe finds that the operation has completed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProbeResponse {
    /// The response to the probe, which is then replayed to retries.
    Probe,
    /// No response. A retry learns only that the operation has completed.
    Nothing,
}

choices! {
    ProbeResponse { "probe" => Probe, "none" => Nothing }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_header_does_not_print_its_value() {
        let value = Template::parse("Bearer hunter2").expect("a template");
        let header = ProbeHeader { name: "authorization".to_owned(), value };
        assert!(!format!("{header:?}").contains("hunter2"));
    }
}
