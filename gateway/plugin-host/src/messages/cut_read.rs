//! Detects a plugin that reads only the beginning of a body by mistake (a *cut read*).
//!
//! The host function `read` returns at most 64 KiB in one call. `read(0, size())` looks like a way to get the whole
//! body, and works for every small one. For a large one, the plugin then decides by the first 64 KiB alone. The
//! result of `read` cannot be changed, because existing keys depend on it. So the mistake is reported as a warning.

use std::ops::Range;

/// Whose body a plugin reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Message {
    /// The client's request.
    Request,
    /// The upstream's response.
    Response,
}

impl Message {
    pub(crate) const ALL: [Self; 2] = [Self::Request, Self::Response];

    /// The text of the warning: what is wrong and what to do.
    pub(crate) fn rule(self) -> &'static str {
        match self {
            Self::Request => {
                "it asks `body.read` for more than the 64 KiB that one call returns, and does not read the \
                 rest. So two requests that differ only after that can count as one, and the second does \
                 not run. Call `body.read-all` instead"
            }
            Self::Response => {
                "it asks `answer.read` for more than the 64 KiB that one call returns, and does \
                 not read the rest. So its decision is based on only part of the response. Call \
                 `answer.read-all` instead"
            }
        }
    }
}

/// The range of a body that the plugin has asked for in the current call, and has not received so far.
#[derive(Debug, Default)]
pub(crate) struct Missed(Range<u64>);

impl Missed {
    /// Records one `read`: the plugin asked for `len` bytes from `offset` of a body with `size` bytes, and got
    /// `returned` bytes. A read that continues at the missing range moves the start of that range forward.
    pub(crate) fn note(&mut self, offset: u64, len: u64, returned: usize, size: usize) {
        let got = offset..offset.saturating_add(returned as u64);
        let wanted_end = offset.saturating_add(len).min(size as u64);
        if self.0.is_empty() {
            self.0 = got.end..wanted_end;
        } else if got.contains(&self.0.start) {
            self.0 = got.end..self.0.end.max(wanted_end);
        }
    }

    /// Resets the range at the end of a call, and returns whether the plugin has left any bytes unread that it
    /// asked for.
    pub(crate) fn end(&mut self) -> bool {
        !std::mem::take(&mut self.0).is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_bytes_that_were_asked_for_and_never_read_are_missed() {
        const ALL: u64 = u32::MAX as u64;
        // One call returns at most 10 bytes here.
        type OffsetAndLength = (u64, u64);
        let cases: [(usize, &[OffsetAndLength], bool); 9] = [
            (10, &[(0, ALL)], false),
            (11, &[(0, ALL)], true),
            (25, &[(0, 10)], false),
            (25, &[(0, 25), (10, 10), (20, 10)], false),
            (25, &[(0, ALL), (10, ALL), (20, ALL), (25, ALL)], false),
            (25, &[(0, ALL), (10, ALL)], true),
            (25, &[(0, ALL), (15, 10)], true),
            (25, &[(0, 12), (8, 4)], false),
            (25, &[(u64::MAX, ALL)], false),
        ];
        for (size, reads, expected) in cases {
            let mut missed = Missed::default();
            for &(offset, len) in reads {
                let returned = (size as u64).saturating_sub(offset).min(len).min(10);
                missed.note(offset, len, returned as usize, size);
            }
            assert_eq!(missed.end(), expected, "{size} bytes, {reads:?}");
            assert!(!missed.end(), "the next call begins anew");
        }
    }
}
