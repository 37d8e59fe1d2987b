//! The part of `oncegate-events check` that tests the PostgreSQL tables of relays and consumers.

use std::sync::Arc;

use super::findings::Findings;
use crate::consumer::processed::ProcessedEvents;
use crate::database::finding::{SchemaError, Severity, TableFindings};
use crate::relay::housekeeping::OTHER_GOAL;
use crate::relay::outbox::Outbox;
use crate::relay::trial::Subject;
use crate::retention::DedupWindow;
use crate::settings::{Consumer, Destination, Relay};

/// Checks the table of a relay.
pub(super) async fn check_table(
    job: &str,
    relay: Relay,
    findings: &mut Findings,
) -> anyhow::Result<()> {
    let mut outbox = Outbox::new(Arc::new(relay));
    let mut examined = outbox.examine(Subject::AnyRow).await;
    if let Ok(found) = &mut examined
        && outbox.stats().await.is_ok_and(|stats| stats.has_other_goal)
    {
        found.add(Severity::Warning, OTHER_GOAL.to_owned());
    }
    report(job, examined, "its table fits", findings)
}

/// Checks the tables of a consumer with a database, and returns their deduplication window.
pub(super) async fn check_tables(
    job: &str,
    consumer: &Arc<Consumer>,
    findings: &mut Findings,
) -> anyhow::Result<Option<DedupWindow>> {
    let Destination::Outbox(outbox) = &consumer.destination else { return Ok(None) };
    let processed = ProcessedEvents::new(Arc::clone(consumer), outbox.clone());
    report(job, processed.examine().await, "its tables fit", findings)?;
    Ok(Some(processed.dedup_window()))
}

/// Adds the result of examining tables to `findings`, with the note `fits` if they have no defect. A
/// [`SchemaError`] is a finding. Any other error ends the check.
fn report(
    job: &str,
    examined: anyhow::Result<TableFindings>,
    fits: &str,
    findings: &mut Findings,
) -> anyhow::Result<()> {
    let found = match examined {
        Ok(found) => found,
        Err(error) => {
            let problem = error.downcast::<SchemaError>();
            findings.error(job, &problem.map_err(|error| error.context(job.to_owned()))?.0);
            return Ok(());
        }
    };
    if !found.has(Severity::Defect) {
        findings.note(job, fits);
    }
    for finding in found.0 {
        match finding.severity {
            Severity::Warning => findings.warn(job, &finding.text),
            Severity::Defect | Severity::Unsafe => findings.error(job, &finding.text),
        }
    }
    Ok(())
}
