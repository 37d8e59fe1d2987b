//! Baselines: minimal servers that do the gateway's job and nothing more. Their cost
//! is that of the machine, the kernel and the libraries. The rest is the gateway's own overhead.

mod server;
mod upstream;

use mimalloc::MiMalloc;

pub use crate::server::{Respond, ServerOptions, serve};
pub use crate::upstream::{Body, Upstream, refuse, whole};

/// The gateway's allocator.
#[global_allocator]
static ALLOCATOR: MiMalloc = MiMalloc;
