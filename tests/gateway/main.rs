//! Black-box tests: they run the real gateway and talk to it over sockets.
//!
//! The modules are subjects. The main cases are in `gateway/oncegate/tests`. A test whose name
//! begins with `fault_` and an id is a row of the fault matrix, `tests/scenarios/faults.md`.

mod clicks;
mod common;
mod contracts;
mod grpc;
mod harness;
mod joins;
mod keys;
mod listener;
mod operators;
mod plugins;
mod policies;
mod process;
mod proxy;
mod receipts;
mod repository;
mod responses;
mod retries;
mod rpc;
mod security;
mod stores;
mod streams;
mod unknown;
mod upstreams;
mod webhooks;
