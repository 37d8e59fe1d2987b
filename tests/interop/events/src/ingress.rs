//! A proxy in front of a gateway, which can respond with a page of its own.

use std::net::SocketAddr;

use oncegate_test_support::proxy::{FaultProxy, How};
use oncegate_test_support::{Reply, Upstream};

/// Forwards to its gateway until it is told otherwise.
pub struct Ingress {
    proxy: FaultProxy,
    gateway: SocketAddr,
    pages: Upstream,
}

impl Ingress {
    /// Starts it in front of this gateway.
    pub async fn start(gateway: SocketAddr) -> Self {
        Self {
            proxy: FaultProxy::start_in_background(gateway),
            gateway,
            pages: Upstream::start().await,
        }
    }

    /// For `gateway.url`.
    pub fn url(&self) -> String {
        format!("http://{}", self.proxy.address())
    }

    /// From now on, each request gets a web page with this status.
    pub fn show_page(&self, status: u16) {
        self.pages.always(move |_| {
            Reply::status(status).header("Content-Type", "text/html").body("<h1>Back soon</h1>")
        });
        self.send_to(self.pages.address());
    }

    /// How many pages it has shown.
    pub fn pages_shown(&self) -> usize {
        self.pages.runs()
    }

    /// From now on, requests reach the gateway.
    pub fn forward(&self) {
        self.send_to(self.gateway);
    }

    /// From now on, requests reach this server.
    pub fn send_to(&self, server: SocketAddr) {
        self.proxy.redirect(server);
        self.proxy.end_all(How::Close);
    }
}
