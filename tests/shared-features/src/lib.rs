//! Has no code: its manifest shortens builds.
//!
//! Cargo compiles a dependency, and everything above it, once for each set of features. This package adds
//! the missing features, so that these builds share their dependencies:
//!
//! - `cargo run`, `cargo test`, and builds with `--workspace`. The test `repository::builds` checks that.
//! - Wasmtime's macros and the gateway, which both use `wit-component`.
//!
//! Release builds select their packages, and do not get these features.
