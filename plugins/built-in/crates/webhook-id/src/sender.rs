//! Who sends webhooks, where the id of a message stands, and what is the same in every delivery.

use oncegate_plugin_sdk::{Part, or};

/// One kind of sender.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Sender {
    /// Its name in the configuration.
    pub(crate) style: &'static str,
    pub(crate) id: Id,
    /// Two endpoints that one event is sent to may get one id. Then the endpoint says whose key it
    /// is.
    pub(crate) endpoints: Endpoints,
}

/// Where the id stands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Id {
    /// In the first of these headers that is there.
    Header(&'static [&'static str]),
    /// In the JSON body, at this pointer.
    Member(&'static str),
}

/// Whether deliveries to two endpoints are told apart.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Endpoints {
    /// Their ids differ, or all endpoints are meant to be one.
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
    // The id is that of the event: two hooks, also of two apps, get the same one.
    by_header("github", &["x-github-delivery"], Endpoints::Named("x-github-hook-id")),
    // The headers of Shopify's Events have no `X-`.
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
    /// What a delivery has, for people.
    pub(crate) fn asked(&self) -> String {
        match self.id {
            Id::Header(names) => format!("the header {}", names.join(" or ")),
            Id::Member(pointer) => format!("{pointer} in the JSON body"),
        }
    }

    /// The headers that may name the topic, if several messages have one id. One action of a Shopify
    /// merchant has one event id, and can cause messages under several topics. Under one topic, it
    /// can cause one for each resource and each subscription, which only their bodies tell apart.
    pub(crate) fn topics(&self) -> &'static [&'static str] {
        if self.style == "shopify-event" { &["x-shopify-topic", "shopify-topic"] } else { &[] }
    }

    /// What is the same in every delivery of one message.
    pub(crate) fn fingerprint(&self) -> Vec<Part> {
        match self.id {
            Id::Header(_) => vec![Part::BodyBytes],
            // How many endpoints have not confirmed yet counts down from delivery to delivery.
            Id::Member(_) if self.style == "stripe" => {
                vec![Part::JsonWithout(vec!["/pending_webhooks".into()])]
            }
            // The id alone: what else a sender renews in the body is not known.
            Id::Member(pointer) => vec![Part::JsonPointer(pointer.into())],
        }
    }

    /// The scope of a key: what the policy says, and the endpoint. Records from before the
    /// endpoint counted are still found.
    pub(crate) fn scope(&self, policy: &[Part], authority: &str) -> Vec<Part> {
        let subscription = match self.endpoints {
            Endpoints::Alike => return policy.to_vec(),
            Endpoints::Apart => None,
            Endpoints::Named(header) => Some(Part::Header(header.into())),
        };
        // However the host was written.
        let host = Part::Text(authority.to_ascii_lowercase());
        let mut scope = policy.to_vec();
        scope.extend([host, Part::Path, Part::Query]);
        scope.extend(subscription);
        scope.push(or());
        scope.extend_from_slice(policy);
        scope
    }
}
