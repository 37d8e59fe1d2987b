//! An example of a protocol plugin: SOAP 1.1 and 1.2 with WS-Addressing. The gateway knows nothing about XML,
//! and relies on the five exports below:
//!
//! - `derive` finds the key, by default the envelope's `MessageID`, and makes the fingerprint.
//! - `interpret` says whether a SOAP fault is stored, frees the key, or leaves the outcome unknown.
//! - `refuse` writes a refusal of the gateway as a SOAP fault.
//! - `remember` saves the first request's `MessageID`, and `adapt` replaces it in a replay by that of the
//!   retry.

mod envelope;
mod fault;

use envelope::{Envelope, Leaf, Name, SOAP_1_1, SOAP_1_2, is_utf_8};
use oncegate_client_key::{ClientKey, Syntax};
use oncegate_plugin_sdk::body::BodyError;
use oncegate_plugin_sdk::protocol::{
    Adapt, Edit, GatewayRefusal, Interpret, Interpretation, Refuse, Remember, Replay, Response,
    interpretation,
};
use oncegate_plugin_sdk::{
    Config, Decision, KeySource, Manifest, Meaning, Part, Plugin, Problem, answer, bad_request,
    body, export, manifest, request, tools, track,
};
use quick_xml::escape::escape;

/// The longest key that the gateway accepts.
const KEY_BYTES_MAX: usize = 255;

/// The longest `MessageID` that is repeated in a response.
const MESSAGE_ID_BYTES_MAX: usize = 2048;

struct Soap {
    source: Source,
    /// What happens to the key after a fault that blames the request: `Client` in SOAP 1.1, `Sender` in SOAP
    /// 1.2.
    sender_faults: Meaning,
}

/// Where the key is.
enum Source {
    MessageId,
    Header(ClientKey),
    Element(Name),
}

impl Plugin for Soap {
    fn configure(config: &str) -> Result<(Self, Manifest), Vec<Problem>> {
        let mut config = Config::read(config)?;
        let (source, asked) = read_source(&mut config);
        let sender_faults = match config.text("sender_faults").as_deref() {
            None | Some("store") => Meaning::Store,
            Some("release") => Meaning::Release,
            Some(_) => {
                config.problem("/sender_faults", "must be \"store\" or \"release\"");
                Meaning::Store
            }
        };
        config.finish()?;
        let manifest = manifest("soap", env!("CARGO_PKG_VERSION")).reads_body().decodes_body();
        Ok((Self { source, sender_faults }, manifest.asks_for(asked)))
    }

    fn derive(&self) -> Result<Decision, String> {
        let content_type = body::content_type().unwrap_or_default();
        if parameter(&content_type, "charset").is_some_and(|name| !is_utf_8(name)) {
            return Ok(bad_request("malformed-envelope", "The charset must be UTF-8."));
        }
        if content_type.to_ascii_lowercase().starts_with("multipart/") {
            let rule = "This route does not support attachments (MTOM). Send a plain envelope.";
            return Ok(bad_request("malformed-envelope", rule));
        }
        let element = match &self.source {
            Source::Element(name) => Some(name),
            Source::MessageId | Source::Header(_) => None,
        };
        let envelope = Envelope::read(&read_all(body::read), element);
        if let Some(rule) = envelope.error {
            return Ok(bad_request("malformed-envelope", rule));
        }
        let mut decision = match &self.source {
            Source::MessageId => key_in(&envelope.message_ids),
            Source::Element(_) => key_in(&envelope.keys),
            Source::Header(key) => key.decide(&request::header_values(&key.header)),
        };
        if let Decision::Track(tracking) = &mut decision {
            // The *action* names the operation. It can be in the header `SOAPAction`, in a parameter of
            // `Content-Type`, or in the envelope. A server may use any of the three, so the fingerprint has
            // all.
            let soap_action = request::header("soapaction").unwrap_or_default();
            let action = parameter(&content_type, "action").unwrap_or_default();
            let in_envelope = envelope.actions.iter().map(|action| action.text.as_str());
            let actions = [soap_action.trim_matches('"'), action].into_iter().chain(in_envelope);
            let actions = actions.collect::<Vec<_>>().join("\n");
            let digest = |bytes: &[u8]| Part::Bytes(tools::sha256(bytes));
            tracking.fingerprint =
                vec![Part::Path, Part::Query, digest(actions.as_bytes()), digest(&envelope.body)];
        }
        Ok(decision)
    }
}

impl Interpret for Soap {
    /// SOAP 1.1 sends every fault with status 500, so the status alone would make each one unknown.
    fn interpret(&self) -> Result<Option<Interpretation>, String> {
        // These statuses (not authenticated, forbidden, rate limit) say more than a fault that comes with them,
        // so the route's settings for the status decide.
        if [401, 403, 429].contains(&answer::status()) {
            return Ok(None);
        }
        let envelope = Envelope::read_start(&read_all(answer::read));
        let meaning = envelope.is_fault.then(|| fault::meaning(&envelope, self.sender_faults));
        Ok(meaning.map(|meaning| interpretation(meaning, true)))
    }
}

impl Refuse for Soap {
    fn refuse(&self, why: &GatewayRefusal) -> Result<Option<Response>, String> {
        // Refusals about credentials stay ordinary HTTP errors.
        if [401, 403].contains(&why.status) {
            return Ok(None);
        }
        let envelope = Envelope::read_start(&read_all(body::read));
        let content_type = body::content_type().unwrap_or_default().to_ascii_lowercase();
        // The fallback for an envelope whose SOAP version cannot be read.
        let version_by_media_type =
            if content_type.contains("soap+xml") { SOAP_1_2 } else { SOAP_1_1 };
        let relates_to = envelope.addressing.zip(message_id(&envelope));
        Ok(Some(fault::write(why, envelope.version.unwrap_or(version_by_media_type), relates_to)))
    }
}

impl Remember for Soap {
    fn remember(&self) -> Result<Vec<u8>, String> {
        let envelope = Envelope::read_start(&read_all(body::read));
        Ok(message_id(&envelope).unwrap_or_default().into())
    }
}

impl Adapt for Soap {
    /// A response refers to its request by repeating the `MessageID` in `RelatesTo`. This replaces the first
    /// request's id there by that of the retry. If the retry has no id, the element is removed.
    fn adapt(&self, about: &Replay) -> Result<Vec<Edit>, String> {
        let retry = Envelope::read_start(&read_all(body::read));
        let id = message_id(&retry);
        if about.remembered.is_empty() || id.map(str::as_bytes) == Some(&about.remembered) {
            return Ok(Vec::new());
        }
        let edit = |relates_to: &Leaf| {
            let (range, text) = match id {
                Some(id) => (&relates_to.inner, escape(id).into_owned()),
                None => (&relates_to.outer, String::new()),
            };
            Edit::Splice((range.start as u64, range.len() as u64, text.into()))
        };
        let stored = Envelope::read_start(&read_all(answer::read));
        let refers_to_first_request =
            |relates_to: &&Leaf| relates_to.text.as_bytes() == about.remembered;
        Ok(stored.relates_to.iter().filter(refers_to_first_request).map(edit).collect())
    }
}

export!(Soap, interpret, refuse, remember, adapt);

/// The source of the key, and what to tell a client that sends none.
fn read_source(config: &mut Config) -> (Source, String) {
    match (config.text("header"), config.text("element")) {
        (None, None) => (Source::MessageId, "the WS-Addressing header MessageID".into()),
        (Some(header), element) => {
            let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
            if header.is_empty() || !header.bytes().all(is_allowed) {
                config.problem("/header", "is not a header name");
            }
            if element.is_some() {
                config.problem("/element", "cannot be set together with `header`");
            }
            let (syntax, max_bytes) = (Syntax::Lenient, KEY_BYTES_MAX);
            let key = ClientKey { header, required: false, syntax, max_bytes };
            let asked = key.asked();
            (Source::Header(key), asked)
        }
        (None, Some(element)) => {
            let name = element.strip_prefix('{').and_then(|rest| rest.split_once('}'));
            let (namespace, local) = name.unwrap_or_default();
            if local.is_empty() || local.contains([':', '/', ' ']) {
                let rule = "must be written as {namespace}name, or {}name without a namespace";
                config.problem("/element", rule);
            }
            (Source::Element((namespace.into(), local.into())), format!("the element {element}"))
        }
    }
}

/// The decision for all occurrences of the element that has the key. An empty element means "no key".
fn key_in(elements: &[Leaf]) -> Decision {
    match elements {
        [] => Decision::Pass,
        [key] if key.text.is_empty() => Decision::Pass,
        [key] if key.text.len() <= KEY_BYTES_MAX => track(KeySource::Client(key.text.clone())),
        [_] => bad_request("key-invalid", "The key is longer than 255 bytes."),
        _ => bad_request("key-invalid", "The envelope has the element with the key twice."),
    }
}

/// The first `MessageID`, if it can be written into a response: it is not empty or too long, and has neither
/// control characters nor the two other characters that XML forbids.
fn message_id(envelope: &Envelope) -> Option<&str> {
    let id = envelope.message_ids.first()?.text.as_str();
    let is_text = !id.contains(|c: char| c.is_control() || matches!(c, '\u{fffe}' | '\u{ffff}'));
    (is_text && (1..=MESSAGE_ID_BYTES_MAX).contains(&id.len())).then_some(id)
}

/// A parameter of a `Content-Type`, without quotes.
fn parameter<'a>(content_type: &'a str, name: &str) -> Option<&'a str> {
    let mut parameters = content_type.split(';').filter_map(|pair| pair.split_once('='));
    let (_, value) = parameters.find(|(known, _)| known.trim().eq_ignore_ascii_case(name))?;
    Some(value.trim().trim_matches('"'))
}

/// Reads a whole body in pieces, with `body::read` or `answer::read`. The result is empty if the body is larger
/// than the gateway keeps.
fn read_all(read: fn(u64, u32) -> Result<Vec<u8>, BodyError>) -> Vec<u8> {
    let mut bytes = Vec::new();
    while let Some(more) = read(bytes.len() as u64, u32::MAX).ok().filter(|more| !more.is_empty()) {
        bytes.extend(more);
    }
    bytes
}
