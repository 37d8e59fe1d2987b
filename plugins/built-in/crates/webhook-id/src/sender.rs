//! The table of webhook senders: where each puts the id of a message, and what is equal in all its deliveries.

use oncegate_plugin_sdk::{Part, or};

/// One kind of sender.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Sender {
    /// Its name in the configuration.
    pub(crate) style: &'static str,
    pub(crate) id: Id,
    /// A sender may use the same id when it sends one event to two endpoints. Each must get the event, so the
    /// endpoint is then part of the key's scope.
    pub(crate) endpoints: Endpoints,
}

/// Where the sender puts the id.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Id {
    /// In the first of these headers that the request has.
    Header(&'static [&'static str]),
    /// In the JSON body, at this pointer.
    Member(&'static str),
}

/// Whether deliveries to two endpoints are told apart.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Endpoints {
    /// They are not. Either their ids differ anyway, or they are meant to count as one message.
    Alike,
    /// By their URL.
    Apart,
    /// By their URL and by this header, which names the subscription.
    Named(&'static str),
}

pub(crate) static SENDERS: [Sender; 8] = [
    // Svix sends its own header, or the one of Standard Webhooks.
    by_header("standard", &["webhook-id", "svix-id"], Endpoints::Apart),
    by_member("stripe", "/id"),
    // The id identifies the event, so two webhooks get the same id, even if they belong to different apps.
    by_header("github", &["x-github-delivery"], Endpoints::Named("x-github-hook-id")),
    // Shopify has a second kind of delivery, called Events, whose headers lack the prefix `X-`.
    by_header("shopify", &["x-shopify-webhook-id", "shopify-webhook-id"], Endpoints::Alike),
    by_header("shopify-event", &["x-shopify-event-id", "shopify-event-id"], Endpoints::Alike),
    by_member("slack", "/event_id"),
    by_member("paypal", "/id"),
    by_member("square", "/event_id"),
];

const fn by_header(
    style: &'static str,
    names: &'static [&'static str],
    endpoints: Endpoints,
) -> Sender {
    Sender { style, id: Id::Header(names), endpoints }
}

const fn by_member(style: &'static str, pointer: &'static str) -> Sender {
    Sender { style, id: Id::Member(pointer), endpoints: Endpoints::Apart }
}

impl Sender {
    /// Where a delivery must have its id, as a phrase for error messages.
    pub(crate) fn asked(&self) -> String {
        match self.id {
            Id::Header(names) => format!("the header {}", names.join(" or ")),
            Id::Member(pointer) => format!("{pointer} in the JSON body"),
        }
    }

    /// The headers that may have the message's topic, for a sender that gives several messages the same id.
    ///
    /// One action of a Shopify merchant has one event id, and can cause messages under several topics. Under
    /// one topic, it can cause a message for each resource and each subscription, and only their bodies differ.
    pub(crate) fn topics(&self) -> &'static [&'static str] {
        if self.style == "shopify-event" { &["x-shopify-topic", "shopify-topic"] } else { &[] }
    }

    /// The parts that are equal in every delivery of one message.
    pub(crate) fn fingerprint(&self) -> Vec<Part> {
        match self.id {
            Id::Header(_) => vec![Part::BodyBytes],
            // `pending_webhooks` counts the endpoints that have not confirmed the event, so it changes between
            // deliveries.
            Id::Member(_) if self.style == "stripe" => {
                vec![Part::JsonWithout(vec!["/pending_webhooks".into()])]
            }
            // Compare only the id, because it is not known what else these senders change between deliveries.
            Id::Member(pointer) => vec![Part::JsonPointer(pointer.into())],
        }
    }

    /// The scope of a key: the parts of the setting `scope` (`policy`), and the endpoint. `authority` is the
    /// request's host and port.
    pub(crate) fn scope(&self, policy: &[Part], authority: &str) -> Vec<Part> {
        let subscription = match self.endpoints {
            Endpoints::Alike => return policy.to_vec(),
            Endpoints::Apart => None,
            Endpoints::Named(header) => Some(Part::Header(header.into())),
        };
        // Host names are case-insensitive.
        let host = Part::Text(authority.to_ascii_lowercase());
        let mut scope = policy.to_vec();
        scope.extend([host, Part::Path, Part::Query]);
        scope.extend(subscription);
        // Earlier releases left the endpoint out of the scope. This alternative still finds their records.
        scope.push(or());
        scope.extend_from_slice(policy);
        scope
    }
}
