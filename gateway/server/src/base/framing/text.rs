//! Splits text streams into messages: server-sent events (WHATWG HTML, 9.2), and JSON with one value on each line.

use std::mem::{replace, take};

use bytes::{Bytes, BytesMut};
use serde::de::IgnoredAny;

const BYTE_ORDER_MARK: &[u8] = b"\xef\xbb\xbf";

/// A stream is a sequence of *pieces*: events with their blank line, or lines with their ending.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TextFormat {
    Events,
    Lines,
}

impl TextFormat {
    /// The message in a piece: the event's data, or the line. `None` if it is empty.
    pub(crate) fn message(self, piece: &Bytes) -> Option<Bytes> {
        let message = match self {
            Self::Events => {
                let data: Vec<&[u8]> =
                    lines(piece).filter_map(|line| field(line, b"data")).collect();
                Bytes::from(data.join(&b'\n'))
            }
            Self::Lines => piece.slice_ref(piece.trim_ascii()),
        };
        (!message.is_empty()).then_some(message)
    }

    /// Whether the stream was cut off in the middle of a JSON object or array, and its last piece has no line
    /// ending that completes it.
    pub(crate) fn ends_within_json(self, stream: &Bytes) -> bool {
        let mut scanner = PieceScanner::default();
        let mut start = 0;
        while let Some(length) = scanner.end_in(self, &stream[start..]) {
            start += length;
        }
        let Some(message) = self.message(&stream.slice(start..)) else { return false };
        match message.trim_ascii() {
            [b'{', .., last] if *last != b'}' => true,
            json @ [b'{' | b'[', ..] => {
                serde_json::from_slice::<IgnoredAny>(json).is_err_and(|error| error.is_eof())
            }
            _ => false,
        }
    }

    /// The piece with another message. An event keeps its other fields.
    pub(crate) fn with_message(self, piece: &[u8], message: &[u8]) -> Bytes {
        let mut rewritten = Vec::with_capacity(piece.len());
        match self {
            Self::Events => {
                for line in lines(piece).filter(|line| field(line, b"data").is_none()) {
                    rewritten.extend([line, b"\n"].concat());
                }
                for line in message.split(|byte| is_line_end(*byte)) {
                    rewritten.extend([b"data: ", line, b"\n"].concat());
                }
            }
            Self::Lines => rewritten.extend(message.iter().map(|byte| match byte {
                b'\n' => b' ',
                other => *other,
            })),
        }
        rewritten.push(b'\n');
        rewritten.into()
    }
}

fn is_line_end(byte: u8) -> bool {
    byte == b'\n' || byte == b'\r'
}

/// The lines of one event.
fn lines(event: &[u8]) -> impl Iterator<Item = &[u8]> {
    let event = event.strip_prefix(BYTE_ORDER_MARK).unwrap_or(event);
    event.split(|byte| is_line_end(*byte)).filter(|line| !line.is_empty())
}

/// The value of a line, if the line is the field `name`.
fn field<'a>(line: &'a [u8], name: &[u8]) -> Option<&'a [u8]> {
    match line.strip_prefix(name)? {
        [b':', b' ', value @ ..] | [b':', value @ ..] => Some(value),
        [] => Some(&[]),
        _ => None,
    }
}

/// Where the stream continues after the first event with this `id`. If there is no such event, that is
/// the beginning: a client may get an event twice, but never misses one.
pub(crate) fn offset_after(events: &[u8], id: &[u8]) -> usize {
    let mut scanner = PieceScanner::default();
    let mut start = 0;
    while let Some(length) = scanner.end_in(TextFormat::Events, &events[start..]) {
        let ids = lines(&events[start..start + length]).filter_map(|line| field(line, b"id"));
        start += length;
        if ids.last().is_some_and(|last| last.trim_ascii() == id) {
            return start;
        }
    }
    0
}

/// Finds the ends of pieces in chunks of any size.
#[derive(Default)]
struct PieceScanner {
    is_within_line: bool,
    /// Whether the previous byte was a carriage return. A line feed after it belongs to the same line ending.
    is_after_return: bool,
    /// Whether the previous byte was a carriage return that ended an event.
    is_after_event: bool,
}

impl PieceScanner {
    /// How many bytes of `chunk` complete the current piece. `None` if it needs more.
    fn end_in(&mut self, format: TextFormat, chunk: &[u8]) -> Option<usize> {
        if format == TextFormat::Lines {
            return Some(chunk.iter().position(|byte| *byte == b'\n')? + 1);
        }
        for (at, &byte) in chunk.iter().enumerate() {
            let is_after_return = replace(&mut self.is_after_return, byte == b'\r');
            let is_after_event = take(&mut self.is_after_event);
            if byte == b'\n' && is_after_return {
                // The client may be waiting for this line feed, so it is a piece of its own.
                if is_after_event {
                    return Some(at + 1);
                }
            } else if !replace(&mut self.is_within_line, !is_line_end(byte)) && is_line_end(byte) {
                // A line has ended before it had any content. This blank line ends the event.
                if chunk[at..].starts_with(b"\r\n") {
                    self.is_after_return = false;
                    return Some(at + 2);
                }
                self.is_after_event = true;
                return Some(at + 1);
            }
        }
        None
    }
}

/// Collects chunks, and returns whole pieces.
pub(crate) struct Splitter {
    pub(crate) format: TextFormat,
    scanner: PieceScanner,
    pending: BytesMut,
    /// How many bytes of `pending` the scanner has already seen.
    scanned: usize,
}

impl Splitter {
    pub(crate) fn new(format: TextFormat) -> Self {
        Self { format, scanner: PieceScanner::default(), pending: BytesMut::new(), scanned: 0 }
    }

    pub(crate) fn push(&mut self, chunk: &[u8]) {
        self.pending.extend_from_slice(chunk);
    }

    pub(crate) fn next_piece(&mut self) -> Option<Bytes> {
        let scanned = replace(&mut self.scanned, self.pending.len());
        let length = self.scanner.end_in(self.format, &self.pending[scanned..])?;
        self.scanned = 0;
        Some(self.pending.split_to(scanned + length).freeze())
    }

    /// The size of the piece that is not complete yet.
    pub(crate) fn pending(&self) -> usize {
        self.pending.len()
    }

    /// Takes the piece that is not complete yet.
    pub(crate) fn take_pending(&mut self) -> Bytes {
        self.scanned = 0;
        take(&mut self.pending).freeze()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// The messages of a stream that arrives in chunks of `size`, and all its bytes again.
    fn split(format: TextFormat, stream: &[u8], size: usize) -> (Vec<Bytes>, Vec<u8>) {
        let mut splitter = Splitter::new(format);
        let mut messages = vec![];
        let mut bytes = vec![];
        for chunk in stream.chunks(size) {
            splitter.push(chunk);
            while let Some(piece) = splitter.next_piece() {
                messages.extend(format.message(&piece));
                bytes.extend(piece);
            }
        }
        bytes.extend(splitter.take_pending());
        (messages, bytes)
    }

    #[test]
    fn the_data_of_an_event_is_its_message() {
        let stream = b"\xef\xbb\xbfdata: a\ndata:b\nid: 1\n\n: ping\n\ndata:\n\ndatum: x\ndata:  c\r\rdata: cut";
        assert_eq!(split(TextFormat::Events, stream, 100).0, ["a\nb", " c"]);
    }

    #[test]
    fn only_unfinished_json_shows_that_a_stream_was_cut() {
        let is_cut = |last: &str| {
            let events =
                TextFormat::Events.ends_within_json(&format!("id: 1\n\ndata: {last}").into());
            assert_eq!(TextFormat::Lines.ends_within_json(&format!("1\n{last}").into()), events);
            events
        };
        let json = r#"{"a":[-1.5e3,true,{"b":"}"}]}"#;
        for length in 1..json.len() {
            assert!(is_cut(&json[..length]), "{}", &json[..length]);
        }
        assert!(is_cut("[1,[2]"));
        for whole in [json, "", "[DONE]", "[INFO] done", "done", r#"{"a":NaN}"#, "{\n\n"] {
            assert!(!is_cut(whole), "{whole}");
        }
    }

    #[test]
    fn a_stream_continues_after_the_first_event_with_the_id() {
        let stream = "id: 1\r\ndata: a\r\n\r\ndata: id: 2\nid: 12\n\nid:2\n\nid: 2\n\nid: 3\n";
        let rest = |id: &str| &stream[offset_after(stream.as_bytes(), id.as_bytes())..];
        assert!(rest("1").starts_with("data: id: 2"));
        assert_eq!(rest("2"), "id: 2\n\nid: 3\n");
        assert_eq!(rest("3"), stream, "that event is not complete");
        assert_eq!(rest("9"), stream);
    }

    proptest! {
        #[test]
        fn fuzz_events_are_found_with_every_line_ending_and_chunk_size(
            messages in prop::collection::vec("[a-z:]{1,5}(\n[a-z]{1,3})?", 0..6),
            ending in prop::sample::select(vec!["\n", "\r", "\r\n"]),
            size in 1usize..9,
        ) {
            let event = |message: &String| TextFormat::Events.with_message(b"id: 1", message.as_bytes());
            let stream: Vec<u8> = messages.iter().flat_map(event).collect();
            let stream = String::from_utf8(stream).expect("text").replace('\n', ending);
            let (found, bytes) = split(TextFormat::Events, stream.as_bytes(), size);
            prop_assert_eq!(found, messages);
            prop_assert_eq!(bytes, stream.into_bytes());
        }

        #[test]
        fn fuzz_any_text_is_split_without_loss_whatever_the_chunks(
            stream in "(data|id|:| |\r|\n|x|\u{feff}){0,40}",
            size in 1usize..9,
        ) {
            for format in [TextFormat::Events, TextFormat::Lines] {
                let whole = split(format, stream.as_bytes(), usize::MAX);
                prop_assert_eq!(&whole.1, stream.as_bytes());
                prop_assert_eq!(split(format, stream.as_bytes(), size), whole);
            }
            prop_assert!(offset_after(stream.as_bytes(), b"x") <= stream.len());
        }
    }
}
