//! `oncegate-conformance compare`: one Markdown table from the reports of several servers, with a column for each.

use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use oncegate_config::bounded::{self, DOCUMENT_BYTES_MAX};
use serde::Deserialize;

use crate::cases;
use crate::run::Outcome;

#[derive(Deserialize)]
struct SavedReport {
    level: Option<String>,
    cases: Vec<SavedCase>,
}

#[derive(Deserialize)]
struct SavedCase {
    id: String,
    outcome: String,
}

impl SavedReport {
    fn read(file: &Path) -> Result<Self> {
        let text = bounded::read_text(file, DOCUMENT_BYTES_MAX)
            .with_context(|| format!("{}", file.display()))?;
        serde_json::from_str(&text).with_context(|| format!("{} is no report", file.display()))
    }

    fn sign(&self, case: &str) -> &'static str {
        let saved = self.cases.iter().find(|tried| tried.id == case);
        let fits = |outcome: &Outcome| saved.is_some_and(|saved| saved.outcome == outcome.word());
        Outcome::ALL.into_iter().find(fits).map_or("", Outcome::sign)
    }

    fn passed(&self) -> String {
        let count_of = |word| self.cases.iter().filter(|tried| tried.outcome == word).count();
        let applicable = self.cases.len() - count_of(Outcome::DoesNotApply.word());
        format!("{} of {applicable}", count_of(Outcome::Passed.word()))
    }
}

/// A Markdown table of reports, each a `report.json`. Its directory is the name of the server.
pub fn compare(files: &[PathBuf]) -> Result<String> {
    let servers: Vec<SavedReport> =
        files.iter().map(|file| SavedReport::read(file)).collect::<Result<_>>()?;
    let name = |file: &PathBuf| {
        let directory = file.parent().and_then(Path::file_name);
        directory.map_or_else(|| file.display().to_string(), |name| name.to_string_lossy().into())
    };
    let row = |cells: Vec<String>| format!("| {} |\n", cells.join(" | "));
    let titled_row =
        |first: &str, cells: Vec<String>| row([vec![first.to_owned()], cells].concat());
    let per_server =
        |cell: &dyn Fn(&SavedReport) -> String| servers.iter().map(cell).collect::<Vec<_>>();
    let mut table = titled_row("", files.iter().map(name).collect());
    table.push_str(&format!("|---{}|\n", "|:-:".repeat(servers.len())));
    let level = |server: &SavedReport| server.level.clone().unwrap_or_default();
    table
        .push_str(&titled_row("**level**", per_server(&|server| format!("**{}**", level(server)))));
    table.push_str(&titled_row("**passed**", per_server(&SavedReport::passed)));
    for case in cases::all() {
        let first = format!("`{}` {}", case.id, case.says);
        table.push_str(&titled_row(&first, per_server(&|server| server.sign(case.id).to_owned())));
    }
    let legend = Outcome::ALL.map(|outcome| format!("{} {}", outcome.sign(), outcome.word()));
    Ok(format!("{table}\n{}\n", legend.join(", ")))
}
