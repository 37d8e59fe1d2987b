//! Finds a field of a large JSON body, and writes the canonical text of that field alone.
//!
//! This saves time for bodies such as webhooks, whose key is a short id beside megabytes that nobody compares. The rest
//! of the body is still validated, because a *flaw* anywhere in it (such as a repeated field) decides under which key
//! earlier releases have stored the request.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicUsize, Ordering};

use crate::body::canonical::{Json, Pointer, is_flawless};
use crate::body::outline::Outline;

/// A smaller body is converted to canonical text as a whole. That takes one pass, and its fingerprint usually needs
/// the result anyway.
pub(crate) const BODY_BYTES_MIN: usize = 64 << 10;
/// The limit for all fields that are read from one body. Beyond it, converting the whole body is faster.
const FIELDS_BYTES_MAX: usize = 64 << 10;
/// Each step of a pointer may scan the body once more.
const STEPS_MAX: usize = 6;

/// What is known so far about the fields of one body.
#[derive(Default)]
pub(crate) struct FieldFinder {
    /// `None` if the body has a flaw.
    outline: OnceLock<Option<Box<Outline>>>,
    written_bytes: AtomicUsize,
}

pub(crate) enum Lookup {
    Found(Json),
    Absent,
    /// Look in the canonical text of the whole body.
    NeedsWhole,
}

impl FieldFinder {
    pub(crate) fn find(&self, body: &[u8], pointer: &Pointer) -> Lookup {
        if !(1..=STEPS_MAX).contains(&pointer.steps().count()) {
            return Lookup::NeedsWhole;
        }
        let checked = || is_flawless(body).then(|| Box::new(Outline::of_valid(body)));
        let Some(outline) = self.outline.get_or_init(checked) else { return Lookup::NeedsWhole };
        let fits = |bytes: usize| {
            self.written_bytes.fetch_add(bytes, Ordering::Relaxed) + bytes <= FIELDS_BYTES_MAX
        };
        match outline.find(body, pointer) {
            Ok(None) => Lookup::Absent,
            Ok(Some(span)) if fits(span.len()) => {
                Json::parse(&body[span]).map_or(Lookup::NeedsWhole, Lookup::Found)
            }
            Ok(Some(_)) | Err(_) => Lookup::NeedsWhole,
        }
    }

    /// The outline, if a search has shown that the body has no flaw.
    pub(crate) fn outline(&self) -> Option<&Outline> {
        self.outline.get()?.as_deref()
    }
}
