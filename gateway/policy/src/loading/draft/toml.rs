//! Applies the edits of a `Draft` (see `edit.rs`) to the text of a TOML policy, and keeps its comments and layout.

use serde_json::Value as Json;
use toml_edit::{Array, DocumentMut, InlineTable, Item, Table, TableLike, Value};

use super::edit::{DEFINITION_COMMENT, Edit, in_order};

/// The edited text. `None` if the text lacks what an edit refers to.
pub(super) fn edit(text: &str, edits: &[Edit]) -> Option<String> {
    let mut document: DocumentMut = text.parse().ok()?;
    for edit in edits {
        match edit {
            Edit::Overlaps { position, tables } => {
                let route = document.get_mut("route")?.get_mut(position)?;
                let is_inline = route.is_inline_table();
                set_overlaps(route.as_table_like_mut()?, tables, is_inline)?;
            }
            Edit::Define(section, name, fields) => {
                // A new section is implicit, so that only `[plugin.NAME]` is written, without an empty `[plugin]`.
                let mut implicit = Table::new();
                implicit.set_implicit(true);
                let named = document.entry(section.key()).or_insert(implicit.into());
                let Value::InlineTable(fields) = value_of(fields)? else { return None };
                let mut table = fields.into_table();
                table.decor_mut().set_prefix(format!("\n{DEFINITION_COMMENT}\n"));
                named.as_table_like_mut()?.insert(name, table.into());
            }
            Edit::Remove(section, name) => {
                document.get_mut(section.key())?.as_table_like_mut()?.remove(name);
            }
        }
    }
    Some(document.to_string())
}

/// Sets or removes a route's `overlap`. Several tables get one line each, unless the route is an inline table.
fn set_overlaps(route: &mut dyn TableLike, tables: &[Json], is_inline: bool) -> Option<()> {
    let mut tables: Vec<Value> = tables.iter().map(value_of).collect::<Option<_>>()?;
    let mut value = match tables.len() {
        0 => {
            route.remove("overlap");
            return Some(());
        }
        1 => tables.pop()?,
        _ if is_inline => Array::from_iter(tables).into(),
        _ => {
            let mut list = Array::new();
            tables.into_iter().for_each(|table| list.push_formatted(table.decorated("\n  ", "")));
            list.set_trailing_comma(true);
            list.set_trailing("\n");
            list.into()
        }
    };
    // A plain value is replaced in place, with the comments around it. Dotted keys and `[route.overlap]` are
    // removed, and the value is added anew.
    match route.get_mut("overlap").and_then(Item::as_value_mut) {
        Some(old) if !old.as_inline_table().is_some_and(InlineTable::is_dotted) => {
            *value.decor_mut() = old.decor().clone();
            *old = value;
        }
        Some(_) | None => {
            route.remove("overlap");
            route.insert("overlap", value.into());
        }
    }
    Some(())
}

/// Converts JSON to TOML. `None` for null, which TOML does not have.
fn value_of(json: &Json) -> Option<Value> {
    Some(match json {
        Json::Null => return None,
        Json::Bool(value) => (*value).into(),
        Json::Number(number) => match number.as_i64() {
            Some(whole) => whole.into(),
            None => number.as_f64()?.into(),
        },
        Json::String(text) => text.into(),
        Json::Array(items) => items.iter().map(value_of).collect::<Option<Array>>()?.into(),
        Json::Object(fields) => {
            let field = |(name, value): (&String, &Json)| Some((name.clone(), value_of(value)?));
            in_order(fields).into_iter().map(field).collect::<Option<InlineTable>>()?.into()
        }
    })
}
