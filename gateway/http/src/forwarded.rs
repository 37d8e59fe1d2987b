//! Builds the headers `Forwarded` (RFC 7239) and `X-Forwarded-*`.

use std::fmt::Write;
use std::net::IpAddr;

use http::{HeaderMap, HeaderName, HeaderValue, header};

pub(crate) const FOR: HeaderName = HeaderName::from_static("x-forwarded-for");
pub(crate) const HOST: HeaderName = HeaderName::from_static("x-forwarded-host");
pub(crate) const PROTO: HeaderName = HeaderName::from_static("x-forwarded-proto");

/// The forwarding headers of a request. For a client that connects without a proxy they change only with
/// the host, so its connection caches them.
#[derive(Debug)]
pub struct ForwardedHeaders {
    pub(crate) host: Option<HeaderValue>,
    /// The value of `X-Forwarded-For`.
    addresses: Option<HeaderValue>,
    forwarded: Option<HeaderValue>,
    proto: &'static str,
}

impl ForwardedHeaders {
    /// `chain` starts with the client's address.
    pub(crate) fn new(chain: &[IpAddr], host: Option<HeaderValue>, proto: &'static str) -> Self {
        let mut list = String::new();
        let mut forwarded = String::new();
        for (index, address) in chain.iter().enumerate() {
            let comma = if index == 0 { "" } else { ", " };
            // Writing to a string does not fail.
            let _ = write!(list, "{comma}{address}");
            let _ = match address {
                IpAddr::V4(address) => write!(forwarded, "{comma}for={address}"),
                IpAddr::V6(address) => write!(forwarded, "{comma}for=\"[{address}]\""),
            };
            if index > 0 {
                continue;
            }
            if let Some(host) = host.as_ref().and_then(|host| host.to_str().ok()) {
                let _ = write!(forwarded, ";host=\"{host}\"");
            }
            let _ = write!(forwarded, ";proto={proto}");
        }
        let addresses = HeaderValue::try_from(list).ok();
        Self { host, addresses, forwarded: HeaderValue::try_from(forwarded).ok(), proto }
    }

    pub(crate) fn write(&self, headers: &mut HeaderMap) {
        let lines = [
            (header::FORWARDED, &self.forwarded),
            (FOR, &self.addresses),
            (HOST, &self.host),
            (PROTO, &Some(HeaderValue::from_static(self.proto))),
        ];
        for (name, value) in lines {
            match value {
                Some(value) => drop(headers.insert(name, value.clone())),
                None => drop(headers.remove(name)),
            }
        }
    }
}
