//! Test oracle (see `oracle.rs`): reads the field name from the `Content-Disposition` header of one part of a
//! multipart form.

/// The `name` of `form-data; name="f"; filename="x"`. `None` if servers could disagree about it.
pub(crate) fn field_name(disposition: &[u8]) -> Option<String> {
    // The part's header is hashed as it is, so a lossy name makes no two forms equal.
    let text = String::from_utf8_lossy(disposition);
    let (kind, rest) = text.split_once(';')?;
    if !kind.trim().eq_ignore_ascii_case("form-data") {
        return None;
    }
    // Some servers treat a backslash in a quoted value as an escape, and others do not. If both ways can parse the
    // header, they must find the same single name.
    let readings = [false, true].map(|has_escapes| names(rest, has_escapes));
    let mut readings = readings.into_iter().flatten();
    let first = readings.next()?;
    let [name] = first[..] else { return None };
    (readings.all(|other| other == first) && !name.contains('"')).then(|| name.to_owned())
}

/// The values of the parameter `name`, as written. `None` if `rest` is not a list of parameters. With
/// `has_escapes`, a quote after a backslash does not end a value.
fn names(mut rest: &str, has_escapes: bool) -> Option<Vec<&str>> {
    let mut names = Vec::new();
    while !rest.trim_start().is_empty() {
        let (parameter, after) = rest.split_once('=')?;
        if parameter.contains([';', '"']) {
            return None;
        }
        let (value, after) = value(after.trim_start(), has_escapes)?;
        if parameter.trim().eq_ignore_ascii_case("name") {
            names.push(value);
        }
        rest = match after.trim_start() {
            "" => "",
            more => more.strip_prefix(';')?,
        };
    }
    Some(names)
}

/// The value at the start of `text`, without its quotes, and what follows it.
fn value(text: &str, has_escapes: bool) -> Option<(&str, &str)> {
    let Some(quoted) = text.strip_prefix('"') else {
        let (token, after) = text.split_at(text.find(';').unwrap_or(text.len()));
        return Some((token.trim_end(), after));
    };
    let mut is_escaped = false;
    let end = quoted.bytes().position(|byte| {
        let is_end = byte == b'"' && !is_escaped;
        is_escaped = has_escapes && byte == b'\\' && !is_escaped;
        is_end
    })?;
    Some((&quoted[..end], &quoted[end + 1..]))
}
