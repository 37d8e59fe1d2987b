//! `verify` of `builtin:webhook-id`: how the signature of a webhook is checked.
//!
//! The gateway checks the signature, because a plugin has no clock and a route may ignore a
//! plugin's failure. `verify` is outside of the plugin's `config`, so it is not part of the epoch.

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
    /// Standard Webhooks and Svix: id, timestamp and body.
    Standard,
    /// Timestamp and body.
    Stripe,
    /// The body.
    GitHub,
    /// The body.
    Shopify,
    /// Timestamp and body.
    Slack,
    /// The URL of the subscription, and the body.
    Square {
        /// The notification URL, exactly as it is registered at Square.
        url: String,
    },
}
