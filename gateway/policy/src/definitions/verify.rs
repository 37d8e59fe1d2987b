//! The setting `verify` of the plugin `builtin:webhook-id`: how the signature of a webhook is checked.
//!
//! The gateway itself checks the signature, because a plugin has no clock and a route may ignore a plugin's
//! failure. `verify` is outside of the plugin's `config`, so changing it does not count as a change of the route's
//! key settings (its *epoch*).

use std::time::Duration;

/// How the signatures of one sender are checked.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Verify {
    /// How the sender signs.
    pub scheme: SignatureScheme,
    /// Names in `secrets`: one, or two during a rotation.
    pub secrets: Vec<String>,
    /// How far a signed timestamp may be from the gateway's clock, in either direction.
    pub tolerance: Duration,
}

/// How a sender signs. All use HMAC-SHA256 over a prefix and the body.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SignatureScheme {
    /// Standard Webhooks and Svix sign the message id, the timestamp and the body.
    Standard,
    /// Signs the timestamp and the body.
    Stripe,
    /// Signs only the body.
    GitHub,
    /// Signs only the body.
    Shopify,
    /// Signs the timestamp and the body.
    Slack,
    /// Signs the URL of the subscription, and the body.
    Square {
        /// The notification URL, exactly as it is registered at Square.
        url: String,
    },
}
