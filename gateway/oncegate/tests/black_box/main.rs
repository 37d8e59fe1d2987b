//! Black-box tests of the binary that Cargo has just built: they talk to it over sockets.
//!
//! Plain `cargo test` runs them on the embedded store, `make check` also on Redis, and `make test` also on
//! PostgreSQL. The other black-box tests are in `tests/gateway`.

mod cases;
mod uses;
