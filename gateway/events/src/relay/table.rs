//! The definition of an outbox table, and the indexes that a relay needs.

use crate::database::catalog::{Index, TablePart};
use crate::settings::Layout;
use crate::sql::{literal, quoted};

/// The SQL definition of a column, by its default name.
pub(super) fn column_definition(usual: &str, layout: &Layout) -> String {
    let definition = match usual {
        "status" => return format!("text NOT NULL DEFAULT {}", literal(&layout.pending)),
        "id" => "uuid PRIMARY KEY DEFAULT gen_random_uuid()",
        "event_type" => "text NOT NULL DEFAULT ''",
        "payload" => "jsonb",
        "created_at" | "next_at" => "timestamptz NOT NULL DEFAULT now()",
        "locked_at" | "published_at" => "timestamptz",
        "seq" => "bigint GENERATED ALWAYS AS IDENTITY",
        "attempts" => "integer NOT NULL DEFAULT 0",
        _ => "text",
    };
    definition.to_owned()
}

/// An index that a relay needs. It is a partial index on the rows with `statuses`, or covers all rows if
/// that is empty.
struct NeededIndex<'a> {
    columns: Vec<&'a str>,
    statuses: Vec<&'a str>,
}

fn needed_indexes(layout: &Layout) -> [NeededIndex<'_>; 6] {
    let [pending, publishing, published, parked] = layout.statuses();
    let index = |columns: &[&str], statuses| NeededIndex {
        columns: columns.iter().map(|usual| layout.column(usual)).collect(),
        statuses,
    };
    [
        index(&["id"], Vec::new()),
        index(&["seq"], vec![pending]),
        index(&["aggregate_id", "seq"], vec![pending, publishing]),
        index(&["locked_at"], vec![publishing]),
        index(&["published_at"], vec![published]),
        index(&["seq"], vec![parked]),
    ]
}

impl NeededIndex<'_> {
    /// What follows the table's name in `CREATE INDEX`.
    fn sql(&self, layout: &Layout) -> String {
        let name = |name: &str| shown(name, layout);
        let mut columns: Vec<String> = self.columns.iter().map(|value| name(value)).collect();
        columns.dedup();
        let statuses: Vec<String> = self.statuses.iter().map(|value| literal(value)).collect();
        let columns = columns.join(", ");
        let status = name(layout.column("status"));
        match statuses.as_slice() {
            [] => format!("({columns})"),
            [only] => format!("({columns}) WHERE {status} = {only}"),
            several => format!("({columns}) WHERE {status} IN ({})", several.join(", ")),
        }
    }

    /// Whether the existing `index` does the job of this one. The predicate of a partial index is only
    /// searched as text: it must name the status column and each status, and have no `<>`.
    fn is_served_by(&self, index: &Index, layout: &Layout) -> bool {
        let status = layout.column("status");
        let mut wanted = self.columns.clone();
        wanted.dedup();
        let indexed: Vec<&str> = index.columns.iter().map(String::as_str).collect();
        match (&index.predicate, self.statuses.len()) {
            (None, 0) => indexed.starts_with(&wanted),
            (None, 1) => indexed.first() == Some(&status) && indexed[1..].starts_with(&wanted),
            (None, _) | (Some(_), 0) => false,
            (Some(predicate), _) => {
                let mentions = |value: &str| match value.parse::<i32>() {
                    Ok(_) => predicate
                        .split(|character: char| !character.is_alphanumeric())
                        .any(|word| word == value),
                    Err(_) => predicate.contains(&literal(value)),
                };
                indexed.starts_with(&wanted)
                    && predicate.contains(status)
                    && !predicate.contains("<>")
                    && self.statuses.iter().all(|value| mentions(value))
            }
        }
    }
}

/// A column's name, quoted unless it is a default name.
fn shown(name: &str, layout: &Layout) -> String {
    let is_usual = layout.columns.iter().any(|(usual, _)| *usual == name);
    if is_usual { name.to_owned() } else { quoted(name) }
}

/// The SQL that creates the table and its indexes.
pub(crate) fn definition(table: &str, layout: &Layout) -> String {
    let mut columns = Vec::new();
    for (place, (usual, name)) in layout.columns.iter().enumerate() {
        if !layout.columns[..place].iter().any(|(_, earlier)| earlier == name) {
            columns.push(format!("  {} {}", shown(name, layout), column_definition(usual, layout)));
        }
    }
    columns.extend(layout.headers.iter().map(|name| format!("  {} jsonb", quoted(name))));
    columns.extend(layout.trace_context.iter().map(|name| format!("  {} text", quoted(name))));
    let mut sql = format!("CREATE TABLE {table} (\n{}\n);", columns.join(",\n"));
    // The first one is the primary key.
    for index in &needed_indexes(layout)[1..] {
        sql += &format!("\nCREATE INDEX ON {table} {};", index.sql(layout));
    }
    sql
}

/// The statements that add the missing indexes without blocking writes. PostgreSQL cannot do that
/// for a partitioned table, so its partitions come first, and it then adopts their indexes.
pub(super) fn missing_indexes(layout: &Layout, parts: &[TablePart]) -> Vec<String> {
    let mut statements = Vec::new();
    for needed in needed_indexes(layout) {
        let lacks = |part: &&TablePart| {
            !part.indexes.iter().any(|index| needed.is_served_by(index, layout))
        };
        for part in parts.iter().rev().filter(lacks) {
            let how = if part.is_partitioned { "" } else { "CONCURRENTLY " };
            statements.push(format!("CREATE INDEX {how}ON {} {};", part.name, needed.sql(layout)));
        }
    }
    statements
}
