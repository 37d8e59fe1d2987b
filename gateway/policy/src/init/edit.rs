//! Helpers with which `oncegate init` reads and changes the TOML of a *recipe*, which is a ready-made policy. They
//! use `toml_edit`, so the recipe's comments are preserved.

use toml_edit::{Array, DocumentMut, Item, Table, TableLike, Value};

/// The path that matches every request.
pub(super) const EVERY_PATH: &str = "/{*rest}";

pub(super) fn routes(document: &DocumentMut) -> impl Iterator<Item = &Table> {
    document
        .get("route")
        .and_then(Item::as_array_of_tables)
        .into_iter()
        .flat_map(|tables| tables.iter())
}

pub(super) fn routes_mut(document: &mut DocumentMut) -> impl Iterator<Item = &mut Table> {
    let routes = document.get_mut("route").and_then(Item::as_array_of_tables_mut);
    routes.into_iter().flat_map(|tables| tables.iter_mut())
}

pub(super) fn is_guarded(route: &Table) -> bool {
    route.contains_key("key")
}

pub(super) fn path(route: &Table) -> &str {
    route.get("match").and_then(|matching| matching.get("path")?.as_str()).unwrap_or_default()
}

/// Whether the route matches every request.
pub(super) fn takes_all(route: &Table) -> bool {
    let is_limited_by =
        |name| route.get("match").is_some_and(|matching| matching.get(name).is_some());
    path(route) == EVERY_PATH && !is_limited_by("methods") && !is_limited_by("host")
}

/// Replaces a value and keeps its comments, or adds it.
pub(super) fn set(table: &mut dyn TableLike, key: &str, value: impl Into<Value>) {
    let mut value = value.into();
    match table.get_mut(key).and_then(Item::as_value_mut) {
        Some(old) => {
            *value.decor_mut() = old.decor().clone();
            *old = value;
        }
        None => drop(table.insert(key, Item::Value(value))),
    }
}

/// Replaces a value and the comment after it, or adds both.
pub(super) fn set_with_comment(table: &mut Table, key: &str, value: impl Into<Value>, text: &str) {
    set(table, key, value);
    if let Some(value) = table.get_mut(key).and_then(Item::as_value_mut) {
        value.decor_mut().set_suffix(format!("  # {text}"));
    }
}

/// Sets the path of a route. If a guarded route is narrowed from every path to one, it gets `variants = true`, so
/// that another letter case or a trailing slash does not bypass it.
pub(super) fn set_path(route: &mut Table, new: &str) {
    let needs_variants = is_guarded(route) && path(route) == EVERY_PATH;
    let Some(matching) = route.get_mut("match").and_then(Item::as_table_like_mut) else { return };
    set(matching, "path", new);
    if new == EVERY_PATH {
        matching.remove("variants");
    } else if needs_variants {
        set(matching, "variants", true);
    }
    matching.fmt();
}

pub(super) fn set_method(route: &mut Table, method: &str) {
    if let Some(matching) = route.get_mut("match").and_then(Item::as_table_like_mut) {
        set(matching, "methods", Array::from_iter([method]));
        matching.sort_values();
        matching.fmt();
    }
}

/// Removes the comments of a table and of its values.
pub(super) fn remove_comments(table: &mut Table) {
    table.decor_mut().clear();
    table.fmt();
    table.iter_mut().filter_map(|(_, item)| item.as_table_mut()).for_each(remove_comments);
}

/// The TOML text of one top-level entry, with the comments above it.
pub(super) fn text_of(key: &str, item: Item) -> String {
    let mut document = DocumentMut::new();
    document.insert(key, item);
    document.to_string()
}
