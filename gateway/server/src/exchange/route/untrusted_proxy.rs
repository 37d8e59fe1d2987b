//! Reports forwarding headers from a peer that is not in `listener.trusted_proxies`. They are
//! ignored. If the peer is a proxy that terminates TLS, services then see http instead of https,
//! and redirect clients in a loop.

use std::net::IpAddr;
use std::sync::Once;

use oncegate_http::{Peer, hops};
use oncegate_policy::values::is_public;

use crate::exchange::gateway::Gateway;

/// Counts such a request, and logs the first one.
pub(crate) fn report(gateway: &Gateway, headers: &http::HeaderMap, peer: &Peer) {
    if !hops::has_untrusted_forwarding(headers, peer, &gateway.trusted_proxies) {
        return;
    }
    gateway.metrics.forwarded_ignored.inc();
    // One warning for public peers and one for private ones. Anybody on the Internet can send these
    // headers, and must not use up the warning about a real proxy.
    static WARNED: [Once; 2] = [const { Once::new() }; 2];
    let from = peer.address.ip().to_canonical();
    WARNED[usize::from(is_public(from))].call_once(|| warn(from));
}

/// Logs the address only if it is private. Addresses of clients do not belong in the log.
fn warn(from: IpAddr) {
    let from = if is_public(from) { "the Internet".to_owned() } else { from.to_string() };
    tracing::warn!(
        from,
        "X-Forwarded-Proto and Forwarded are ignored: their sender is not in \
         listener.trusted_proxies. If it is a proxy of yours, add it there: services may mistake \
         https for http"
    );
}
