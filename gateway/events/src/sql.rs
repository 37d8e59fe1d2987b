//! SQL helpers: quoting, placeholders, and batched deletes.

/// Quotes an identifier.
pub(crate) fn quoted(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}

/// Quotes a table name, which may have a schema.
pub(crate) fn quoted_table(table: &str) -> String {
    table.split('.').map(quoted).collect::<Vec<_>>().join(".")
}

/// Quotes a value, whatever `standard_conforming_strings` is.
pub(crate) fn literal(value: &str) -> String {
    let prefix = if value.contains('\\') { "E" } else { "" };
    format!("{prefix}'{}'", value.replace('\\', "\\\\").replace('\'', "''"))
}

/// Replaces each `{name}` in one pass, so that braces in a value stay as they are.
pub(crate) fn fill(template: &str, values: &[(&str, String)]) -> String {
    let mut parts = template.split('{');
    let mut sql = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let (name, rest) = part.split_once('}').expect("a placeholder of the code has an end");
        let value = values.iter().find(|(known, _)| *known == name);
        let (_, value) = value.expect("a placeholder of the code has a value");
        sql += value;
        sql += rest;
    }
    sql
}

/// A statement that deletes up to `$2` rows for which `condition` holds, the lowest `order` first.
/// It returns a row for each.
///
/// A `ctid` names a row only together with its `tableoid`: every partition and every inheriting
/// table has the same ones. The array of `ctid`s is there for the planner, which then fetches the
/// rows directly.
pub(crate) fn delete_some(table: &str, condition: &str, order: &str) -> String {
    format!(
        "WITH chosen AS MATERIALIZED (
  SELECT tableoid AS part, ctid AS place FROM {table}
  WHERE {condition} ORDER BY {order} LIMIT $2 FOR UPDATE SKIP LOCKED)
DELETE FROM {table} WHERE ctid = ANY(ARRAY(SELECT place FROM chosen))
  AND (tableoid, ctid) IN (SELECT part, place FROM chosen) RETURNING 1"
    )
}
