//! Main cases that wait for real time or need much processor time. `make cases` runs them, and
//! `make quick` does not.

mod leases;
mod plugins;
mod retention;
mod store;
