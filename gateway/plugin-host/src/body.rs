//! Parses request and response bodies (JSON, forms and multipart), so that keys and fingerprints can be made from
//! their content and not from their exact bytes. Nothing here runs a plugin.

pub(crate) mod canonical;
pub(crate) mod disposition;
pub(crate) mod form;
pub(crate) mod json_field;
pub(crate) mod multipart;
pub(crate) mod outline;
pub(crate) mod urlencoded;
pub(crate) mod yielding;
