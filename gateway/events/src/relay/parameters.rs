//! The parameters of the SQL statements that claim outbox rows and store their outcomes (`settle`).
//!
//! A running relay uses them, and so does the trial that tests its table. `claim.rs` and `statements.rs`
//! have the SQL.

use tokio_postgres::types::Type;

use super::row::{RowOutcome, RowResult};
use crate::database::Parameter;

/// The parameters of a claim.
#[derive(Debug, Default)]
pub(super) struct ClaimParameters {
    pub(super) rows_max: i64,
    /// The claim's unique id, which is written into the claimed rows.
    pub(super) claim: String,
    pub(super) bytes_max: i64,
    /// The aggregate after which the search behind the front of the queue continues. For `claim_one`, this
    /// is the row's id instead.
    pub(super) mark: Option<String>,
    /// Whether the front of the queue had too few rows for the last claim.
    pub(super) looks_behind: bool,
    /// Rows that the table has refused to change. Claims leave out these rows and their aggregates.
    pub(super) excluded_ids: Vec<String>,
    pub(super) excluded_aggregates: Vec<String>,
}

impl ClaimParameters {
    /// The parameters for the statement `claim_one`, which claims only the row with this id.
    pub(super) fn for_row(id: &str, claim: &str) -> Self {
        let claim = claim.to_owned();
        let mark = Some(id.to_owned());
        Self { rows_max: 1, claim, bytes_max: 1, mark, ..Self::default() }
    }

    pub(super) fn list(&self) -> [Parameter<'_>; 6] {
        [
            (&self.rows_max, Type::INT8),
            (&self.claim, Type::TEXT),
            (&self.bytes_max, Type::INT8),
            (&self.mark, Type::TEXT),
            (&self.excluded_ids, Type::TEXT_ARRAY),
            (&self.excluded_aggregates, Type::TEXT_ARRAY),
        ]
    }
}

/// The parameters of the statement `settle`: parallel arrays with one element for each row.
#[derive(Debug, Default)]
pub(super) struct SettleParameters<'a> {
    ids: Vec<&'a str>,
    seqs: Vec<Option<&'a str>>,
    claims: Vec<&'a str>,
    outcomes: Vec<&'static str>,
    pauses: Vec<f64>,
    reasons: Vec<Option<String>>,
}

impl<'a> SettleParameters<'a> {
    pub(super) fn new(results: &'a [RowResult]) -> Self {
        let mut parameters = Self::default();
        for result in results {
            let (outcome, pause) = match result.outcome {
                RowOutcome::Done => ("done", 0.0),
                RowOutcome::Later(pause) => ("later", pause.as_secs_f64()),
                RowOutcome::Failed(pause) => ("failed", pause.as_secs_f64()),
                RowOutcome::Dead => ("dead", 0.0),
            };
            parameters.ids.push(&result.key.id);
            parameters.seqs.push(result.key.seq.as_deref());
            parameters.claims.push(&result.key.claim);
            parameters.outcomes.push(outcome);
            parameters.pauses.push(pause);
            // PostgreSQL's text cannot hold a NUL.
            parameters
                .reasons
                .push(result.reason.as_ref().map(|reason| reason.replace('\0', "\\0")));
        }
        parameters
    }

    pub(super) fn list(&self) -> [Parameter<'_>; 6] {
        [
            (&self.ids, Type::TEXT_ARRAY),
            (&self.seqs, Type::TEXT_ARRAY),
            (&self.claims, Type::TEXT_ARRAY),
            (&self.outcomes, Type::TEXT_ARRAY),
            (&self.pauses, Type::FLOAT8_ARRAY),
            (&self.reasons, Type::TEXT_ARRAY),
        ]
    }
}
