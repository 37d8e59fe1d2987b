//! Percent-encodes bytes from a client, so that the result is visible ASCII.

/// Encodes each byte that is not visible ASCII. Escapes that the text already has stay as they are.
pub(crate) fn percent_encoded(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(bytes.len());
    for byte in bytes {
        match byte.is_ascii_graphic() {
            true => text.push(char::from(*byte)),
            false => text.push_str(&format!("%{byte:02X}")),
        }
    }
    text
}
