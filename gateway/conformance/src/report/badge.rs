//! An SVG badge for a README, which shows the conformance level that the server has reached.
//!
//! It is green from the level `retry` on. If one client can get the response of another, it is red at every level.

use crate::cases::Harm;
use crate::level::Level;
use crate::run::Report;

/// The approximate width of a letter in the badge's font, in pixels.
const LETTER: usize = 7;
/// The padding of a text, both sides together, in pixels.
const SPACE: usize = 10;

pub(super) fn badge(report: &Report) -> String {
    let leaks = report.failures().iter().any(|tried| tried.case.harm == Harm::Leak);
    let level = report.level.map_or("in part", Level::name);
    let right = if leaks { format!("{level}, leaks") } else { level.to_owned() };
    let left = "idempotency";
    let right = right.as_str();
    let colour = match report.level.filter(|_| !leaks) {
        None | Some(Level::None) => "#b3261e",
        Some(Level::Repeat) => "#8a5a00",
        Some(Level::Retry | Level::Trust | Level::Standard) => "#1a7f37",
    };
    let [left_width, right_width] = [left, right].map(|text| text.len() * LETTER + SPACE);
    let width = left_width + right_width;
    let left_middle = left_width / 2;
    let right_middle = left_width + right_width / 2;
    format!(
        "<svg xmlns=\"http://www.w3.org/2000/svg\" width=\"{width}\" height=\"20\" role=\"img\" \
         aria-label=\"{left}: {right}\"><title>{left}: {right}</title>\
         <rect width=\"{width}\" height=\"20\" rx=\"3\" fill=\"{colour}\"/>\
         <path d=\"M3 0h{}v20H3a3 3 0 0 1-3-3V3a3 3 0 0 1 3-3\" fill=\"#444\"/>\
         <g fill=\"#fff\" text-anchor=\"middle\" font-family=\"Verdana,DejaVu Sans,sans-serif\" \
         font-size=\"11\"><text x=\"{left_middle}\" y=\"14\">{left}</text>\
         <text x=\"{right_middle}\" y=\"14\">{right}</text></g></svg>\n",
        left_width - 3
    )
}
