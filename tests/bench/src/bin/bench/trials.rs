//! Measurements that are not ratios within a round: commands, memory, slopes, start time and streams.

use std::path::Path;

use anyhow::Result;
use oncegate_test_support::findings::Finding;

use crate::{
    bare, budget, capacity, compression, fairness, goodput, growth, memory, merging, plugins,
    postgres, replica, shapes, start, stores, streams, wire,
};

pub(crate) struct Trial<'a> {
    pub(crate) scratch: &'a Path,
    pub(crate) rounds: usize,
    /// How many of its requests each load gets.
    pub(crate) share: f64,
}

type Run = fn(&Trial<'_>) -> Result<Vec<Finding>>;

/// The target that takes 20 minutes, and is only tried when it is asked for.
pub(crate) const LONG_TRIAL: &str = "P24";

/// Targets and how they are tried, the quick ones first. F6, F12, F16, and C1 to C4 are no targets, and are only
/// tried when they are asked for.
pub(crate) const TRIALS: &[(&str, Run)] = &[
    ("P6", wire::commands),
    ("F6", wire::safety_commands),
    ("P10", start::first_response),
    ("P22", postgres::round_trips),
    ("P13", streams::first_event),
    ("P14", streams::cpu_for_events),
    ("P15", streams::many_streams),
    ("P17", compression::sizes_and_costs),
    ("P18", budget::large_responses),
    ("P27", shapes::peak_memory),
    ("P12", fairness::beside_large_json),
    ("F12", fairness::beside_a_proxy),
    ("P9", merging::throughput),
    ("P28", goodput::under_overload),
    ("P29", plugins::templates),
    ("P7", memory::idle_connections),
    ("P7", memory::many_keys),
    ("P8", growth::slopes),
    ("P23", postgres::large_table),
    (LONG_TRIAL, postgres::steady_size),
    ("F16", bare::commands),
    ("C1", capacity::shards),
    ("C2", stores::compare),
    ("C3", plugins::beside_envoy),
    ("C4", replica::cost_of_waiting),
];
