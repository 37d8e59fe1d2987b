//! Inspects the columns of the outbox table, and refuses a table with which a relay cannot run.

use tokio_postgres::types::Type;

use super::migration::{missing_columns, missing_labels};
use super::parameters::{ClaimParameters, SettleParameters};
use super::statements::Statements;
use super::table::definition;
use crate::database::catalog::Table;
use crate::database::finding::{SchemaError, Severity, TableFindings};
use crate::database::{DatabaseError, Session, Statement};
use crate::settings::Relay;
use crate::sql::quoted;

/// The length of a claim's id after a few hours. The id ends with a counter, so it grows.
pub(super) const CLAIM_LENGTH: u8 = 40;

/// The columns that a relay writes.
const WRITTEN: [&str; 7] =
    ["status", "locked_at", "published_at", "claim", "attempts", "next_at", "last_error"];

/// Builds the statements for the table. A [`SchemaError`] has the SQL that mends the table.
pub(super) async fn inspect(
    session: &Session,
    relay: &Relay,
) -> anyhow::Result<(Table, Statements)> {
    let table = Table::read(session, &relay.table, |name| definition(name, &relay.layout)).await?;
    let mut findings = TableFindings::default();
    for text in unfit_columns(relay, &table) {
        findings.add(Severity::Unsafe, text);
    }
    findings.refuse_unsafe()?;
    if relay.layout.columns.iter().any(|(_, name)| table.column(name).is_none()) {
        let parts = table.parts(session).await?;
        return Err(SchemaError(missing_columns(relay, &table, &parts)).into());
    }
    if let Some(text) = missing_labels(relay, &table) {
        return Err(SchemaError(text).into());
    }
    let statements = Statements::new(relay, &table);
    Ok((table, statements))
}

/// Fails with a [`SchemaError`] if the server refuses a statement for its types or for a right.
pub(super) async fn verify(
    session: &Session,
    table: &Table,
    statements: &Statements,
) -> anyhow::Result<()> {
    match plan(session, statements).await {
        Err(error) if error.is_forbidden() => {
            let name = &table.name;
            let role = &table.role;
            let grant = format!("GRANT SELECT, UPDATE, DELETE ON {name} TO {role};");
            Err(SchemaError(format!("the role {role} lacks a right: {error}\n{grant}")).into())
        }
        Err(error) if error.is_permanent() => {
            let name = &table.name;
            Err(SchemaError(format!("the relay's statements do not fit the table {name}: {error}"))
                .into())
        }
        planned => Ok(planned?),
    }
}

/// A message for each column that has an unsuitable type, or that is missing and cannot be added by a
/// migration.
fn unfit_columns(relay: &Relay, table: &Table) -> Vec<String> {
    let layout = &relay.layout;
    let mut messages = Vec::new();
    let section = format!("`[relay.{}.columns]`", relay.name);
    let extra = relay.extra_columns();
    let optional = layout.headers.iter().chain(&layout.trace_context).chain(&extra);
    for name in optional.map(String::as_str).chain([layout.column("payload")]) {
        if table.column(name).is_none() {
            let known: Vec<String> =
                table.columns.iter().map(|column| quoted(&column.name)).collect();
            messages.push(format!(
                "the table {} has no column {}. It has {}. {section} takes other names",
                table.name,
                quoted(name),
                known.join(", ")
            ));
        }
    }
    // `usual` is the column's default name, and `name` is its name in this table.
    for (usual, name) in &layout.columns {
        let Some(column) = table.column(name) else { continue };
        let base = column.base_type.as_str();
        // PostgreSQL's `typcategory`: S is a string, E an enumeration, N a number, and D a date or time.
        let category = column.category.as_str();
        let is_shorter = |length: i32| column.length_max.is_some_and(|max| max < length);
        let longest = layout.statuses().map(|status| status.chars().count()).into_iter().max();
        let is_numeric = layout.statuses().iter().all(|status| status.parse::<i32>().is_ok());
        let is_shared = |other: &&str| *other != *usual && layout.column(other) == name;
        let rule = match *usual {
            "id" | "aggregate_id" | "event_type" | "payload" if WRITTEN.iter().any(is_shared) => {
                "must not be a column that the relay writes"
            }
            "id" | "aggregate_id" | "seq" if ["json", "xml"].contains(&base) => {
                "must have a type that can be sorted"
            }
            "payload" if base == "oid" => "must hold the payload, not the number of a large object",
            "status" if !(["S", "E"].contains(&category) || category == "N" && is_numeric) => {
                "must be text or an enumeration, or a number if `statuses` are numbers"
            }
            "status" if is_shorter(longest.unwrap_or(0).try_into().unwrap_or(i32::MAX)) => {
                "must be long enough for each status"
            }
            "claim" if category != "S" || is_shorter(CLAIM_LENGTH.into()) => "must be `text`",
            "last_error" if category != "S" => "must be `text`",
            "attempts" if category != "N" => "must be a number",
            "created_at" | "published_at" | "next_at" if category != "D" => "must be `timestamptz`",
            "locked_at" if !base.starts_with("timestamp") => "must be `timestamptz`",
            "claim" | "last_error" if column.is_required => "must allow NULL",
            _ => continue,
        };
        messages.push(format!(
            "the column {} of {} is `{}`, and as `{usual}` it {rule}. Change it, or give `{usual}` a \
             new name in {section}",
            quoted(name),
            table.name,
            column.declared_type
        ));
    }
    messages
}

/// Lets the server plan each statement, which checks types and rights and changes nothing.
async fn plan(session: &Session, statements: &Statements) -> Result<(), DatabaseError> {
    let explain = |sql: &String| format!("EXPLAIN {sql}");
    let claim = ClaimParameters::default();
    let settle = SettleParameters::default();
    let claim = claim.list();
    let settle = settle.list();
    let explained: [Statement<'_>; 6] = [
        (&explain(&statements.claim_behind), &claim),
        (&explain(&statements.settle), &settle),
        (&explain(&statements.return_stuck), &[(&0.0_f64, Type::FLOAT8)]),
        (&explain(&statements.stats), &[(&"", Type::TEXT)]),
        (&explain(&statements.parked), &[(&0_i64, Type::INT8)]),
        (&explain(&statements.return_parked), &[(&None::<Vec<String>>, Type::TEXT_ARRAY)]),
    ];
    session.commit(&explained).await.map(drop)
}
