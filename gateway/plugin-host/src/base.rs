//! What all other modules use: the interface, errors, limits, the source and the manifest of a plugin.

pub(crate) mod advice;
pub(crate) mod bindings;
pub(crate) mod error;
pub(crate) mod limits;
pub(crate) mod manifest;
pub(crate) mod source;
pub(crate) mod text;
pub(crate) mod trap;
