//! Finds the field name in the `Content-Disposition` header of one part of a multipart form.
//!
//! Browsers write a backslash as it is, and a quote as `%22`. Other clients escape both with a
//! backslash. A file name may also be empty, or in the page's legacy encoding. None of this matters
//! for the field name, as long as every way to read the header gives the same one.

/// The `name` of `form-data; name="f"; filename="x"`. `None` if servers could disagree about it.
///
/// The caller may decode the name as lossy UTF-8. That makes no two forms equal, because the part's header is hashed
/// as it is.
pub(crate) fn field_name(disposition: &[u8]) -> Option<&[u8]> {
    // Replace each invalid byte with one `?`, so that positions in `text` are valid in `disposition` too. A lossy
    // conversion would shift them, and could be three times as long.
    let mut text = String::with_capacity(disposition.len());
    for chunk in disposition.utf8_chunks() {
        text.push_str(chunk.valid());
        text.extend(chunk.invalid().iter().map(|_| '?'));
    }
    let raw =
        |name: &str| &disposition[name.as_ptr().addr() - text.as_ptr().addr()..][..name.len()];
    let (kind, rest) = text.split_once(';')?;
    if !kind.trim().eq_ignore_ascii_case("form-data") {
        return None;
    }
    // Parse without and with backslash escapes. Each reading that succeeds must find exactly one name, and the same.
    let readings = [false, true].map(|has_escapes| names(rest, has_escapes));
    let mut readings = readings.into_iter().flatten();
    let first = readings.next()?;
    let [name] = first[..] else { return None };
    let agrees = |other: Vec<&str>| matches!(other[..], [other] if raw(other) == raw(name) || lossy(raw(other)).eq(lossy(raw(name))));
    (readings.all(agrees) && !name.contains('"')).then(|| raw(name))
}

fn lossy(bytes: &[u8]) -> impl Iterator<Item = char> {
    bytes.utf8_chunks().flat_map(|chunk| {
        chunk.valid().chars().chain(chunk.invalid().first().map(|_| char::REPLACEMENT_CHARACTER))
    })
}

/// The field name as release 0.2.0 finds it. The keys of stored records depend on which headers this refuses, so
/// never change it.
///
/// The grammar is that of a media type's parameters in the crate `mime`. That crate is not used here, because it
/// would build a list of all parameters.
pub(crate) fn name_by_0_2(disposition: &[u8]) -> Option<&str> {
    let (kind, mut rest) = str::from_utf8(disposition).ok()?.split_once(';')?;
    // An escaped quote is read in two ways by different servers.
    if !kind.trim().eq_ignore_ascii_case("form-data") || rest.contains('\\') {
        return None;
    }
    let mut name = None;
    while !rest.trim_start_matches(' ').is_empty() {
        let (parameter, after) = rest.trim_start_matches(' ').split_once('=')?;
        (!parameter.is_empty() && is_token(parameter)).then_some(())?;
        let value;
        (value, rest) = value_by_0_2(after)?;
        if parameter.eq_ignore_ascii_case("name") && name.replace(value).is_some() {
            return None;
        }
    }
    name
}

/// The value at the start of `text`, and what follows its semicolon.
fn value_by_0_2(text: &str) -> Option<(&str, &str)> {
    let Some(quoted) = text.strip_prefix('"') else {
        let (token, rest) = text.split_once(';').unwrap_or((text, ""));
        return (is_token(token) && !text.starts_with(';')).then_some((token, rest));
    };
    // The first byte never ends the value, even if it is a quote.
    let (value, after) = quoted.split_at(1 + quoted.bytes().skip(1).position(|byte| byte == b'"')?);
    let rest = match after[1..].trim_start_matches(' ') {
        "" => "",
        more => more.strip_prefix(';')?,
    };
    (!value.bytes().any(|byte| byte.is_ascii_control())).then_some((value, rest))
}

fn is_token(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"!#$%&'*+-.^_`|~".contains(&byte))
}

/// The first two values of the parameter `name`, as written. `None` if `rest` is no list of parameters.
fn names(mut rest: &str, has_escapes: bool) -> Option<Vec<&str>> {
    let mut names = Vec::new();
    while !rest.trim_start().is_empty() {
        let (parameter, after) = rest.split_once('=')?;
        if parameter.contains([';', '"']) {
            return None;
        }
        let (value, after) = value(after.trim_start(), has_escapes)?;
        if parameter.trim().eq_ignore_ascii_case("name") && names.len() < 2 {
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

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    fn field_name(line: &[u8]) -> Option<String> {
        super::field_name(line).map(|name| String::from_utf8_lossy(name).into_owned())
    }

    #[test]
    fn the_name_is_found_beside_any_file_name() {
        for rest in [
            &br#"filename="""#[..],
            br#"filename="C:\Users\a.txt""#,
            br#"filename="ends\""#,
            br#"filename="5\" disk""#,
            br#"filename="a"; filename*=utf-8''%C3%BC;"#,
            b"filename=\"gr\xfc\xdfe\"",
            b"\tfilename = a b.txt ",
        ] {
            let line = [br#"form-data; name="f"; "#, rest].concat();
            assert_eq!(field_name(&line).as_deref(), Some("f"), "{}", rest.escape_ascii());
        }
        assert_eq!(field_name(br#"form-data; name="""#).as_deref(), Some(""));
        assert_eq!(field_name(br#"form-data; name="App\User""#).as_deref(), Some(r"App\User"));
    }

    #[test]
    fn a_header_with_two_readings_has_no_name() {
        assert_eq!(field_name(br#"form-data; name=a; filename="\"; name=b; x=y""#), None);
    }

    proptest! {
        #[test]
        fn fuzz_a_file_name_never_changes_the_field_name(file in r#"([a;= \\"é]|name){0,12}"#) {
            let by_browser = file.replace('"', "%22");
            let escaped = file.replace('\\', r"\\").replace('"', "\\\"");
            let read = |file: &str| {
                field_name(format!(r#"form-data; name="f"; filename="{file}""#).as_bytes())
            };
            prop_assert_eq!(read(&by_browser), Some("f".to_owned()));
            prop_assert!(read(&escaped).is_none_or(|name| name == "f"));
        }
    }
}
