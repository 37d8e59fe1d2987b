//! The HTTP/1 pre-parser: finds the boundaries of requests, strictly by RFC 9112. It does no I/O.
//!
//! hyper parses heads leniently. It accepts a bare LF as a line end, drops a `Content-Length`
//! beside a `Transfer-Encoding`, and follows the last of several codings. A handler can no longer
//! see any of that. So every byte is validated here first, and a request that two servers could
//! read differently is refused. This prevents request smuggling.

mod chunks;
mod grammar;
mod head;
mod target;

use self::chunks::{Chunks, WholeChunks};
use self::head::{Framing, Head};
pub(super) use self::target::escape_target;
use super::refusal::{HeadLimits, Refusal};

/// Follows one connection from its first byte.
#[derive(Debug)]
pub(super) struct Preparser {
    limits: HeadLimits,
    phase: Phase,
    /// The current request asks for a protocol upgrade.
    wants_upgrade: bool,
}

#[derive(Debug)]
enum Phase {
    Head(Head),
    /// The remaining bytes of a body with `Content-Length`.
    Length(u64),
    Chunked(Chunks),
    /// The response to the upgrade decides whether the next bytes are HTTP/1.
    UpgradePending,
    /// Another protocol has taken over.
    Upgraded,
}

impl Preparser {
    pub(super) fn new(limits: HeadLimits) -> Self {
        Self { limits, phase: Phase::Head(Head::default()), wants_upgrade: false }
    }

    /// Validates the bytes that follow those accepted so far, and returns how many of them hyper
    /// may read. Returns 0 while a head is incomplete: call it again with the same bytes and more.
    pub(super) fn validate(&mut self, bytes: &[u8]) -> Result<usize, Refusal> {
        self.read(bytes, &mut WholeChunks::default())
    }

    /// Like [`Preparser::validate`], and merges tiny chunks in place. Returns how many bytes were valid, and how many
    /// bytes at the start of `bytes` now stand for those.
    pub(super) fn validate_and_merge(
        &mut self,
        bytes: &mut [u8],
    ) -> Result<(usize, usize), Refusal> {
        let mut whole = WholeChunks::default();
        let validated = self.read(bytes, &mut whole)?;
        Ok((validated, whole.merge(&mut bytes[..validated])))
    }

    fn read(&mut self, bytes: &[u8], whole: &mut WholeChunks) -> Result<usize, Refusal> {
        match &mut self.phase {
            Phase::Head(head) => {
                let Some((length, framing, upgrade)) = head.read(bytes, &self.limits)? else {
                    return Ok(0);
                };
                self.wants_upgrade = upgrade;
                match framing {
                    Framing::Length(0) => self.end_message(),
                    Framing::Length(left) => self.phase = Phase::Length(left),
                    Framing::Chunked => self.phase = Phase::Chunked(Chunks::default()),
                }
                Ok(length)
            }
            Phase::Length(_) => Ok(self.validate_fixed_body(bytes)),
            Phase::Chunked(chunks) => {
                let (length, ended) = chunks.read(bytes, whole)?;
                if ended {
                    self.end_message();
                }
                Ok(length)
            }
            Phase::UpgradePending => Ok(0),
            Phase::Upgraded => Ok(bytes.len()),
        }
    }

    /// Like [`Preparser::validate`], but accepts only bytes of a body with `Content-Length`.
    pub(super) fn validate_fixed_body(&mut self, bytes: &[u8]) -> usize {
        let Phase::Length(left) = &mut self.phase else { return 0 };
        let length = usize::try_from(*left).unwrap_or(usize::MAX).min(bytes.len());
        *left -= length as u64;
        if *left == 0 {
            self.end_message();
        }
        length
    }

    fn end_message(&mut self) {
        self.phase = match self.wants_upgrade {
            true => Phase::UpgradePending,
            false => Phase::Head(Head::default()),
        };
    }

    /// Continues after the response to an upgrade request.
    pub(super) fn resolve_upgrade(&mut self, upgraded: bool) {
        if let Phase::UpgradePending = self.phase {
            self.phase = match upgraded {
                true => Phase::Upgraded,
                false => Phase::Head(Head::default()),
            };
        }
    }

    pub(super) fn is_upgrade_pending(&self) -> bool {
        matches!(self.phase, Phase::UpgradePending)
    }

    /// Whether the next bytes belong to a head.
    pub(super) fn is_at_head(&self) -> bool {
        matches!(self.phase, Phase::Head(_))
    }
}

#[cfg(test)]
mod tests;
