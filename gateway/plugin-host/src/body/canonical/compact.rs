//! The *compact text*: the form in which canonical JSON is kept in memory until it is hashed.
//!
//! The canonical text of a value can be far longer than the value. `1e20` has 21 digits. `NaN` is *opaque* (it has no
//! canonical form), and so becomes a digest of 65 bytes. Such a value is kept as a short *token*, and expanded while
//! the text is hashed. So no document needs much more than twice its bytes. All other text is canonical already.
//!
//! A token is [`MARK`], its [`Kind`], the length of its payload in one byte, and the payload.

use std::ops::Range;

use memchr::memchr;
use oncegate_core::hex;
use sha2::{Digest, Sha256};

use super::flaw::Flaw;
use super::{number, string};
use crate::body::yielding;
use crate::json_scanner::end_of_container;

/// The first byte of a token. It occurs nowhere in plain text, because canonical text has no control characters.
pub(super) const MARK: u8 = 0;
const HEAD_BYTES: usize = 3;
/// The size of a digest, which replaces any longer payload.
const PAYLOAD_BYTES_MAX: usize = 32;
/// `?` and the digest in hexadecimal digits. No other text begins with `?`.
const OPAQUE_TEXT_BYTES: usize = 65;

/// What the payload of a token is.
#[derive(Clone, Copy)]
pub(super) enum Kind {
    /// An opaque value, as it was written.
    Written(Flaw),
    /// The compact text of an array of the values that make up an opaque value, such as those of a repeated field.
    Values(Flaw),
    /// The digest of an opaque value.
    Digest(Flaw),
    /// A number, as it was written.
    Number,
    /// The position of a large object in a second buffer, which the functions here get as `moved`. `members.rs` sorts
    /// an object's fields into that buffer, and leaves a large object there, so that the objects around it do not copy
    /// it again. Such tokens exist only while the document is being written: `inline_moved` then replaces them.
    Moved,
}

#[derive(Clone, Copy)]
pub(super) struct Token<'a> {
    kind: Kind,
    payload: &'a [u8],
}

/// The compact text of one value.
#[derive(Clone, Copy)]
pub(crate) struct Text<'a>(pub(super) &'a [u8]);

impl<'a> Text<'a> {
    /// The length of the canonical text.
    pub(crate) fn length(self) -> usize {
        let length = |token: Token<'_>| match token.flaw() {
            Some(_) => OPAQUE_TEXT_BYTES,
            None => token.number().len(),
        };
        pieces(self.0).map(|(plain, token)| plain.len() + token.map_or(0, length)).sum()
    }

    /// Passes the canonical text to `sink`, in pieces.
    pub(crate) fn write(self, sink: &mut dyn FnMut(&[u8])) {
        expand(self.0, &[], sink);
    }

    /// The canonical text. Check its length first if the value is from a request.
    pub(crate) fn to_text(self) -> String {
        let mut text = Vec::with_capacity(self.0.len());
        self.write(&mut |piece| text.extend_from_slice(piece));
        String::from_utf8(text).expect("canonical text is UTF-8")
    }

    /// The most serious flaw of this value and of those in it.
    pub(crate) fn flaw(self) -> Option<Flaw> {
        pieces(self.0).filter_map(|(_, token)| token?.flaw()).max()
    }

    /// The content, if this is a string.
    pub(crate) fn string(self) -> Option<String> {
        String::from_utf8(string::content(self.0.strip_prefix(b"\"")?).collect()).ok()
    }

    /// The items, if this is an array.
    pub(crate) fn items(self) -> Option<impl Iterator<Item = Text<'a>>> {
        (self.0[0] == b'[').then(|| self.children().map(move |item| Text(&self.0[item])))
    }

    /// The positions of the items of an array, or of the members of an object with their names.
    pub(super) fn children(self) -> impl Iterator<Item = Range<usize>> {
        let has_tokens = memchr(MARK, self.0).is_some();
        let mut start = 1;
        std::iter::from_fn(move || {
            // Another child needs at least one byte before the closing bracket. If there is none, as in `[]` or after
            // the last child, `?` ends the iteration.
            let child = start
                ..(start + 1 < self.0.len()).then(|| end_of_child(self.0, start, has_tokens))?;
            start = child.end + 1;
            Some(child)
        })
    }
}

impl<'a> Token<'a> {
    /// The token with which `text` begins.
    pub(super) fn read(text: &'a [u8]) -> Self {
        const FLAWS: [Flaw; 4] = [Flaw::Unwritable, Flaw::TooDeep, Flaw::Repeated, Flaw::NotJson];
        // The inverse of `code` in `push`: the quotient by 4 is the kind, and the remainder is the flaw.
        let flaw = FLAWS[usize::from(text[1] % 4)];
        let kinds = [
            Kind::Written(flaw),
            Kind::Values(flaw),
            Kind::Digest(flaw),
            Kind::Number,
            Kind::Moved,
        ];
        let payload = &text[HEAD_BYTES..HEAD_BYTES + usize::from(text[2])];
        Self { kind: kinds[usize::from(text[1] / 4)], payload }
    }

    /// How many bytes it takes in the compact text.
    pub(super) fn size(self) -> usize {
        HEAD_BYTES + self.payload.len()
    }

    pub(super) fn flaw(self) -> Option<Flaw> {
        match self.kind {
            Kind::Written(flaw) | Kind::Values(flaw) | Kind::Digest(flaw) => Some(flaw),
            Kind::Number | Kind::Moved => None,
        }
    }

    fn expand(self, moved: &[u8], sink: &mut dyn FnMut(&[u8])) {
        let digits = match self.kind {
            Kind::Number => return sink(self.number().as_bytes()),
            Kind::Moved => return expand(&moved[self.position()], moved, sink),
            Kind::Digest(_) => hex(self.payload),
            Kind::Written(flaw) => hex(&digest(flaw, |sink| sink(self.payload))),
            Kind::Values(flaw) => hex(&digest(flaw, |sink| expand(self.payload, moved, sink))),
        };
        sink(b"?");
        sink(digits.as_bytes());
    }

    fn number(self) -> String {
        str::from_utf8(self.payload).ok().and_then(number::text).expect("the writer has read it")
    }

    fn position(self) -> Range<usize> {
        let offset = |index: usize| usize::from_le_bytes(self.payload.as_chunks().0[index]);
        offset(0)..offset(1)
    }
}

/// Appends a token. `payload` has at most [`PAYLOAD_BYTES_MAX`] bytes.
pub(super) fn push(kind: Kind, payload: &[u8], out: &mut Vec<u8>) {
    let code = match kind {
        Kind::Written(flaw) => flaw as u8,
        Kind::Values(flaw) => 4 + flaw as u8,
        Kind::Digest(flaw) => 8 + flaw as u8,
        Kind::Number => 12,
        Kind::Moved => 16,
    };
    out.extend_from_slice(&[MARK, code, payload.len() as u8]);
    out.extend_from_slice(payload);
}

/// Appends a number, as its text unless a token is shorter.
pub(super) fn push_number(written: &[u8], out: &mut Vec<u8>) -> Option<()> {
    let text = number::text(str::from_utf8(written).ok()?)?;
    match written.len() <= PAYLOAD_BYTES_MAX && HEAD_BYTES + written.len() < text.len() {
        true => push(Kind::Number, written, out),
        false => out.extend_from_slice(text.as_bytes()),
    }
    Some(())
}

/// Appends the opaque value that stands for these bytes of a body.
pub(super) fn push_opaque(flaw: Flaw, written: &[u8], out: &mut Vec<u8>) {
    match written.len() <= PAYLOAD_BYTES_MAX {
        true => push(Kind::Written(flaw), written, out),
        false => push(Kind::Digest(flaw), &digest(flaw, |sink| sink(written)), out),
    }
}

/// The token of the opaque value that stands for the array of `values`.
pub(super) fn opaque_array<'a>(
    flaw: Flaw,
    values: impl Iterator<Item = &'a [u8]> + Clone,
    moved: &[u8],
) -> (Kind, Vec<u8>) {
    // `array` yields the pieces of the array's text without copying them: `[`, a value, `,`, a value, ..., `]`.
    // `zip` pairs each value with the separator before it, and `flat_map` turns each pair into two pieces.
    let separators = [&b"["[..]].into_iter().chain(std::iter::repeat(&b","[..]));
    let array = separators.zip(values).flat_map(<[_; 2]>::from).chain([&b"]"[..]]);
    if array.clone().map(<[u8]>::len).sum::<usize>() <= PAYLOAD_BYTES_MAX {
        return (Kind::Values(flaw), array.flatten().copied().collect());
    }
    let digest = digest(flaw, |sink| array.for_each(|piece| expand(piece, moved, sink)));
    (Kind::Digest(flaw), digest.into())
}

/// Appends a reference to `position` in the buffer `moved`. The token is padded, so that it is too long to become
/// part of another token's payload, where [`inline_moved`] would not find it.
pub(super) fn push_moved(position: Range<usize>, out: &mut Vec<u8>) {
    let mut payload = [position.start.to_le_bytes(), position.end.to_le_bytes()].concat();
    payload.resize(PAYLOAD_BYTES_MAX, 0);
    push(Kind::Moved, &payload, out);
}

/// Appends `text`, with each moved object in its place.
pub(super) fn inline_moved(text: &[u8], moved: &[u8], out: &mut Vec<u8>) {
    for (plain, token) in pieces(text) {
        out.extend_from_slice(plain);
        match token {
            Some(token @ Token { kind: Kind::Moved, .. }) => {
                inline_moved(&moved[token.position()], moved, out);
            }
            Some(Token { kind, payload }) => push(kind, payload, out),
            None => {}
        }
    }
}

/// Whether two compact texts have the same canonical text.
pub(super) fn is_same(left: &[u8], right: &[u8], moved: &[u8]) -> bool {
    // A token can stand for the same text as other bytes do, as with `1e20` and its 21 digits. So texts with tokens
    // are compared by the digests of their expansions, which need no buffer. `digest` requires a flaw as a prefix. Any
    // flaw would do, because both sides get the same one, and these digests are not kept.
    let digest_of = |text| digest(Flaw::Repeated, |sink| expand(text, moved, sink));
    left == right
        || (left.contains(&MARK) || right.contains(&MARK)) && digest_of(left) == digest_of(right)
}

/// The position of the comma or bracket after the item or member at `at`.
fn end_of_child(text: &[u8], mut at: usize, has_tokens: bool) -> usize {
    let mut depth = 0_usize;
    loop {
        yielding::step();
        match text[at] {
            b',' | b']' | b'}' if depth == 0 => return at,
            b'"' => at = string::end(text, at) - 1,
            MARK => at += Token::read(&text[at..]).size() - 1,
            // The scanner is faster, but would mistake the payload of a token for text.
            b'[' | b'{' if !has_tokens => {
                at = end_of_container(text, at).expect("the writer has closed it") - 1;
            }
            b'[' | b'{' => depth += 1,
            b']' | b'}' => depth -= 1,
            _ => {}
        }
        at += 1;
    }
}

fn expand(text: &[u8], moved: &[u8], sink: &mut dyn FnMut(&[u8])) {
    for (plain, token) in pieces(text) {
        sink(plain);
        if let Some(token) = token {
            token.expand(moved, sink);
        }
    }
}

/// Each run of plain text, with the token that follows it.
fn pieces(mut text: &[u8]) -> impl Iterator<Item = (&[u8], Option<Token<'_>>)> {
    std::iter::from_fn(move || {
        yielding::step();
        text.first()?;
        let (plain, rest) = text.split_at(memchr(MARK, text).unwrap_or(text.len()));
        let token = (!rest.is_empty()).then(|| Token::read(rest));
        text = &rest[token.map_or(0, Token::size)..];
        Some((plain, token))
    })
}

fn digest(flaw: Flaw, write: impl FnOnce(&mut dyn FnMut(&[u8]))) -> [u8; 32] {
    let mut hash = Sha256::new_with_prefix([flaw as u8]);
    write(&mut |bytes| hash.update(bytes));
    hash.finalize().into()
}
