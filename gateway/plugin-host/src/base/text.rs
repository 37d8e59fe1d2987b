//! Makes text from a plugin (the WebAssembly *guest*) safe for logs and responses: short, and on one line.

/// How long a line of a guest may be in the log, in bytes.
pub(crate) const LOG_BYTES_MAX: usize = 512;

/// One line of at most 1 KiB, for logs and the operator's terminal.
pub(crate) fn shortened(text: String) -> String {
    const BYTES_MAX: usize = 1024;
    one_line(text, BYTES_MAX)
}

/// Truncates a text, and replaces control characters with spaces.
pub(crate) fn one_line(mut text: String, bytes_max: usize) -> String {
    text.truncate(text.floor_char_boundary(bytes_max));
    if text.chars().any(char::is_control) {
        text = text
            .chars()
            .map(|character| if character.is_control() { ' ' } else { character })
            .collect();
    }
    text
}

/// One bounded line, so that a guest cannot forge a log line of the gateway.
pub(crate) fn log_line(message: &str) -> String {
    let end = message.floor_char_boundary(LOG_BYTES_MAX);
    one_line(message[..end].to_owned(), LOG_BYTES_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_log_message_is_one_bounded_line() {
        assert_eq!(log_line("a\r\nb\u{85}"), "a  b ");
        assert_eq!(log_line(&"é".repeat(300)).len(), LOG_BYTES_MAX);
        assert_eq!(log_line(&format!("x{}", "é".repeat(300))).len(), LOG_BYTES_MAX - 1);
    }
}
