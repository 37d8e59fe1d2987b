//! Converts the values of settings to text for a *profile*: the list of settings that gateways on one store
//! compare with each other. The text looks like `Debug` output, because releases up to 0.4.0 store that.
//!
//! **The quoted names are a stored format.** They stay when a type, a variant or a field is renamed.

use std::collections::BTreeMap;
use std::time::Duration;

use http::{HeaderMap, HeaderName, HeaderValue};
use oncegate_core::{Meaning, OnUnknown};

use crate::definitions::authenticator::PrincipalSource;
use crate::definitions::credentials::JwtAlgorithm;
use crate::definitions::endpoint::{Balance, HealthCheck, Protocol};
use crate::definitions::plugin::{FormerComponent, FormerVersion};
use crate::definitions::verify::{SignatureScheme, Verify};
use crate::matching::path::AmbiguousPaths;
use crate::responses::contract::{Contract, RefusalRule, RefusalSelector};
use crate::responses::problem_form::{
    BodyPiece, BodyTemplate, ProblemForm, ProblemPart, ProblemTemplate, Syntax,
};
use crate::responses::rpc_status::RpcStatus;
use crate::responses::settle::{SettleTable, StatusPattern};
use crate::responses::stream::{ClientStreams, OnDisconnect, StreamSettings, StreamedResponses};
use crate::routes::guard::{InFlight, MissingKey, Mode, OnPluginError, OnStoreError};
use crate::routes::key_rule::ScopeSource;
use crate::routes::probe::{
    Probe, ProbeHeader, ProbeResponse, ProbeRule, ProbeRules, ProbeSource, ProbeValue,
};
use crate::routes::scope_fallback::ScopeFallback;
use crate::routes::template::{Piece, Template};
use crate::values::headers::{HeaderPattern, ReplayDrop};
use crate::values::json::JsonPointer;

/// A value that gateways compare.
pub trait ProfileText {
    /// The value as text, which must be the same in every release. Strings are in quotes, and may hold a
    /// secret.
    fn profile_text(&self) -> String;
}

/// Implements `ProfileText` for structs, as `Name { key: value }`. Each entry pairs a stored name with a Rust
/// name.
macro_rules! structs {
    ($($name:literal: $type:ident { $($key:literal: $field:ident),+ $(,)? })+) => {$(
        impl ProfileText for $type {
            fn profile_text(&self) -> String {
                let Self { $($field),+ } = self;
                [$name, &members(&[$(($key, $field.profile_text())),+])].concat()
            }
        }
    )+};
}

/// Implements `ProfileText` for enums, as `Name`, `Name(value)` or `Name { key: value }`.
macro_rules! enums {
    ($($type:ident {
        $($name:literal: $variant:ident $(($value:ident))? $({ $($key:literal: $field:ident),+ })?),+ $(,)?
    })+) => {$(
        impl ProfileText for $type {
            fn profile_text(&self) -> String {
                match self {$(
                    Self::$variant $(($value))? $({ $($field),+ })? => [
                        $name,
                        $("(", &$value.profile_text(), ")",)?
                        $(&members(&[$(($key, $field.profile_text())),+]),)?
                    ].concat(),
                )+}
            }
        }
    )+};
}

/// Implements `ProfileText` with the type's own `Debug` output. If a library changes that output, the server's
/// test of the profile fails.
macro_rules! plain {
    ($($type:ty),+) => {$(
        impl ProfileText for $type {
            fn profile_text(&self) -> String {
                format!("{self:?}")
            }
        }
    )+};
}

plain!(bool, u16, u32, usize, [u8; 32], &str, String, Duration);
plain!(HeaderName, HeaderValue, HeaderMap, serde_json::Value);

/// The entries are joined without brackets, so that a single entry has the text that release 0.5.0 stores.
impl ProfileText for ScopeFallback {
    fn profile_text(&self) -> String {
        self.sources.iter().map(ProfileText::profile_text).collect::<Vec<_>>().join(", ")
    }
}

structs! {
    "SettleTable": SettleTable {
        "configured": configured, "named": named, "plugin": plugin, "keep": keep,
        "require_evidence": require_evidence, "release_refusals": release_refusals,
    }
    "Probe": Probe {
        "asking": asking, "headers": headers, "timeout": timeout, "after": after, "answer": response,
        "tries": tries, "pause": pause,
    }
    "ProbeRules": ProbeRules {
        "method": method, "path": path, "completed": completed, "never_happened": never_happened,
    }
    "ProbeRule": ProbeRule { "status": status, "body": body }
    "ProbeValue": ProbeValue { "pointer": pointer, "equals": equals }
    "Template": Template { "pieces": pieces }
    "JsonPointer": JsonPointer { "text": text, "steps": steps }
    "StreamSettings": StreamSettings {
        "answers": responses, "on_disconnect": on_disconnect, "continue_for": continue_for,
        "continue_size": continue_size, "idle_timeout": idle_timeout,
        "client_streams": client_streams,
    }
    "ReplayDrop": ReplayDrop { "patterns": patterns, "keep": keep }
    "ProblemTemplate": ProblemTemplate { "media_type": media_type, "body": body }
    "BodyTemplate": BodyTemplate { "syntax": syntax, "pieces": pieces }
    "Contract": Contract {
        "echo": echo, "should_retry": should_retry, "repeatability": repeatability,
        "refusals": refusals,
    }
    "RefusalRule": RefusalRule { "status": status, "code": code, "kind": kind, "headers": headers }
    "HealthCheck": HealthCheck { "path": path, "interval": interval, "timeout": timeout }
    "Verify": Verify { "scheme": scheme, "secrets": secrets, "tolerance": tolerance }
}

enums! {
    MissingKey { "Reject": Reject, "Forward": Forward }
    InFlight { "Conflict": Conflict, "Wait": Wait(limit) }
    OnStoreError { "Reject": Reject, "Forward": Forward }
    OnPluginError { "Reject": Reject, "Next": Next, "Forward": Forward }
    Mode { "Enforce": Enforce, "Shadow": Shadow }
    OnUnknown { "Hold": Hold, "Retry": Retry }
    ScopeSource {
        "Principal": Principal { "auth": auth, "of": of }, "Header": Header(name),
        "Cookie": Cookie { "header": header, "cookie": cookie }, "Shared": Shared,
    }
    AmbiguousPaths { "Check": Check, "Allow": Allow, "Refuse": Refuse }
    StatusPattern { "Code": Code(status), "Class": Class(digit) }
    Meaning { "Store": Store, "Release": Release, "Unknown": Unknown }
    ProbeSource { "Route": Route(rules), "Plugin": Plugin(name) }
    ProbeResponse { "Probe": Probe, "Nothing": Nothing }
    Piece {
        "Text": Text(text), "Key": Key, "QuotedKey": QuotedKey, "Scope": Scope, "Fence": Fence,
        "Operation": Operation, "Secret": Secret(name),
    }
    StreamedResponses { "ByType": ByType, "All": All, "None": None }
    OnDisconnect { "Continue": Continue, "Cancel": Cancel }
    ClientStreams { "Buffer": Buffer, "Refuse": Refuse }
    HeaderPattern { "Exact": Exact(name), "Around": Around { "prefix": prefix, "suffix": suffix } }
    ProblemForm { "Problem": Problem, "Error": Error, "Template": Template(template) }
    Syntax { "Json": Json, "Xml": Xml }
    BodyPiece { "Text": Text(text), "Part": Part { "part": part, "is_quoted": is_quoted } }
    ProblemPart {
        "Type": Type, "Title": Title, "Detail": Detail, "Status": Status, "Code": Code,
        "Retry": Retry,
    }
    RefusalSelector { "Class": Class(digit), "Status": Status(status), "Code": Code(code) }
    Balance { "RoundRobin": RoundRobin, "LeastRequests": LeastRequests }
    Protocol { "Http1": Http1, "Http2": Http2 }
    FormerComponent { "Builtin": Builtin(name), "Sha256": Sha256(digest) }
    SignatureScheme {
        "Standard": Standard, "Stripe": Stripe, "GitHub": GitHub, "Shopify": Shopify,
        "Slack": Slack, "Square": Square { "url": url },
    }
    JwtAlgorithm {
        "Rs256": Rs256, "Rs384": Rs384, "Rs512": Rs512, "Ps256": Ps256, "Ps384": Ps384,
        "Ps512": Ps512, "Es256": Es256, "Es384": Es384, "EdDsa": EdDsa,
    }
}

impl ProfileText for RpcStatus {
    fn profile_text(&self) -> String {
        format!("RpcStatus({})", self.0)
    }
}

/// A JSON pointer is left out here, because gateways compare it in the key rule of each route that uses it.
impl ProfileText for PrincipalSource {
    fn profile_text(&self) -> String {
        match self {
            Self::Header(name) => name.profile_text(),
            Self::Json(_) => "".profile_text(),
        }
    }
}

/// It leaves out `new_version`, which gateways of 0.8.0 do not have in their profiles.
impl ProfileText for FormerVersion {
    fn profile_text(&self) -> String {
        let Self { component, config_json, new_version: _ } = self;
        let fields =
            [("component", component.profile_text()), ("config_json", config_json.profile_text())];
        ["FormerVersion", &members(&fields)].concat()
    }
}

/// The value is left out, because it may be a credential.
impl ProfileText for ProbeHeader {
    fn profile_text(&self) -> String {
        format!("ProbeHeader({})", self.name)
    }
}

impl<T: ProfileText> ProfileText for Option<T> {
    fn profile_text(&self) -> String {
        self.as_ref()
            .map_or_else(|| "None".to_owned(), |value| format!("Some({})", value.profile_text()))
    }
}

impl<A: ProfileText, B: ProfileText> ProfileText for (A, B) {
    fn profile_text(&self) -> String {
        format!("({}, {})", self.0.profile_text(), self.1.profile_text())
    }
}

impl<T: ProfileText> ProfileText for Vec<T> {
    fn profile_text(&self) -> String {
        format!("[{}]", joined(self.iter().map(T::profile_text)))
    }
}

impl<K: ProfileText, V: ProfileText> ProfileText for BTreeMap<K, V> {
    fn profile_text(&self) -> String {
        let entry =
            |(key, value): (&K, &V)| format!("{}: {}", key.profile_text(), value.profile_text());
        format!("{{{}}}", joined(self.iter().map(entry)))
    }
}

fn members(all: &[(&str, String)]) -> String {
    format!(" {{ {} }}", joined(all.iter().map(|(name, text)| format!("{name}: {text}"))))
}

fn joined(texts: impl Iterator<Item = String>) -> String {
    texts.collect::<Vec<_>>().join(", ")
}
