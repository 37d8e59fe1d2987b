//! Decodes a text file from UTF-8 or UTF-16.
//!
//! UTF-16 is accepted because Notepad's "Unicode", and `>` in Windows PowerShell, write it.

use crate::format::{SyntaxError, position};

/// The text, without its byte order mark.
pub(crate) fn decode(bytes: Vec<u8>) -> Result<String, SyntaxError> {
    // The first arm refuses UTF-32. The next two find UTF-16, by its byte order mark or else by the position of
    // the zero byte in the first character, if that is ASCII.
    let text = match bytes[..] {
        [0xff, 0xfe, 0, 0, ..] | [0, 0, ..] => return Err(refused("")),
        [0xff, 0xfe, ..] | [_, 0, ..] => utf16(&bytes, u16::from_le_bytes)?,
        [0xfe, 0xff, ..] | [0, _, ..] => utf16(&bytes, u16::from_be_bytes)?,
        _ => String::from_utf8(bytes).map_err(|error| {
            refused(&String::from_utf8_lossy(&error.as_bytes()[..error.utf8_error().valid_up_to()]))
        })?,
    };
    Ok(text.strip_prefix('\u{feff}').map(str::to_owned).unwrap_or(text))
}

fn utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Result<String, SyntaxError> {
    let (pairs, rest) = bytes.as_chunks();
    let mut text = String::with_capacity(pairs.len());
    for character in char::decode_utf16(pairs.iter().copied().map(unit)) {
        text.push(character.map_err(|_| refused(&text))?);
    }
    if rest.is_empty() { Ok(text) } else { Err(refused(&text)) }
}

/// The error for invalid bytes. Its position is the end of `readable`, the text that was decoded before them.
fn refused(readable: &str) -> SyntaxError {
    let message = "must be text in UTF-8 or UTF-16: save it as UTF-8".to_owned();
    SyntaxError { at: Some(position(readable, readable.len())), message }
}
