//! The current request. Each value is fetched from the gateway only when it is asked for.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use serde_json::Value;

use super::error::{Error, Result};
use crate::body::BodyError;
use crate::{Needs, body, request};

/// The current request. A value that is repeated or not UTF-8 is an error, which `?` turns into 400.
pub struct Request {
    /// What the plugin's manifest has declared.
    pub(super) needs: Needs,
}

impl Request {
    /// The method, such as `POST`.
    pub fn method(&self) -> String {
        request::method()
    }

    /// Still percent-encoded, and without the query.
    pub fn path(&self) -> String {
        request::path()
    }

    /// The value of `{name}` in the route's path, still percent-encoded.
    pub fn param(&self, name: &str) -> Result<Option<String>> {
        Ok(request::path_param(name))
    }

    /// The verified user. Needs `plugin!(derive, reads_principal())`.
    #[track_caller]
    pub fn principal(&self) -> Result<Option<String>> {
        match self.needs.contains(Needs::PRINCIPAL) {
            true => Ok(request::principal()),
            false => Err(Error::from("request.principal needs plugin!(…, reads_principal())")),
        }
    }

    /// The value of a header.
    pub fn header(&self, name: &str) -> Result<Option<String>> {
        only(request::header_values(name), "header", name)
    }

    /// A query parameter, decoded.
    pub fn query(&self, name: &str) -> Result<Option<String>> {
        let mut values = request::query_param(name);
        // The gateway has replaced invalid bytes, so two different values could look the same.
        match values.len() > 1 || values.iter().any(|value| value.contains('\u{fffd}')) {
            true => Err(ambiguous("query parameter", name)),
            false => Ok(values.pop()),
        }
    }

    /// A field of a URL-encoded or multipart form, of at most 64 KiB.
    pub fn form(&self, name: &str) -> Result<Option<String>> {
        match body::form_field(name) {
            Ok(values) => only(values, "form field", name),
            Err(BodyError::NotForm) => Ok(None),
            // `TooLarge`. `plugin!` always declares the body, so `NotBuffered` cannot occur.
            Err(_) => Err(Error::refused(format!("Send at most 64 KiB in the form field {name}."))),
        }
    }

    /// The value at a pointer such as `/order/id`, or the whole body for `""`. It is null if the value
    /// is missing or the body is not JSON. No number is rounded.
    #[track_caller]
    pub fn json(&self, pointer: &str) -> Result<Value> {
        // `text` is JSON, and `pointer_in_text` leads to the wanted value in it.
        let (text, pointer_in_text) = match body::json(pointer) {
            Ok(Some(text)) => (text, ""),
            Ok(None) | Err(BodyError::NotJson | BodyError::NotForm | BodyError::NotBuffered) => {
                return Ok(Value::Null);
            }
            Err(BodyError::DuplicateName) => {
                return Err(Error::refused("Send each JSON field once."));
            }
            Err(BodyError::BadPointer) => {
                return Err(Error::from(format!(
                    "{pointer:?} is not a JSON pointer, such as \"/order\""
                )));
            }
            // The gateway cannot hand over the value, so parse the whole body here. The gateway has checked
            // that the value has no repeated field.
            Err(BodyError::TooLarge) => (self.text()?, pointer),
        };
        let mut value: Value =
            serde_json::from_str(&text).map_err(|_| Error::refused("Send valid JSON."))?;
        Ok(value.pointer_mut(pointer_in_text).map(Value::take).unwrap_or_default())
    }

    /// The whole body as text, without a byte order mark.
    pub fn text(&self) -> Result<String> {
        let mut text = String::from_utf8(self.body()?)
            .map_err(|_| Error::refused("Send the body as UTF-8."))?;
        if text.starts_with('\u{feff}') {
            text.remove(0);
        }
        Ok(text)
    }

    /// The whole body.
    pub fn body(&self) -> Result<Vec<u8>> {
        Ok(body::read_all()?)
    }
}

/// The single value of a header or form field, or `None` if there is none. Several values, or one that is not
/// UTF-8, refuse the request. `kind` and `name` are for that message.
fn only(mut values: Vec<Vec<u8>>, kind: &str, name: &str) -> Result<Option<String>> {
    let Some(value) = values.pop() else { return Ok(None) };
    match String::from_utf8(value) {
        Ok(value) if values.is_empty() => Ok(Some(value)),
        Ok(_) | Err(_) => Err(ambiguous(kind, name)),
    }
}

fn ambiguous(kind: &str, name: &str) -> Error {
    Error::refused(format!("Send the {kind} {name} once, as UTF-8."))
}
