//! `hproxy`: a minimal reverse proxy on hyper, as the baseline for pass-through routes.

use anyhow::Result;
use clap::Parser;
use http::{Request, Response};
use http_body_util::Either;
use hyper::body::Incoming;
use oncegate_yardsticks::{Body, Respond, ServerOptions, Upstream, serve};

#[derive(Parser)]
#[command(about = "A reverse proxy and nothing else")]
struct Arguments {
    #[command(flatten)]
    place: ServerOptions,
}

struct Proxy(Upstream);

impl Respond for Proxy {
    async fn respond(&self, request: Request<Incoming>) -> Response<Body> {
        self.0.send(request.map(Either::Left)).await
    }
}

fn main() -> Result<()> {
    let Arguments { place } = Arguments::parse();
    serve(&place, async || Ok(Proxy(Upstream::new(place.upstream.clone()))))
}
