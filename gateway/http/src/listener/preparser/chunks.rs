//! Validates a chunked body (RFC 9112, 7.1): exact sizes and line ends, and limited extensions and
//! trailers.

use super::grammar::{is_field_value, is_token};
use crate::listener::refusal::Refusal;

/// Limits for all extensions, and for all trailers, of one body. The gateway uses neither, so a
/// client that sends many only wastes its time.
const EXTENSIONS_MAX: usize = 4 << 10;
const TRAILERS_MAX: usize = 8 << 10;
const TRAILER_LINES_MAX: usize = 64;

/// The state machine for one body. `extensions` and `trailers` count bytes.
#[derive(Debug, Default)]
pub(super) struct Chunks {
    position: Position,
    extensions: usize,
    trailers: usize,
    trailer_lines: usize,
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
    /// Returns how many of these bytes belong to the body, and whether it ends with them.
    pub(super) fn read(&mut self, bytes: &[u8]) -> Result<(usize, bool), Refusal> {
        let mut read = 0;
        while let Some(byte) = bytes.get(read) {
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
