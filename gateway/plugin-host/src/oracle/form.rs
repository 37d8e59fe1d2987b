//! Test oracle (see `oracle.rs`): parses URL-encoded and multipart forms into lists of fields.

use bytes::Bytes;
use mime::Mime;
use percent_encoding::percent_decode;

use super::{disposition, multipart};

/// Header lines that one part of a multipart form may have.
const PART_HEADERS_MAX: usize = 16;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Field {
    /// The decoded name.
    pub(crate) name: String,
    /// In a multipart form: the part's raw headers, which include a file's name. In a
    /// URL-encoded form: a name that is not UTF-8.
    pub(crate) head: Option<Bytes>,
    /// The decoded value, or the content of a part.
    pub(crate) value: Bytes,
    /// Whether 0.2.0 and earlier could not parse this field, and so found no form at all.
    pub(crate) is_unknown_to_0_2: bool,
}

/// The fields in order, if the body is a form by its `Content-Type`. Never change which bodies this refuses: the
/// keys and fingerprints of stored records depend on that.
pub(crate) fn fields(content_type: &str, body: &Bytes) -> Option<Vec<Field>> {
    let media: Mime = content_type.parse().ok()?;
    match media.type_() {
        mime::APPLICATION if media.subtype() == mime::WWW_FORM_URLENCODED => {
            Some(urlencoded(body)).filter(|fields| fields.iter().all(|field| field.head.is_none()))
        }
        mime::MULTIPART if media.subtype() == mime::FORM_DATA => {
            let parts = multipart::parts(content_type, body)?;
            parts.into_iter().map(|part| part_field(body, part)).collect()
        }
        _ => None,
    }
}

/// Like [`fields`], but also reads names in a page's legacy encoding, a URL-encoded form whose
/// `Content-Type` has malformed parameters, and what [`multipart::lenient_parts`] reads.
pub(crate) fn lenient_fields(content_type: &str, body: &Bytes) -> Option<Vec<Field>> {
    let essence = content_type.split(';').next()?.trim();
    if essence.eq_ignore_ascii_case(mime::APPLICATION_WWW_FORM_URLENCODED.as_ref()) {
        return Some(urlencoded(body));
    }
    essence.eq_ignore_ascii_case(mime::MULTIPART_FORM_DATA.as_ref()).then_some(())?;
    let parts = multipart::lenient_parts(content_type, body)?;
    parts.into_iter().map(|part| part_field(body, part)).collect()
}

/// The decoded pairs of a query or a form. They stay bytes, because a lossy conversion to text
/// would make different values equal.
pub(crate) fn pairs(text: &[u8]) -> impl Iterator<Item = (Vec<u8>, Vec<u8>)> {
    let decode = |bytes: &[u8]| {
        let spaced: Vec<u8> =
            bytes.iter().map(|byte| if *byte == b'+' { b' ' } else { *byte }).collect();
        percent_decode(&spaced).collect::<Vec<u8>>()
    };
    text.split(|byte| *byte == b'&').map(move |pair| {
        let (name, value) = match memchr::memchr(b'=', pair) {
            Some(at) => (&pair[..at], &pair[at + 1..]),
            None => (pair, &pair[pair.len()..]),
        };
        (decode(name), decode(value))
    })
}

fn urlencoded(body: &[u8]) -> Vec<Field> {
    let given = pairs(body).filter(|(name, value)| !name.is_empty() || !value.is_empty());
    given
        .map(|(name, value)| {
            let (name, head) = match String::from_utf8(name) {
                Ok(name) => (name, None),
                Err(raw) => {
                    (String::from_utf8_lossy(raw.as_bytes()).into(), Some(raw.into_bytes().into()))
                }
            };
            Field { name, head, value: value.into(), is_unknown_to_0_2: false }
        })
        .collect()
}

fn part_field(body: &Bytes, part: &[u8]) -> Option<Field> {
    let mut headers = [httparse::EMPTY_HEADER; PART_HEADERS_MAX];
    let httparse::Status::Complete((length, headers)) =
        httparse::parse_headers(part, &mut headers).ok()?
    else {
        return None;
    };
    let mut dispositions =
        headers.iter().filter(|header| header.name.eq_ignore_ascii_case("content-disposition"));
    let disposition = dispositions.next()?.value;
    let name = name_by_0_2(disposition);
    let is_unknown_to_0_2 = name.is_none();
    let name = name.or_else(|| disposition::field_name(disposition))?;
    if dispositions.next().is_some() {
        return None;
    }
    let (head, value) = part.split_at(length);
    Some(Field {
        name,
        head: Some(body.slice_ref(head)),
        value: body.slice_ref(value),
        is_unknown_to_0_2,
    })
}

/// The field name as release 0.2.0 finds it. Never change which headers this refuses: the keys and fingerprints of
/// stored records depend on that.
pub(crate) fn name_by_0_2(disposition: &[u8]) -> Option<String> {
    let text = std::str::from_utf8(disposition).ok()?;
    let (kind, parameters) = text.split_once(';')?;
    // An escaped quote is read in two ways by different servers.
    if !kind.trim().eq_ignore_ascii_case("form-data") || text.contains('\\') {
        return None;
    }
    // The parameters are those of a media type.
    let media: Mime = format!("form/data;{parameters}").parse().ok()?;
    let mut names = media.params().filter(|(name, _)| *name == "name");
    let (_, name) = names.next()?;
    names.next().is_none().then(|| name.as_str().to_owned())
}
