//! `builtin:webhook-id`: the key is the id that the sender of a webhook gives to its message.
//!
//! Senders deliver a message again until they get a success. The id stays the same. The timestamp and signature
//! headers change with every delivery, so they are never part of the fingerprint. This plugin does not verify
//! signatures: the upstream does that, or the gateway if the policy has `verify`.

mod sender;

use oncegate_plugin_sdk::words;
use oncegate_plugin_sdk::{
    Bounds, Config, Decision, EmptyValues, KeySource, Manifest, Part, Plugin, Problem, Tracking,
    bad_request, body, export, manifest, request, tracking,
};
use sender::{Id, SENDERS, Sender};

/// The longest key that the gateway accepts from any plugin.
const KEY_BYTES_MAX: usize = 255;

/// The plugin's settings.
#[derive(Debug, PartialEq)]
struct WebhookId {
    /// The sender that the setting `style` selects. That setting has no default.
    sender: &'static Sender,
    /// Whether a message without an id is refused. The default is `true`, because every sender includes the id.
    required: bool,
    /// The settings `scope` and `retention_ms`. Senders retry for days, so the retention should be that long.
    bounds: Bounds,
}

impl WebhookId {
    fn read(config: &str) -> Result<Self, Vec<Problem>> {
        let mut config = Config::read(config)?;
        let style = config.text("style").unwrap_or_default();
        let required = config.boolean("required").unwrap_or(true);
        let bounds = Bounds::read(&mut config);
        let sender = SENDERS.iter().find(|sender| sender.style == style);
        if sender.is_none() {
            let known: Vec<&str> = SENDERS.iter().map(|sender| sender.style).collect();
            config.problem("/style", &format!("must be one of: {}", known.join(", ")));
        }
        config.finish()?;
        // The fallback is never used: without a sender, `finish` has returned an error.
        Ok(Self { sender: sender.unwrap_or(&SENDERS[0]), required, bounds })
    }

    fn tracked(&self, key: KeySource) -> Decision {
        Decision::Track(Tracking { fingerprint: self.sender.fingerprint(), ..tracking(key) })
    }

    fn missing(&self) -> Decision {
        let asked = self.sender.asked();
        match self.required {
            true => bad_request("key-missing", format!("A message of this sender has {asked}.")),
            false => Decision::Pass,
        }
    }

    /// The decision for a sender that puts the id in the header `name`. `lines` are all lines of that header.
    fn by_header(&self, name: &str, lines: &[Vec<u8>]) -> Decision {
        match lines {
            [] => self.missing(),
            [line] => match id(line) {
                Some(id) => self.tracked(KeySource::Client(id)),
                None => bad_request(
                    "key-invalid",
                    format!("{name}: must be 1 to {KEY_BYTES_MAX} printable ASCII characters"),
                ),
            },
            _ => bad_request("key-invalid", format!("{name}: more than one line")),
        }
    }

    /// The decision for a sender that puts the id at `pointer` in the JSON body.
    fn by_member(&self, pointer: &str, is_absent: impl Fn(&Part) -> bool) -> Decision {
        let id = Part::JsonPointer(pointer.into());
        match is_absent(&id) {
            true => self.missing(),
            false => self.tracked(KeySource::Derived(vec![Part::Text("event".into()), id])),
        }
    }

    /// Adds the retention and the scope to a decision that has a key. The scope consists of the setting `scope`
    /// and, for most senders, the endpoint that the message was sent to. `authority` is the request's host and
    /// port.
    fn scoped(
        &self,
        decision: Decision,
        authority: &str,
        is_absent: impl Fn(&Part) -> bool,
    ) -> Decision {
        let decision = self.bounds.apply(decision, is_absent);
        let Decision::Track(tracking) = decision else { return decision };
        let scope = self.sender.scope(&tracking.scope, authority);
        Decision::Track(Tracking { scope, ..tracking })
    }
}

/// The id in a header line, if the gateway accepts it as a client's key: 1 to 255 printable ASCII characters.
fn id(line: &[u8]) -> Option<String> {
    let id = str::from_utf8(line).ok()?.trim_matches([' ', '\t']);
    let fits = (1..=KEY_BYTES_MAX).contains(&id.len());
    (fits && id.bytes().all(|byte| byte.is_ascii_graphic() || byte == b' ')).then(|| id.into())
}

/// Of Slack's messages, only events have an id. For another message, such as `app_rate_limited`, this returns
/// the reason to forward it without protection. `kind` is the body's field `type` as JSON text, with its
/// quotes.
///
/// A URL verification is always forwarded. The others are forwarded only if an id is `required`, where they
/// would otherwise be refused. Without that setting, the route's next plugin may find a key for them.
fn slack_notice(kind: &str, required: bool) -> Option<&'static str> {
    match kind {
        r#""url_verification""# => Some("Slack verifies the URL"),
        r#""event_callback""# => None,
        _ => required.then_some("a message of Slack that is no event"),
    }
}

/// Whether the body is a URL-encoded form. Slack sends commands and interactions as forms, often to the same
/// URL as its events, and never retries them.
fn is_form(content_type: &str) -> bool {
    let essence = content_type.split(';').next().unwrap_or_default();
    essence.trim().eq_ignore_ascii_case("application/x-www-form-urlencoded")
}

/// An empty id counts as missing, because all messages with an empty id would share one key.
fn is_absent_or_empty(id: &Part) -> bool {
    words::is_absent(id) || EmptyValues::default().leave_no_key(std::slice::from_ref(id))
}

impl Plugin for WebhookId {
    fn configure(config: &str) -> Result<(Self, Manifest), Vec<Problem>> {
        let plugin = Self::read(config)?;
        let manifest = manifest("webhook-id", env!("CARGO_PKG_VERSION")).reads_body();
        let manifest = plugin.bounds.needed(manifest).asks_for(plugin.sender.asked());
        Ok((plugin, manifest))
    }

    fn derive(&self) -> Result<Decision, String> {
        // Whether releases before 0.4.0 gave this request another key or scope, or none.
        let mut is_new_in_0_4 = false;
        let decision = match self.sender.id {
            Id::Header(names) => {
                let lines = names.iter().map(|name| (*name, request::header_values(name)));
                let mut sent = lines.filter(|(_, lines)| !lines.is_empty());
                // If none of the headers was sent, `lines` is empty, and the id counts as missing.
                let (name, lines) = sent.next().unwrap_or_default();
                // Earlier releases read only Shopify's headers that begin with `X-`.
                is_new_in_0_4 = name.starts_with("shopify-");
                self.by_header(name, &lines)
            }
            Id::Member(pointer) => self.by_member(pointer, is_absent_or_empty),
        };
        if !matches!(decision, Decision::Track(_)) && self.sender.style == "slack" {
            let reason = match body::json("/type") {
                Ok(kind) => kind.and_then(|kind| slack_notice(&kind, self.required)),
                // The body has no readable `type`, usually because it is not JSON.
                Err(_) => (self.required
                    && body::content_type().is_some_and(|kind| is_form(&kind)))
                .then_some("a command or interaction of Slack"),
            };
            if let Some(reason) = reason {
                return Ok(Decision::Bypass(reason.into()));
            }
        }
        let mut decision = self.scoped(decision, &request::authority(), words::is_absent);
        let Decision::Track(tracking) = &mut decision else { return Ok(decision) };
        // If several messages can share one id, the topic and the body tell them apart; see `Sender::topics`.
        let mut topics = self.sender.topics().iter().map(|name| Part::Header((*name).into()));
        if let Some(topic) = topics.find(|topic| !words::is_absent(topic)) {
            tracking.scope.extend([topic, Part::BodyBytes]);
            is_new_in_0_4 = true;
        }
        if is_new_in_0_4 {
            // The gateway then also reserves the records that earlier releases use for this request, so that a
            // gateway of such a release does not run it again.
            tracking.attributes.push(("key-since".into(), "0.4.0".into()));
        }
        Ok(decision)
    }
}

export!(WebhookId);

#[cfg(test)]
mod tests {
    use super::*;

    fn plugin(config: &str) -> WebhookId {
        WebhookId::read(config).expect("settings")
    }

    fn lines(lines: &[&str]) -> Vec<Vec<u8>> {
        lines.iter().map(|line| line.as_bytes().to_vec()).collect()
    }

    #[test]
    fn the_header_is_the_key_and_the_body_the_fingerprint() {
        let plugin = plugin(r#"{"style":"github"}"#);
        let decision = plugin.by_header("x-github-delivery", &lines(&[" 72d3162e-cc78 "]));
        let Decision::Track(tracking) = decision else { panic!("{decision:?}") };
        assert_eq!(tracking.key, KeySource::Client("72d3162e-cc78".into()));
        assert_eq!(tracking.fingerprint, [Part::BodyBytes]);
    }

    #[test]
    fn an_id_that_is_missing_or_no_key_is_refused() {
        let plugin = plugin(r#"{"style":"standard"}"#);
        let long = "k".repeat(KEY_BYTES_MAX + 1);
        for (sent, code) in [
            (&[][..], "key-missing"),
            (&[""], "key-invalid"),
            (&["a\u{e9}"], "key-invalid"),
            (&["a\tb"], "key-invalid"),
            (&["a", "a"], "key-invalid"),
            (&[long.as_str()], "key-invalid"),
        ] {
            let decision = plugin.by_header("webhook-id", &lines(sent));
            assert!(
                matches!(&decision, Decision::Reject(refusal) if refusal.code == code),
                "{sent:?}: {decision:?}"
            );
        }
        let optional = WebhookId { required: false, ..plugin };
        assert_eq!(optional.by_header("webhook-id", &[]), Decision::Pass);
    }

    #[test]
    fn an_event_has_its_id_in_the_body() {
        let plugin = plugin(r#"{"style":"stripe"}"#);
        let decision = plugin.by_member("/id", |_| false);
        let Decision::Track(tracking) = decision else { panic!("no key") };
        let id = Part::JsonPointer("/id".into());
        assert_eq!(tracking.key, KeySource::Derived(vec![Part::Text("event".into()), id]));
        let without = Part::JsonWithout(vec!["/pending_webhooks".into()]);
        assert_eq!(tracking.fingerprint, [without]);
        let decision = plugin.by_member("/id", |_| true);
        assert!(matches!(&decision, Decision::Reject(refusal) if refusal.code == "key-missing"));
    }

    #[test]
    fn a_key_belongs_to_the_endpoint_and_to_the_scope_of_the_policy() {
        let scope = |style: &str| {
            let config = format!(r#"{{"style":"{style}","scope":["header:X-Shop"]}}"#);
            let plugin = plugin(&config);
            let key = plugin.tracked(KeySource::Client("k".into()));
            let decision = plugin.scoped(key, "Hooks.example", |_| false);
            let Decision::Track(tracking) = decision else { panic!("{decision:?}") };
            tracking.scope
        };
        let shop = || Part::Header("x-shop".into());
        assert_eq!(scope("shopify"), [shop()]);
        let host = || Part::Text("hooks.example".into());
        let or = oncegate_plugin_sdk::or;
        assert_eq!(scope("standard"), [shop(), host(), Part::Path, Part::Query, or(), shop()]);
        let hook = Part::Header("x-github-hook-id".into());
        assert_eq!(scope("github"), [shop(), host(), Part::Path, Part::Query, hook, or(), shop()]);
    }

    #[test]
    fn mistakes_are_named() {
        for (config, expected) in [
            ("{}", &["/style"][..]),
            (r#"{"style":"Stripe"}"#, &["/style"]),
            (r#"{"style":"github","retention_ms":0,"header":"x"}"#, &["/retention_ms", "/header"]),
        ] {
            let problems = WebhookId::read(config).expect_err(config);
            let places: Vec<&str> = problems.iter().map(|problem| problem.at.as_str()).collect();
            assert_eq!(places, expected, "{config}");
        }
    }
}
