//! Applies the edits of a `Draft` (see `edit.rs`) to the text of a YAML policy in block style.
//!
//! It works on lines, so comments and layout are kept. It finds entries by their indentation, and writes values in
//! flow style (`{ a: 1 }`). The caller parses the result, so a layout that this misreads is never saved.

use std::ops::Range;

use serde_json::Value;

use super::edit::{DEFINITION_COMMENT, Edit, in_order};

/// The edited text. `None` if the text has another layout.
pub(super) fn edit(text: &str, edits: &[Edit]) -> Option<String> {
    let mut lines = Lines(text.lines().map(str::to_owned).collect());
    for edit in edits {
        match edit {
            Edit::Overlaps { position, tables } => lines.set_overlaps(*position, tables)?,
            Edit::Define(section, name, fields) => lines.define(section.key(), name, fields)?,
            Edit::Remove(section, name) => lines.remove(section.key(), name)?,
        }
    }
    Some(lines.0.join("\n") + "\n")
}

struct Lines(Vec<String>);

impl Lines {
    /// Sets or removes the `overlap` of the route at `position` in the list `route`.
    fn set_overlaps(&mut self, position: usize, tables: &[Value]) -> Option<()> {
        let routes = self.section("route")?;
        let dash_column = self.indent_of_children(&routes)?;
        let mut starts =
            (routes.start + 1..routes.end).filter(|at| indent(&self.0[*at]) == Some(dash_column));
        let start = starts.nth(position)?;
        let route = start..self.without_final_comments(starts.next().unwrap_or(routes.end));
        let after_dash = self.0[start].get(dash_column..)?.strip_prefix('-')?;
        // The column of the route's fields. The first field is either on the line of the dash, or on the next one.
        let column = match indent(after_dash) {
            Some(spaces) => dash_column + 1 + spaces,
            None => self.indent_of_children(&route)?,
        };
        let old = self.entry(start + 1..route.end, column, "overlap");
        let margin = " ".repeat(column);
        let new = match tables {
            [] => Vec::new(),
            [only] => vec![format!("{margin}overlap: {}", flow(only))],
            several => {
                let items = several.iter().map(|table| format!("{margin}  - {}", flow(table)));
                [format!("{margin}overlap:")].into_iter().chain(items).collect()
            }
        };
        self.0.splice(old.unwrap_or(route.end..route.end), new);
        Some(())
    }

    fn define(&mut self, section: &str, name: &str, fields: &Value) -> Option<()> {
        let (at, column) = match self.section(section) {
            Some(named) => (named.end, self.indent_of_children(&named)?),
            None => {
                self.0.extend([String::new(), format!("{section}:")]);
                (self.0.len(), 2)
            }
        };
        let lines = [DEFINITION_COMMENT.to_owned(), format!("{}: {}", key(name), flow(fields))];
        self.0.splice(at..at, lines.map(|line| " ".repeat(column) + &line));
        Some(())
    }

    fn remove(&mut self, section: &str, name: &str) -> Option<()> {
        let named = self.section(section)?;
        let mut entry = self.entry(named.clone(), self.indent_of_children(&named)?, name)?;
        if self.0[entry.start - 1].trim() == DEFINITION_COMMENT {
            entry.start -= 1;
        }
        self.0.drain(entry);
        // A section without entries would be null.
        let named = self.section(section)?;
        if self.indent_of_children(&named).is_none() {
            self.0.drain(named);
        }
        Some(())
    }

    /// The lines of a top-level entry.
    fn section(&self, name: &str) -> Option<Range<usize>> {
        self.entry(0..self.0.len(), 0, name)
    }

    /// The lines of the entry `name` whose key begins in `column`, including its value. The items of a list that is
    /// its value may begin in that column too.
    fn entry(&self, within: Range<usize>, column: usize, name: &str) -> Option<Range<usize>> {
        let has_key = |line: &str| {
            let found = line.trim_start().split_once(':').map(|(found, _)| found);
            indent(line) == Some(column)
                && found.is_some_and(|found| found.trim().trim_matches(['"', '\'']) == name)
        };
        let begins_next_entry = |line: &str| {
            let is_item = line.trim_start().starts_with('-');
            indent(line).is_some_and(|line_column| {
                line_column < column || line_column == column && !is_item
            })
        };
        let start = within.clone().find(|at| has_key(&self.0[*at]))?;
        let end = (start + 1..within.end).find(|at| begins_next_entry(&self.0[*at]));
        Some(start..self.without_final_comments(end.unwrap_or(within.end)))
    }

    fn indent_of_children(&self, parent: &Range<usize>) -> Option<usize> {
        self.0.get(parent.start + 1..parent.end)?.iter().find_map(|line| indent(line))
    }

    /// Moves `end` back over empty lines and comments, because they belong to the entry that follows.
    fn without_final_comments(&self, end: usize) -> usize {
        self.0[..end].iter().rposition(|line| indent(line).is_some()).map_or(0, |last| last + 1)
    }
}

/// The number of leading spaces. `None` for an empty line or a comment.
fn indent(line: &str) -> Option<usize> {
    let content = line.trim_start_matches(' ');
    (!content.trim().is_empty() && !content.starts_with('#')).then(|| line.len() - content.len())
}

/// Writes a value in YAML's flow style. JSON is valid YAML, so this only adds spaces, and leaves out the quotes of
/// simple keys.
fn flow(value: &Value) -> String {
    match value {
        Value::Array(items) => {
            format!("[{}]", items.iter().map(flow).collect::<Vec<_>>().join(", "))
        }
        Value::Object(fields) => {
            let field =
                |(name, value): (&String, &Value)| format!("{}: {}", key(name), flow(value));
            let fields: Vec<String> = in_order(fields).into_iter().map(field).collect();
            format!("{{ {} }}", fields.join(", "))
        }
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => value.to_string(),
    }
}

fn key(name: &str) -> String {
    let is_simple = name.starts_with(|first: char| first.is_ascii_lowercase())
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_-".contains(&byte));
    if is_simple { name.to_owned() } else { Value::from(name).to_string() }
}
