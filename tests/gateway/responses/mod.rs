//! How clients read replays and the gateway's own responses.
//!
//! Some tests name their store, because the gateway chooses and rewrites headers and bodies itself.

mod compression;
mod cors;
mod demands;
mod forms;
mod pages;
mod problem_forms;
mod request_ids;
