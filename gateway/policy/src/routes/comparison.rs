//! How the bodies of two requests with one key are compared.

use crate::values::json::JsonPointer;

/// How bodies are compared.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BodyComparison {
    /// Byte for byte.
    Raw,
    /// As canonical JSON (RFC 8785), which ignores whitespace and the order of members.
    Json {
        /// The members that are not compared.
        ignore: Vec<JsonPointer>,
    },
    /// Part by part, ignoring the multipart boundary.
    Multipart,
    /// In the format that the request's `Content-Type` names.
    MediaType {
        /// The members of a JSON body that are not compared.
        ignore: Vec<JsonPointer>,
    },
}

impl BodyComparison {
    /// Its `mode` in a policy.
    pub fn name(&self) -> &'static str {
        match self {
            Self::Raw => "raw",
            Self::Json { .. } => "json",
            Self::Multipart => "multipart",
            Self::MediaType { .. } => "media-type",
        }
    }

    /// The members of a JSON body that are not compared.
    pub fn ignored(&self) -> &[JsonPointer] {
        match self {
            Self::Json { ignore } | Self::MediaType { ignore } => ignore,
            Self::Raw | Self::Multipart => &[],
        }
    }
}
