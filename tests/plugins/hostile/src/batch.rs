//! Makes key and fingerprint from the body, which it reads in a wrong way or in the right one.

use alloc::string::String;
use alloc::vec;

use oncegate_plugin_sdk::{Decision, KeySource, Part, Tracking, body, tools};

/// Believes that one `read` returns all that it asks for.
pub(crate) fn cut() -> Result<Decision, String> {
    let size = body::size().unwrap_or_default();
    Ok(by_content(&body::read(0, u32::try_from(size).unwrap_or(u32::MAX)).unwrap_or_default()))
}

/// Asks for only the first piece, so the host cannot tell that it wants more.
pub(crate) fn first_piece() -> Result<Decision, String> {
    Ok(by_content(&body::read(0, 64 * 1024).unwrap_or_default()))
}

pub(crate) fn whole() -> Result<Decision, String> {
    Ok(by_content(&body::read_all().unwrap_or_default()))
}

fn by_content(content: &[u8]) -> Decision {
    let digest = Part::Bytes(tools::sha256(content));
    Decision::Track(Tracking {
        key: KeySource::Derived(vec![digest.clone()]),
        fingerprint: vec![Part::Method, Part::Path, Part::Query, Part::MediaType, digest],
        scope: vec![],
        retention_ms: None,
        attributes: vec![],
    })
}
