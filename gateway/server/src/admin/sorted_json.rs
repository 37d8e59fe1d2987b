//! A JSON response whose fields are in alphabetical order. Scripts that read it as text then do not depend
//! on the order in which a type declares its fields.

use axum::Json;
use axum::response::{IntoResponse, Response};
use serde::Serialize;
use serde_json::json;

pub(super) struct SortedJson<T>(pub(super) T);

impl<T: Serialize> IntoResponse for SortedJson<T> {
    fn into_response(self) -> Response {
        // The objects of a `Value` are sorted maps.
        Json(json!(self.0)).into_response()
    }
}
