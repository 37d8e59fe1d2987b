//! The values that a key, a scope or a fingerprint can be made from.

use alloc::string::{String, ToString};
use alloc::vec::Vec;

use serde_json::Value;

use crate::{Part, tools};

/// A longer text is replaced by its hash, because a whole decision may have at most 64 KiB. Changing this limit
/// changes the keys of existing plugins.
const TEXT_BYTES_MAX: usize = 256;

/// Text, an integer, bytes, a list of strings, JSON, a raw [`Part`], or an `Option` of these.
#[diagnostic::on_unimplemented(note = "convert the value with `.to_string()`")]
pub trait KeyValue {
    /// The value as the gateway hashes it.
    fn to_part(&self) -> Part;

    /// Whether a request with this value has no key. A list or object is missing if all its values
    /// are, at any depth.
    fn is_missing(&self) -> bool {
        false
    }
}

impl KeyValue for Part {
    fn to_part(&self) -> Part {
        self.clone()
    }
}

impl<T: KeyValue + ?Sized> KeyValue for &T {
    fn to_part(&self) -> Part {
        T::to_part(self)
    }

    fn is_missing(&self) -> bool {
        T::is_missing(self)
    }
}

impl<T: KeyValue> KeyValue for Option<T> {
    fn to_part(&self) -> Part {
        // Empty bytes stand for "no value". Real bytes are always hashed, so they never look like this.
        self.as_ref().map_or(Part::Bytes(Vec::new()), T::to_part)
    }

    fn is_missing(&self) -> bool {
        self.as_ref().is_none_or(T::is_missing)
    }
}

impl KeyValue for Value {
    fn to_part(&self) -> Part {
        match self {
            Self::Null => Part::Bytes(Vec::new()),
            Self::String(value) => text(value),
            Self::Bool(_) | Self::Number(_) => text(&self.to_string()),
            Self::Array(_) | Self::Object(_) => {
                // Sort the fields, because another crate may turn on `serde_json`'s feature `preserve_order`,
                // and the key would then depend on their order in the request.
                let mut sorted = self.clone();
                sorted.sort_all_objects();
                bytes(sorted.to_string().as_bytes())
            }
        }
    }

    fn is_missing(&self) -> bool {
        match self {
            Self::Null => true,
            Self::Bool(_) | Self::Number(_) => false,
            Self::String(value) => value.is_empty(),
            Self::Array(items) => items.iter().all(Self::is_missing),
            Self::Object(fields) => fields.values().all(Self::is_missing),
        }
    }
}

impl KeyValue for Vec<String> {
    fn to_part(&self) -> Part {
        Value::from(self.as_slice()).to_part()
    }

    fn is_missing(&self) -> bool {
        self.iter().all(String::is_empty)
    }
}

// Implements `KeyValue` for text and bytes, which count as missing if they are empty.
macro_rules! sequences {
    ($($type:ty => $to_part:ident),+) => {$(
        impl KeyValue for $type {
            fn to_part(&self) -> Part {
                $to_part(self)
            }

            fn is_missing(&self) -> bool {
                self.is_empty()
            }
        }
    )+};
}

// Implements `KeyValue` for booleans and integers. They are written as text, so `7` equals `"7"`.
macro_rules! scalars {
    ($($type:ty),+) => {$(
        impl KeyValue for $type {
            fn to_part(&self) -> Part {
                Part::Text(self.to_string())
            }
        }
    )+};
}

sequences!(str => text, String => text, [u8] => bytes, Vec<u8> => bytes);
scalars!(bool, u8, u16, u32, u64, u128, usize, i8, i16, i32, i64, i128, isize);

fn text(value: &str) -> Part {
    if value.len() > TEXT_BYTES_MAX { bytes(value.as_bytes()) } else { Part::Text(value.into()) }
}

fn bytes(value: &[u8]) -> Part {
    Part::Bytes(tools::sha256(value))
}
