//! `builtin:grpc`: takes the key from a field of the request message or from metadata, for gRPC, gRPC-Web and
//! Connect.
//!
//! The gateway removes the message's framing and compression, and handles statuses and refusals. This plugin
//! reads the message. If it cannot parse a message that may contain a key, it refuses the call, because
//! reporting "no key" could let the gateway forward the call unprotected.

mod settings;
mod wire;

use oncegate_plugin_sdk::body::{self, BodyError};
use oncegate_plugin_sdk::{
    Decision, KeySource, Manifest, Part, Plugin, Problem, bad_request, export, manifest, request,
    tools, track, words,
};
use settings::Settings;
use wire::{Message, WireError};

/// The longest key that the gateway accepts.
const KEY_BYTES_MAX: usize = 255;

/// The most bytes that one call of `tools::sha256` can pass to the gateway. Changing this value changes the
/// fingerprints of large messages.
const HASHED_BYTES_MAX: usize = 2 << 20;

struct Grpc(Settings);

/// The key in a message, if it has one, and the part that represents the message in the fingerprint.
type Content = (Option<String>, Part);

/// The code and the detail of a refusal.
type Refused = (&'static str, &'static str);

const KEY_INVALID: Refused =
    ("key-invalid", "The key's field must be a string of at most 255 bytes, or 125 binary bytes.");

impl Plugin for Grpc {
    fn configure(config: &str) -> Result<(Self, Manifest), Vec<Problem>> {
        let settings = Settings::read(config)?;
        let manifest = manifest("grpc", env!("CARGO_PKG_VERSION")).reads_message();
        let manifest = settings.bounds.needed(manifest).asks_for(settings.asked());
        Ok((Self(settings), manifest))
    }

    fn derive(&self) -> Result<Decision, String> {
        let settings = &self.0;
        let by_header = match &settings.header {
            Some(key) => key.decide(&request::header_values(&key.header)),
            None => Decision::Pass,
        };
        // Only the header can have a key, and it has no valid one. So the message need not be read.
        if settings.field.is_none() && !matches!(by_header, Decision::Track(_)) {
            return Ok(self.or_missing(by_header));
        }
        let (family, codec) = media_type(&body::content_type().unwrap_or_default());
        let (key, message) = match self.content(&codec, by_header != Decision::Pass) {
            Ok(content) => content,
            Err((code, detail)) => return Ok(bad_request(code, detail)),
        };
        // A key in the message takes precedence over the header.
        let mut decision = key.map_or(by_header, |key| track(KeySource::Client(key)));
        if let Decision::Track(tracking) = &mut decision {
            // The stored response has the first call's protocol and codec, so a retry must use the same ones.
            tracking.fingerprint = vec![Part::Path, Part::Text(family), Part::Text(codec), message];
        }
        Ok(settings.bounds.apply(self.or_missing(decision), words::is_absent))
    }
}

export!(Grpc);

impl Grpc {
    /// Turns "no key" into a refusal if the setting `required` is on.
    fn or_missing(&self, decision: Decision) -> Decision {
        match decision == Decision::Pass && self.0.required {
            true => bad_request("key-missing", format!("Send a key in {}.", self.0.asked())),
            false => decision,
        }
    }

    /// Reads the request message. `has_header` says whether the key header was sent. If so, a message in which
    /// the plugin cannot look for a key is accepted, and only compared.
    fn content(&self, codec: &str, has_header: bool) -> Result<Content, Refused> {
        let Ok(size) = body::size() else {
            // The body is not exactly one readable message; for example, the route has buffered a call with
            // several. With a key header, such a body is compared as it was sent.
            let rule = "The call must have exactly one complete message, in a known compression.";
            return has_header
                .then_some((None, Part::BodyBytes))
                .ok_or(("malformed-message", rule));
        };
        match (codec, &self.0.json_field) {
            ("proto", _) => self.protobuf(size),
            ("json", Some(names)) => Ok((json_key(names)?, Part::BodyJson)),
            ("json", None) if has_header => Ok((None, Part::BodyJson)),
            _ if has_header => Ok((None, Part::BodyBytes)),
            _ => Err((
                "codec-unsupported",
                "This route reads the key only from binary protobuf. Use that codec.",
            )),
        }
    }

    fn protobuf(&self, size: u64) -> Result<Content, Refused> {
        const MALFORMED: Refused = ("malformed-message", "The message is not valid protobuf.");
        let mut bytes = Vec::with_capacity(usize::try_from(size).unwrap_or_default());
        while (bytes.len() as u64) < size {
            bytes.extend(body::read(bytes.len() as u64, u32::MAX).map_err(|_| MALFORMED)?);
        }
        let message = Message::read(&bytes, &self.0.rules).map_err(|error| match error {
            WireError::Malformed => MALFORMED,
            WireError::KeyType => KEY_INVALID,
            WireError::TooManyPieces => (
                "malformed-message",
                "A message may have at most 100000 fields and entries of unordered fields.",
            ),
        })?;
        let key = key_text(message.key.unwrap_or_default())?;
        Ok((key, Part::Bytes(digest(&message.canonical))))
    }
}

/// The SHA-256 of a message. A message that is too large for one call is hashed in pieces, whose digests are
/// concatenated.
fn digest(message: &[u8]) -> Vec<u8> {
    match message.len() <= HASHED_BYTES_MAX {
        true => tools::sha256(message),
        false => message.chunks(HASHED_BYTES_MAX / 2).flat_map(tools::sha256).collect(),
    }
}

/// Splits a `Content-Type` into protocol and codec: `application/grpc-web+proto` gives `grpc-web` and `proto`.
fn media_type(content_type: &str) -> (String, String) {
    let essence = content_type.split(';').next().unwrap_or_default().trim().to_ascii_lowercase();
    let subtype = essence.strip_prefix("application/").unwrap_or(&essence);
    let (family, codec) = match subtype.split_once('+') {
        Some(both) => both,
        // Without a suffix, gRPC and gRPC-Web use protobuf.
        None if subtype.starts_with("grpc") => (subtype, "proto"),
        // A unary Connect call has only the codec, as in `application/json`.
        None => ("unary", subtype),
    };
    let codec = if ["protobuf", "x-protobuf"].contains(&codec) { "proto" } else { codec };
    (family.into(), codec.into())
}

/// Converts the bytes of the key's field to a key. An empty field means "no key", because proto3 cannot
/// distinguish it from an absent one. A value that is not printable ASCII, such as a binary UUID, is written in
/// hexadecimal.
fn key_text(bytes: &[u8]) -> Result<Option<String>, Refused> {
    if bytes.len() > KEY_BYTES_MAX {
        return Err(KEY_INVALID);
    }
    let key = match bytes.iter().all(|byte| (b' '..=b'~').contains(byte)) {
        true => String::from_utf8_lossy(bytes).into_owned(),
        false => format!("hex:{}", tools::hex(bytes)),
    };
    match key.len() {
        0 => Ok(None),
        1..=KEY_BYTES_MAX => Ok(Some(key)),
        _ => Err(KEY_INVALID),
    }
}

/// Finds the key in a JSON message. `names` is the path to its field. Protobuf's JSON mapping accepts each name
/// both as in the `.proto` file and in lowerCamelCase.
fn json_key(names: &[String]) -> Result<Option<String>, Refused> {
    const MALFORMED: Refused =
        ("malformed-message", "The message must be valid JSON that has each field once.");
    // The hash is not needed: this call makes the gateway parse the whole message strictly. After it,
    // `TooLarge` can only mean a large value, and not deep nesting.
    body::json_sha256().map_err(|_| MALFORMED)?;
    let mut pointer = String::new();
    for name in names {
        // Try both spellings, which may be equal, and keep those that exist. An error such as `TooLarge` means
        // that the field exists.
        let mut found = vec![format!("{pointer}/{name}"), format!("{pointer}/{}", camel(name))];
        found.dedup();
        found.retain(|pointer| body::json(pointer) != Ok(None));
        match (found.pop(), found.is_empty()) {
            (None, _) => return Ok(None),
            (Some(only), true) => pointer = only,
            // The message has the field in both spellings.
            (Some(_), false) => return Err(MALFORMED),
        }
    }
    let text = body::json(&pointer).map_err(|_: BodyError| KEY_INVALID)?.unwrap_or_default();
    match serde_json::from_str(&text) {
        Ok(serde_json::Value::String(key)) => key_text(key.as_bytes()),
        Ok(serde_json::Value::Null) => Ok(None),
        _ => Err(KEY_INVALID),
    }
}

/// Converts `request_id` to `requestId`.
fn camel(name: &str) -> String {
    let mut words = name.split('_');
    let mut camel = words.next().unwrap_or_default().to_owned();
    for mut letters in words.map(str::chars) {
        camel.extend(letters.next().map(|first| first.to_ascii_uppercase()));
        camel.extend(letters);
    }
    camel
}
