//! Parses the envelopes of gRPC, gRPC-Web and Connect. An envelope is one byte of flags, four bytes of length, and
//! the message.
//!
//! gRPC has its status in HTTP trailers. gRPC-Web and Connect have it in an *end frame*, an envelope with
//! a flag of its own. The text form of gRPC-Web is base64, which may be padded after each envelope.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;

const PREFIX_BYTES: usize = 5;
const COMPRESSED: u8 = 0x01;

/// An end frame holds a status and metadata. gRPC's libraries accept 8 to 16 KiB of these.
pub(crate) const END_FRAME_MAX: usize = 1 << 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Envelope {
    Grpc,
    GrpcWeb,
    GrpcWebText,
    Connect,
}

impl Envelope {
    /// The flag that marks an end frame. It is 0 for gRPC, which has no end frame.
    fn end_flag(self) -> u8 {
        match self {
            Self::Grpc => 0,
            Self::GrpcWeb | Self::GrpcWebText => 0x80,
            Self::Connect => 0x02,
        }
    }

    /// Whether a request may have several messages.
    pub(crate) fn has_client_streams(self) -> bool {
        matches!(self, Self::Grpc | Self::Connect)
    }

    /// An end frame with this content.
    pub(crate) fn end_frame(self, content: &[u8]) -> Bytes {
        let length = (content.len() as u32).to_be_bytes();
        let frame = [&[self.end_flag()][..], &length, content].concat();
        match self {
            Self::GrpcWebText => STANDARD.encode(frame).into(),
            Self::Grpc | Self::GrpcWeb | Self::Connect => frame.into(),
        }
    }
}

/// The error for bytes that are not a valid sequence of envelopes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Malformed;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct EndFrame {
    pub(crate) is_compressed: bool,
    pub(crate) content: Vec<u8>,
}

/// Tracks the boundaries of envelopes in a body that arrives in chunks of any size. It keeps only the end frame.
pub(crate) struct EnvelopeScanner {
    pub(crate) envelope: Envelope,
    /// Up to three characters of base64 that cannot be decoded yet.
    undecoded: Vec<u8>,
    prefix: Vec<u8>,
    /// The bytes that the current envelope still needs after its prefix.
    missing: usize,
    messages: usize,
    first_length: Option<usize>,
    end: Option<EndFrame>,
}

impl EnvelopeScanner {
    pub(crate) fn new(envelope: Envelope) -> Self {
        let undecoded = Vec::new();
        let prefix = Vec::new();
        Self { envelope, undecoded, prefix, missing: 0, messages: 0, first_length: None, end: None }
    }

    /// Returns how many bytes of `chunk` come before the end frame.
    pub(crate) fn push(&mut self, chunk: &[u8]) -> Result<usize, Malformed> {
        if self.envelope != Envelope::GrpcWebText {
            return self.push_binary(chunk);
        }
        let mut before_end = if self.end.is_some() { 0 } else { chunk.len() };
        for (at, character) in chunk.iter().enumerate() {
            self.undecoded.push(*character);
            if self.undecoded.len() == 4 {
                let mut decoded = [0; 3];
                let count =
                    STANDARD.decode_slice(&self.undecoded, &mut decoded).or(Err(Malformed))?;
                self.undecoded.clear();
                if self.push_binary(&decoded[..count])? < count {
                    // The end frame begins within this group of four characters.
                    before_end = before_end.min(at.saturating_sub(3));
                }
            }
        }
        Ok(before_end)
    }

    fn push_binary(&mut self, chunk: &[u8]) -> Result<usize, Malformed> {
        let mut before_end = if self.end.is_some() { 0 } else { chunk.len() };
        let mut rest = chunk;
        while let Some(&next) = rest.first() {
            if self.missing > 0 {
                let content;
                (content, rest) = rest.split_at(self.missing.min(rest.len()));
                self.missing -= content.len();
                self.end.iter_mut().for_each(|end| end.content.extend_from_slice(content));
                continue;
            }
            if self.prefix.is_empty() {
                self.begin_envelope(next)?;
                if self.end.is_some() {
                    before_end = chunk.len() - rest.len();
                }
            }
            self.prefix.push(next);
            rest = &rest[1..];
            if let [_flags, a, b, c, d] = self.prefix[..] {
                self.prefix.clear();
                self.missing = u32::from_be_bytes([a, b, c, d]) as usize;
                self.first_length.get_or_insert(self.missing.saturating_add(PREFIX_BYTES));
                if self.end.is_some() && self.missing > END_FRAME_MAX {
                    return Err(Malformed);
                }
            }
        }
        Ok(before_end)
    }

    fn begin_envelope(&mut self, flags: u8) -> Result<(), Malformed> {
        let end_flag = self.envelope.end_flag();
        if self.end.is_some() || flags & !(COMPRESSED | end_flag) != 0 {
            return Err(Malformed);
        }
        if flags & end_flag == 0 {
            self.messages += 1;
        } else {
            self.end =
                Some(EndFrame { is_compressed: flags & COMPRESSED != 0, content: Vec::new() });
        }
        Ok(())
    }

    /// How many messages have begun.
    pub(crate) fn messages(&self) -> usize {
        self.messages
    }

    /// The size of the first envelope, once its prefix is there.
    pub(crate) fn first_length(&self) -> Option<usize> {
        self.first_length
    }

    /// Whether no envelope is incomplete. That is also true before the first byte.
    pub(crate) fn is_between_envelopes(&self) -> bool {
        self.undecoded.is_empty() && self.prefix.is_empty() && self.missing == 0
    }

    /// The end frame, once it is complete.
    pub(crate) fn end_frame(&self) -> Option<&EndFrame> {
        self.end.as_ref().filter(|_| self.is_between_envelopes())
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const ALL: [Envelope; 4] =
        [Envelope::Grpc, Envelope::GrpcWeb, Envelope::GrpcWebText, Envelope::Connect];

    /// The scanner after a stream in chunks of `size`, and the number of bytes before the end frame.
    fn scan(
        envelope: Envelope,
        stream: &[u8],
        size: usize,
    ) -> Result<(EnvelopeScanner, usize), Malformed> {
        let mut scanner = EnvelopeScanner::new(envelope);
        let before_end =
            stream.chunks(size).map(|chunk| scanner.push(chunk)).sum::<Result<_, _>>()?;
        Ok((scanner, before_end))
    }

    #[test]
    fn unknown_flags_a_huge_end_frame_and_bytes_after_it_are_malformed() {
        for (envelope, stream) in [
            (Envelope::Grpc, &b"\x80\0\0\0\0"[..]),
            (Envelope::Grpc, b"{}"),
            (Envelope::Connect, b"\x02\0\0\0\x02{}\0"),
            (Envelope::GrpcWeb, b"\x80\0\x10\0\x01"),
            (Envelope::GrpcWebText, b"AA!A"),
        ] {
            assert!(scan(envelope, stream, 3).is_err(), "{envelope:?} {stream:?}");
        }
    }

    proptest! {
        #[test]
        fn fuzz_messages_and_the_end_frame_are_found_whatever_the_chunks(
            envelope in prop::sample::select(&ALL[1..]),
            messages in prop::collection::vec(prop::collection::vec(any::<u8>(), 0..9), 0..4),
            content in prop::collection::vec(any::<u8>(), 0..9),
            size in 1usize..20,
        ) {
            let mut stream = Vec::new();
            for message in &messages {
                let bytes = [&[0, 0, 0, 0, message.len() as u8][..], message].concat();
                let is_text = envelope == Envelope::GrpcWebText;
                stream.extend(if is_text { STANDARD.encode(bytes).into_bytes() } else { bytes });
            }
            let of_messages = stream.len();
            stream.extend(envelope.end_frame(&content));
            let (scanner, before_end) = scan(envelope, &stream, size).expect("envelopes");
            prop_assert_eq!(scanner.messages(), messages.len());
            prop_assert_eq!(scanner.end_frame(), Some(&EndFrame { is_compressed: false, content }));
            // Up to three characters of base64 pass before they can be decoded.
            prop_assert!((of_messages..of_messages + 4).contains(&before_end));
            let (cut, _) = scan(envelope, &stream[..stream.len() - 1], size).expect("envelopes");
            prop_assert!(!cut.is_between_envelopes() && cut.end_frame().is_none());
        }

        #[test]
        fn fuzz_any_bytes_give_the_same_result_whatever_the_chunks(
            envelope in prop::sample::select(&ALL[..]),
            stream in prop::collection::vec(prop::sample::select(&b"\0\0\0\0\x01\x02\x80AAg=\xff"[..]), 0..40),
            size in 1usize..9,
        ) {
            let result = |size| {
                let (scanner, _) = scan(envelope, &stream, size).ok()?;
                Some((scanner.messages(), scanner.is_between_envelopes(), scanner.end))
            };
            prop_assert_eq!(result(size), result(usize::MAX));
        }
    }
}
