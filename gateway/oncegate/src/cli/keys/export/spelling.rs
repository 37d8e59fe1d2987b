//! Lists the idempotency keys that a value in an export may stand for.
//!
//! The value may differ from the key that the gateway saw. An upstream stores the header as it came, or the key
//! that it parsed, or a UUID in its own format. The export may add quotes again. For example, `"""a1"""` in a
//! CSV file may stand for the key `a1`.

/// Removes spaces, and the byte order mark that concatenated files have in the middle.
pub(super) fn trim(text: &str) -> &str {
    text.trim_matches(|letter: char| letter.is_whitespace() || letter == '\u{feff}')
}

/// Calls `visit` with each key that `text` may stand for.
pub(super) fn each_key(text: &str, visit: &mut impl FnMut(&str)) {
    let bare = trim(text);
    if bare.len() != text.len() {
        visit(text);
    }
    each_unquoted(bare, 2, visit);
}

/// Visits `text`, and what remains after removing up to `levels` layers of quotes. There may be two layers:
/// the header's and the file's.
fn each_unquoted(text: &str, levels: u8, visit: &mut impl FnMut(&str)) {
    visit(text);
    each_other_uuid(text, visit);
    if levels == 0 {
        return;
    }
    let between = |start: &str, end: &str| text.strip_prefix(start)?.strip_suffix(end);
    let as_header = structured_string(text).or_else(|| without_parameters(text).map(str::to_owned));
    let as_csv = between("\"", "\"").or_else(|| between("=\"", "\""));
    let as_csv = as_csv.map(|inner| inner.replace("\"\"", "\""));
    let as_csv = as_csv.filter(|inner| Some(inner) != as_header.as_ref());
    let as_sql = between("'", "'").map(|inner| inner.replace("''", "'"));
    for inner in [as_header, as_csv, as_sql].into_iter().flatten() {
        each_unquoted(&inner, levels - 1, visit);
    }
}

/// The content of `"…"` as a header has it (RFC 9651), which parameters may follow.
fn structured_string(text: &str) -> Option<String> {
    let mut letters = text.strip_prefix('"')?.chars();
    let mut key = String::new();
    loop {
        match letters.next()? {
            '\\' => key.push(letters.next()?),
            '"' => return matches!(letters.next(), None | Some(';')).then_some(key),
            letter => key.push(letter),
        }
    }
}

/// The key of `key;name=value`.
fn without_parameters(text: &str) -> Option<&str> {
    let (key, parameters) = text.split_once(';')?;
    parameters.contains('=').then(|| key.trim_end())
}

/// If `text` is a UUID, visits its other spellings. A database column of the type `uuid` does not keep the
/// letter case and the hyphens that the client has sent.
fn each_other_uuid(text: &str, visit: &mut impl FnMut(&str)) {
    let has_hyphens =
        text.len() == 36 && [8, 13, 18, 23].iter().all(|at| text.as_bytes()[*at] == b'-');
    if !has_hyphens && text.len() != 32 {
        return;
    }
    let digits = text.replace('-', "");
    if digits.len() != 32 || !digits.bytes().all(|byte| byte.is_ascii_hexdigit()) {
        return;
    }
    let grouped = [0..8, 8..12, 12..16, 16..20, 20..32].map(|group| &digits[group]).join("-");
    for form in [grouped, digits] {
        for other in [form.to_ascii_lowercase(), form.to_ascii_uppercase()] {
            if other != text {
                visit(&other);
            }
        }
    }
}

/// Why `text` cannot be an undamaged key, or `None` if it can.
pub(super) fn fault_of(text: &str) -> Option<&'static str> {
    /// The worst case: a key of 255 quotation marks, escaped for the header and again for the file.
    const QUOTED_BYTES_MAX: usize = 4 * oncegate_core::key::KEY_BYTES_MAX + 8;
    let is_digits = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    // A spreadsheet writes a long number as `1.23457E+15`.
    let is_rounded = text.split_once("E+").is_some_and(|(number, exponent)| {
        is_digits(&number.replacen(['.', ','], "", 1)) && is_digits(exponent)
    });
    if text.len() > QUOTED_BYTES_MAX {
        Some("the key is too long")
    } else if !text.bytes().all(|byte| (0x20..=0x7e).contains(&byte)) {
        Some("the key is not printable ASCII")
    } else if is_rounded {
        Some("a spreadsheet has rounded the key: export it as text")
    } else {
        None
    }
}
