//! Streams, with both ends in the hands of the test.
//!
//! A test takes each [`Call`] from the [`LiveUpstream`] and sends its response piece by piece. A [`Reader`]
//! is the client, and reads only when it is told to. So the order of events is the order of the test's lines.

mod reader;
mod upstream;
mod world;

pub use reader::Reader;
pub use upstream::{Call, LiveUpstream};
pub use world::LiveWorld;

/// A version of HTTP.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Version {
    /// HTTP/1.1.
    Http1,
    /// HTTP/2, by prior knowledge.
    Http2,
}

/// Both versions.
pub const VERSIONS: [Version; 2] = [Version::Http1, Version::Http2];
