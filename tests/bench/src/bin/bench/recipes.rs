//! What each recipe, authenticator and command costs: the tables of factors in `docs/operations/performance.md`.
//!
//! The other targets time the README's policy, the *first policy*. Here a gateway with another policy takes turns
//! with a gateway that has the first one, and both get the same bodies. Each row starts its own processes, so its
//! result does not depend on the rows before it.

mod commands;
mod policies;
mod rows;
mod site;

use anyhow::Result;
use oncegate_test_support::findings::{Finding, Limit, Spread};

use self::rows::{Base, FIRST_POLICY, KEYED, ROWS, Request, Row, Target};
use self::site::{Site, Traffic};
use crate::trials::Trial;

/// Selects all rows, and the commands.
const GROUP: &str = "R";
/// More rounds would take too long for so many rows.
const ROUNDS_MAX: usize = 5;

const SMALL: Traffic = Traffic { body_kib: 1, callers: 500, connections: 64, requests: 1_200 };
const LARGE: Traffic = Traffic { body_kib: 256, connections: 8, requests: 64, ..SMALL };
const ONE_CALLER: Traffic = Traffic { callers: 1, ..SMALL };

const COLUMNS: [&str; 3] = ["1 KiB", "256 KiB", "one caller, divided by 500"];

/// One side of a comparison.
#[derive(Clone, Copy)]
struct Side<'a> {
    site: &'a Site,
    request: Request,
    traffic: Traffic,
}

/// The result of a comparison.
struct Factor {
    ratio: Spread,
    /// The CPU time of a request on the measured side, and on the other.
    cpu_us: [f64; 2],
    /// How often the measured gateway could not update a caller's list of writes.
    lost_updates: usize,
    threads: usize,
}

/// What `--only` accepts for these tables.
pub(crate) fn names() -> impl Iterator<Item = &'static str> {
    let of_rows = ROWS.iter().flat_map(|row| [row.group, row.name]);
    of_rows.chain([GROUP, commands::TARGET])
}

/// Measures the rows that are named, or whose group is. Returns the tables in Markdown, and the findings.
pub(crate) fn measure(
    trial: &Trial<'_>,
    is_named: impl Fn(&str) -> bool,
) -> (String, Vec<Finding>) {
    let mut text = String::new();
    let mut findings = Vec::new();
    for row in ROWS.iter().filter(|row| [GROUP, row.group, row.name].into_iter().any(&is_named)) {
        eprintln!("bench: {} {}", row.group, row.name);
        let cells = measure_row(row, trial, &mut findings).unwrap_or_else(|why| {
            findings.push(Finding::failed(row.group, &why.context(row.name)));
            vec!["**failed**".to_owned(); COLUMNS.len()]
        });
        text.push_str(&format!("| {} | {} |\n", row.title(), cells.join(" | ")));
    }
    if !text.is_empty() {
        text = format!("| policy | {} |\n|---|---|---|---|\n{text}\n", COLUMNS.join(" | "));
    }

    if is_named(GROUP) || is_named(commands::TARGET) {
        eprintln!("bench: {}", commands::TARGET);
        match commands::measure(trial, &mut findings) {
            Ok(table) => text.push_str(&table),
            Err(why) => findings.push(Finding::failed(commands::TARGET, &why)),
        }
    }
    (text, findings)
}

/// Returns the row's cells.
fn measure_row(row: &Row, trial: &Trial<'_>, findings: &mut Vec<Finding>) -> Result<Vec<String>> {
    let site = Site::start(row.policy, row.store, trial.scratch)?;
    let first;
    let (base_site, base_request) = match row.base {
        Base::FirstPolicy => {
            first = Site::start(FIRST_POLICY, row.store, trial.scratch)?;
            (&first, Request { headers: KEYED.headers, ..row.request })
        }
        Base::Request(request) => (&site, request),
    };
    let own = Side { site: &site, request: row.request, traffic: SMALL };
    let base = Side { site: base_site, request: base_request, traffic: SMALL };
    // Large bodies come last, because a process needs more time for small requests after them.
    let small = row.small.map(|target| (target, compare([own, base], trial)));
    let busy = Side { traffic: ONE_CALLER, ..own };
    let busy = row.one_caller.map(|target| (target, compare([busy, own], trial)));
    let large = [own, base].map(|side| Side { traffic: LARGE, ..side });
    let large = row.large.map(|target| (target, compare(large, trial)));

    let mut cells = Vec::new();
    for (column, measured) in COLUMNS.into_iter().zip([small, large, busy]) {
        let name = format!("{}, {column}", row.name);
        cells.push(match measured {
            None => String::new(),
            Some((target, Ok(factor))) => {
                findings.extend(judge(row.group, &name, target, &factor));
                cell(target, &factor)
            }
            Some((_, Err(why))) => {
                findings.push(Finding::failed(row.group, &why.context(name)));
                "**failed**".to_owned()
            }
        });
    }
    Ok(cells)
}

/// Lets both sides take turns. Fails unless every request had the outcome that its side expects.
fn compare(sides: [Side<'_>; 2], trial: &Trial<'_>) -> Result<Factor> {
    let measured = sides[0].site;
    let lost_before = measured.lost_updates()?;
    let mut pairs = Vec::new();
    for round in 0..=trial.rounds.min(ROUNDS_MAX) {
        let mut cpu_us = [0.0; 2];
        for position in if round % 2 == 0 { [0, 1] } else { [1, 0] } {
            let Side { site, request, traffic } = sides[position];
            // The first round is the warm-up. It is never shortened, so that the gateway sees every caller.
            let share = if round == 0 { 0.5 } else { trial.share };
            let requests = (traffic.requests as f64 * share) as u64;
            cpu_us[position] = site.turn(&request, Traffic { requests, ..traffic })?;
        }
        if round > 0 {
            pairs.push((cpu_us[0], cpu_us[1]));
        }
    }

    let (ratio, cpu_us) = Spread::of_pairs(&pairs);
    let lost_updates = measured.lost_updates()? - lost_before;
    Ok(Factor { ratio, cpu_us, lost_updates, threads: measured.threads()? })
}

fn judge(group: &'static str, name: &str, target: Target, factor: &Factor) -> Vec<Finding> {
    let Factor { ratio, cpu_us: [own, base], lost_updates, threads } = *factor;
    let mut findings = Vec::new();
    if let Target::AtMost { limit, aim } = target {
        let reached = if ratio.median <= aim { "reached" } else { "missed" };
        let says =
            format!("{name}: {own:.0} and {base:.0} µs, {threads} threads; aim {aim} {reached}");
        findings.push(Finding::new(group, says, Limit::AtMost(limit), ratio));
    }
    if lost_updates > 0 {
        let says = format!("{name}: lost updates of a caller's list of writes");
        let found = Spread::of(vec![lost_updates as f64]);
        findings.push(Finding::new(group, says, Limit::AtMost(0.0), found));
    }
    findings
}

/// A factor is bold if it misses its limit, and in italics if it misses only its aim.
fn cell(target: Target, factor: &Factor) -> String {
    let ratio = factor.ratio.median;
    if factor.lost_updates > 0 {
        return format!("**{ratio:.2}, with lost updates**");
    }
    let emphasis = match target {
        Target::AtMost { limit, .. } if ratio > limit => "**",
        Target::AtMost { aim, .. } if ratio > aim => "*",
        Target::AtMost { .. } | Target::Any => "",
    };
    format!("{emphasis}{ratio:.2}{emphasis}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_miss_is_visible_in_the_table() {
        let target = Target::AtMost { limit: 2.0, aim: 1.5 };
        for (ratio, lost_updates, expected) in [
            (1.5, 0, "1.50"),
            (2.0, 0, "*2.00*"),
            (2.01, 0, "**2.01**"),
            (1.0, 1, "**1.00, with lost updates**"),
        ] {
            let ratio = Spread::of(vec![ratio]);
            let factor = Factor { ratio, cpu_us: [1.0; 2], lost_updates, threads: 1 };
            assert_eq!(cell(target, &factor), expected);
        }
    }
}
