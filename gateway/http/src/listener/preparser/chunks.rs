//! Validates a chunked body (RFC 9112, 7.1): exact sizes and line ends, and limited extensions and
//! trailers. It also merges tiny chunks, because hyper hands over each chunk with a wake-up of its own.

use std::ops::Range;

use super::grammar::{is_field_value, is_token};
use crate::listener::refusal::Refusal;

/// Limits for all extensions, and for all trailers, of one body. The gateway uses neither, so a
/// client that sends many only wastes its time.
const EXTENSIONS_MAX: usize = 4 << 10;
const TRAILERS_MAX: usize = 8 << 10;
const TRAILER_LINES_MAX: usize = 64;
/// From this many whole chunks in one read on, they are merged. That saves more bytes than the new size line takes.
const MERGED_CHUNKS_MIN: usize = 16;
const CRLF: &[u8] = b"\r\n";

/// The state machine for one body. `extensions` and `trailers` count bytes.
#[derive(Debug, Default)]
pub(super) struct Chunks {
    position: Position,
    extensions: usize,
    trailers: usize,
    trailer_lines: usize,
}

/// The consecutive chunks that one read has from their first to their last byte.
#[derive(Debug, Default)]
pub(super) struct WholeChunks {
    /// `None` until a chunk begins.
    range: Option<Range<usize>>,
    count: usize,
}

/// Where in the body the next byte is. `Blank`, `Extension` and `SizeEnd` carry the size of the chunk.
#[derive(Clone, Copy, Debug)]
enum Position {
    /// In the chunk size: the number of digits so far, and their value.
    Size {
        digits: u32,
        size: u64,
    },
    /// In whitespace after the size, which some clients send.
    Blank(u64),
    Extension(u64),
    /// The LF of the size line comes next.
    SizeEnd(u64),
    /// The remaining bytes of the chunk.
    Data(u64),
    DataCr,
    DataLf,
    /// After the last chunk, at the start of a line.
    Trailer,
    TrailerName,
    TrailerValue,
    TrailerLf,
    LastLf,
}

impl Default for Position {
    fn default() -> Self {
        Self::Size { digits: 0, size: 0 }
    }
}

impl Chunks {
    /// Returns how many of these bytes belong to the body, and whether it ends with them. `whole` must be new, and
    /// gets the whole chunks among them.
    pub(super) fn read(
        &mut self,
        bytes: &[u8],
        whole: &mut WholeChunks,
    ) -> Result<(usize, bool), Refusal> {
        let mut read = 0;
        while let Some(byte) = bytes.get(read) {
            if let Position::Size { digits: 0, .. } = self.position {
                whole.chunk_begins(read);
            }
            if let Position::Data(left) = self.position {
                let length = usize::try_from(left).unwrap_or(usize::MAX).min(bytes.len() - read);
                read += length;
                self.position = match left - length as u64 {
                    0 => Position::DataCr,
                    left => Position::Data(left),
                };
                continue;
            }
            read += 1;
            match self.step(*byte)? {
                Some(next) => self.position = next,
                None => return Ok((read, true)),
            }
        }
        Ok((read, false))
    }

    /// The position after a byte that is not chunk data; `None` after the body's last byte.
    fn step(&mut self, byte: u8) -> Result<Option<Position>, Refusal> {
        const SIZE: Refusal = Refusal::Malformed("A chunk size is 1 to 16 hexadecimal digits.");
        const LINE_END: Refusal =
            Refusal::Malformed("A line of a chunked body ends with CR and LF.");
        let next = match (self.position, byte) {
            (Position::Size { digits, size }, _) if byte.is_ascii_hexdigit() => {
                let digit = (byte as char).to_digit(16).map_or(0, u64::from);
                match digits < 16 {
                    true => Position::Size { digits: digits + 1, size: size << 4 | digit },
                    false => return Err(SIZE),
                }
            }
            (Position::Size { digits: 0, .. }, _) => return Err(SIZE),
            (
                Position::Size { size, .. } | Position::Blank(size) | Position::Extension(size),
                b'\r',
            ) => Position::SizeEnd(size),
            (Position::Size { size, .. } | Position::Blank(size), b';') => {
                Position::Extension(size)
            }
            (Position::Size { size, .. } | Position::Blank(size), b' ' | b'\t') => {
                Position::Blank(size)
            }
            (Position::Size { .. } | Position::Blank(_), _) => return Err(SIZE),
            (Position::Extension(size), _) if is_field_value(&[byte]) => Position::Extension(size),
            (Position::SizeEnd(0), b'\n') => Position::Trailer,
            (Position::SizeEnd(size), b'\n') => Position::Data(size),
            (Position::DataCr, b'\r') => Position::DataLf,
            (Position::DataLf, b'\n') => Position::default(),
            (Position::Trailer, b'\r') => Position::LastLf,
            (Position::LastLf, b'\n') => return Ok(None),
            (Position::TrailerName, b':') => Position::TrailerValue,
            (Position::Trailer | Position::TrailerName, _) if is_token(&[byte]) => {
                Position::TrailerName
            }
            (Position::TrailerValue, b'\r') => Position::TrailerLf,
            (Position::TrailerValue, _) if is_field_value(&[byte]) => Position::TrailerValue,
            (Position::TrailerLf, b'\n') => Position::Trailer,
            (Position::Trailer | Position::TrailerName, _) => {
                return Err(Refusal::Malformed("A trailer has a name and a colon."));
            }
            (Position::DataCr, _) => {
                return Err(Refusal::Malformed("A chunk is as long as it says."));
            }
            (
                Position::Extension(_)
                | Position::SizeEnd(_)
                | Position::DataLf
                | Position::TrailerValue
                | Position::TrailerLf
                | Position::LastLf
                | Position::Data(_),
                _,
            ) => return Err(LINE_END),
        };
        self.count(next)?;
        Ok(Some(next))
    }

    /// Enforces the limits of extensions and trailers.
    fn count(&mut self, next: Position) -> Result<(), Refusal> {
        self.extensions += usize::from(matches!(next, Position::Blank(_) | Position::Extension(_)));
        self.trailers +=
            usize::from(matches!(next, Position::TrailerName | Position::TrailerValue));
        self.trailer_lines += usize::from(matches!(next, Position::TrailerLf));
        if self.extensions > EXTENSIONS_MAX {
            return Err(Refusal::Malformed("Chunk extensions have at most 4 KiB."));
        }
        match self.trailers > TRAILERS_MAX || self.trailer_lines > TRAILER_LINES_MAX {
            true => Err(Refusal::Malformed("Trailers have at most 64 lines and 8 KiB.")),
            false => Ok(()),
        }
    }
}

impl WholeChunks {
    fn chunk_begins(&mut self, at: usize) {
        match &mut self.range {
            None => self.range = Some(at..at),
            Some(range) => {
                range.end = at;
                self.count += 1;
            }
        }
    }

    /// Replaces these chunks by one with the same data, if they are many. `validated` are the bytes in which they were
    /// found. Returns the new length of those.
    ///
    /// Measured with chunks of one byte: without this, a body takes 20 times the CPU time that it takes in nginx.
    pub(super) fn merge(self, validated: &mut [u8]) -> usize {
        let Some(range) = self.range.filter(|_| self.count >= MERGED_CHUNKS_MIN) else {
            return validated.len();
        };

        let mut data_end = range.start;
        let mut at = range.start;
        while at < range.end {
            let (line_bytes, size) = size_line(&validated[at..]);
            let data = at + line_bytes..at + line_bytes + size;
            at = data.end + CRLF.len();
            validated.copy_within(data, data_end);
            data_end += size;
        }

        let line = format!("{:x}\r\n", data_end - range.start);
        validated.copy_within(range.start..data_end, range.start + line.len());
        validated[range.start..][..line.len()].copy_from_slice(line.as_bytes());
        let mut end = data_end + line.len();
        validated[end..][..CRLF.len()].copy_from_slice(CRLF);
        end += CRLF.len();

        validated.copy_within(range.end.., end);
        validated.len() - (range.end - end)
    }
}

/// The length of the validated size line with which `chunk` begins, and the size that it gives.
fn size_line(chunk: &[u8]) -> (usize, usize) {
    let digits = chunk.iter().map_while(|byte| char::from(*byte).to_digit(16));
    let size = digits.fold(0, |size, digit| size << 4 | digit as usize);
    (chunk.iter().take_while(|byte| **byte != b'\n').count() + 1, size)
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    /// The data of a valid body, and the number of its chunks.
    fn decoded(mut wire: &[u8]) -> (Vec<u8>, usize) {
        assert_eq!(
            Chunks::default().read(wire, &mut WholeChunks::default()),
            Ok((wire.len(), true))
        );
        let mut data = Vec::new();
        let mut count = 0;
        loop {
            let start = memchr::memmem::find(wire, CRLF).expect("a size line") + CRLF.len();
            let line = str::from_utf8(&wire[..start]).expect("text");
            let digits = line.split([' ', ';', '\r']).next().expect("a size");
            let size = usize::from_str_radix(digits, 16).expect("a number");
            if size == 0 {
                return (data, count);
            }
            data.extend(&wire[start..][..size]);
            wire = &wire[start + size + CRLF.len()..];
            count += 1;
        }
    }

    fn merged(wire: &[u8], read_bytes: usize) -> Vec<u8> {
        let mut chunks = Chunks::default();
        let mut out = Vec::new();
        for read in wire.chunks(read_bytes) {
            let mut read = read.to_vec();
            let mut whole = WholeChunks::default();
            chunks.read(&read, &mut whole).expect("a valid body");
            let length = whole.merge(&mut read);
            out.extend(&read[..length]);
        }
        out
    }

    #[test]
    fn tiny_chunks_that_arrive_together_become_one() {
        let wire = "1\r\na\r\n".repeat(1000) + "0\r\n\r\n";
        assert_eq!(decoded(&merged(wire.as_bytes(), wire.len())), (vec![b'a'; 1000], 1));
    }

    proptest! {
        #[test]
        fn fuzz_merged_chunks_have_the_same_data_wherever_reads_end(
            chunks in vec(("[a0\r\n]{1,18}", "0{0,2}", "( |;x=1)?"), 0..100),
            read_bytes in 1..1500_usize,
        ) {
            let mut wire = String::new();
            for (data, zeros, extension) in &chunks {
                wire += &format!("{zeros}{:X}{extension}\r\n{data}\r\n", data.len());
            }
            wire += "0\r\nA: b\r\n\r\n";
            let after = merged(wire.as_bytes(), read_bytes);
            prop_assert_eq!(decoded(&after).0, decoded(wire.as_bytes()).0);
            prop_assert!(after.ends_with(b"0\r\nA: b\r\n\r\n"));
        }
    }
}
