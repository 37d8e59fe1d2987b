//! Has no code: its manifest shortens the first build.
//!
//! Wasmtime's macros use `wit-component`, and so does the gateway. Cargo compiles it and everything below
//! it twice, unless both have the same features throughout. With `--workspace`, this package adds the
//! missing ones for the macros. Release builds select their packages, and do not get these features.
