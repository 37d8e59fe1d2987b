//! The error type of a key plugin. It either refuses the request, or reports a failure of the plugin with the
//! file and line of the `?` that caused it.

use alloc::format;
use alloc::string::String;
use core::fmt::Display;
use core::panic::Location;

use crate::Decision;

/// The result of a plugin's function.
pub type Result<T, E = Error> = core::result::Result<T, E>;

/// Ends the plugin's function early. `?` converts any error or text into this type, and that counts as a
/// failure of the plugin. If a method of [`Request`](super::Request) finds the request invalid, its error
/// refuses the request with 400 instead.
#[derive(Debug)]
pub struct Error(Cause);

#[derive(Debug)]
enum Cause {
    /// The request is invalid. The text is for the client.
    Refused(String),
    /// The plugin has failed. The text is for the operator.
    Failed(String),
}

impl Error {
    pub(super) fn refused(detail: impl Into<String>) -> Self {
        Self(Cause::Refused(detail.into()))
    }

    /// For `plugin!`: converts the error to what the export `derive` returns.
    #[doc(hidden)]
    pub fn into_result(self) -> Result<Decision, String> {
        match self.0 {
            Cause::Refused(detail) => Ok(super::reject(detail)),
            Cause::Failed(message) => Err(message),
        }
    }
}

impl<E: Display> From<E> for Error {
    #[track_caller]
    fn from(error: E) -> Self {
        let place = Location::caller();
        Self(Cause::Failed(format!("{}:{}: {error}", place.file(), place.line())))
    }
}
