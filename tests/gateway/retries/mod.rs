//! Retries: races, clients that disconnect, and route settings.
//!
//! Some tests name their store, because they are about the client's connection.

mod client_faults;
mod client_gone;
mod race;
mod switches;
