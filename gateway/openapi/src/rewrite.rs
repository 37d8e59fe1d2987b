//! Inserts additions into the text of an OpenAPI document, in the layout of the text around them. A collection is
//! either in *flow* style (in brackets, as in JSON) or in YAML's *block* style (indented).
//!
//! A YAML alias is the only thing that is replaced. If something is added to an alias or to its
//! anchor, the alias is written out, so that the addition appears in one place only.

use std::collections::HashSet;
use std::ops::Range;
use std::ptr::from_ref;

use indexmap::IndexMap;
use oncegate_config::format::SyntaxError;

use crate::node::Node;
use crate::tree::{Cursor, Tree};
use crate::value::Value;

/// The widest indentation that is copied to added lines.
const INDENT_MAX: usize = 256;

struct Edits<'a> {
    tree: &'a Tree,
    newline: &'static str,
    /// One level of indentation in JSON.
    unit: &'a str,
    /// Each edit is the bytes to replace (none for an insertion) and the new text. If two have the same offset,
    /// that of the inner collection comes first.
    list: Vec<(Range<usize>, String)>,
    /// The nodes that get an addition, at any depth.
    changed: HashSet<*const Node>,
}

/// The text with the additions, as [`Value::merge`] defines them.
pub(crate) fn apply(tree: &Tree, additions: Value) -> Result<String, SyntaxError> {
    let text = tree.text.as_str();
    let root = tree.root();
    let is_crlf = text.split_once('\n').is_some_and(|(line, _)| line.ends_with('\r'));
    let unit = if root.node.is_flow { child_indent(text, root.node) } else { None };
    let newline = if is_crlf { "\r\n" } else { "\n" };
    let mut edits = Edits {
        tree,
        newline,
        unit: unit.unwrap_or("  "),
        list: Vec::new(),
        changed: HashSet::new(),
    };
    edits.merge(&root, additions)?;
    edits.detach_aliases()?;
    edits.list.sort_by_key(|(range, _)| range.start);

    let mut out = String::with_capacity(text.len());
    let mut copied = 0;
    for (range, new) in &edits.list {
        out.push_str(text.get(copied..range.start).unwrap_or_default());
        out.push_str(new);
        copied = range.end;
    }
    out.push_str(text.get(copied..).unwrap_or_default());
    Ok(out)
}

impl Edits<'_> {
    fn merge(&mut self, at: &Cursor<'_>, additions: Value) -> Result<(), SyntaxError> {
        self.changed.insert(from_ref(at.node));
        if at.node.alias_of.is_some() {
            let mut value = self.tree.copy(at.node)?;
            value.merge(additions);
            self.list.push((at.node.start..at.node.end, value.inline()));
            return Ok(());
        }
        let new = match additions {
            Value::Plain(_) | Value::Text(_) => return Ok(()),
            Value::List(_) => additions,
            Value::Map(members) => {
                let present = at.map()?;
                let mut new = IndexMap::new();
                for (name, value) in members {
                    match at.get(&name)? {
                        None => drop(new.insert(name, value)),
                        Some(child)
                            if present.get(&name).is_some_and(|member| member.is_merged) =>
                        {
                            // The field is inherited through `<<`. Override it with an extended copy, so that its
                            // source stays unchanged.
                            let mut overriding = self.tree.copy(child.node)?;
                            overriding.merge(value);
                            new.insert(name, overriding);
                        }
                        Some(child) => self.merge(&child, value)?,
                    }
                }
                if new.is_empty() {
                    return Ok(());
                }
                Value::Map(new)
            }
        };
        let (offset, text) = match at.node.is_flow {
            true => self.after_flow(at.node, &new),
            false => self.after_block(at.node, &new),
        };
        self.list.push((offset..offset, text));
        Ok(())
    }

    /// The offset and the text that append `children` to a collection in brackets.
    fn after_flow(&self, node: &Node, children: &Value) -> (usize, String) {
        let text = self.tree.text.as_str();
        let (line, unit) = match child_indent(text, node) {
            Some(indent) => ([self.newline, indent].concat(), self.unit),
            None => (String::new(), ""),
        };
        let is_first = node.content_end == node.start + 1;
        let mut out = match (is_first, line.is_empty()) {
            (true, _) => String::new(),
            (false, true) => ", ".to_owned(),
            (false, false) => ",".to_owned(),
        };
        children.write_flow_children(&line, unit, &mut out);
        if is_first && !text[node.content_end..].trim_start().starts_with(['}', ']']) {
            out.push_str(", ");
        }
        (node.content_end, out)
    }

    /// The offset and the text that append `children` to a block collection. New lines go after its last line.
    /// Comments below that line stay with what follows.
    fn after_block(&self, node: &Node, children: &Value) -> (usize, String) {
        let text = self.tree.text.as_str();
        let line_start = |offset: usize| text[..offset].rfind('\n').map_or(0, |at| at + 1);
        let line_end =
            |offset: usize| text[offset..].find('\n').map_or(text.len(), |at| offset + at + 1);
        // A block scalar can end in the indentation of the line after it.
        let last_line = line_start(node.content_end);
        let mut offset = match text[last_line..node.content_end].trim_matches(' ').is_empty() {
            true => last_line,
            false => line_end(node.content_end),
        };
        // An item without a value, such as a lone `-`, has no token, so `content_end` lies before it. Skip such lines.
        let end = if node.end == text.len() { node.end } else { line_start(node.end) };
        let mut next = offset;
        for line in text.get(offset..end).unwrap_or_default().split_inclusive('\n') {
            next += line.len();
            if line.trim_start().starts_with(['-', ':']) {
                offset = next;
            }
        }
        // After the block scalar header `|+`, empty lines are part of the scalar's value, so insert below them.
        let before = text[..offset].trim_end();
        let header = &before[line_start(before.len())..];
        if header.contains('+') && header.contains(['|', '>']) {
            let lines = text[offset..].split_inclusive('\n');
            offset += lines.take_while(|line| line.trim().is_empty()).map(str::len).sum::<usize>();
        }
        let first_line = &text[line_start(node.start)..];
        let indent = &first_line[..first_line.len() - first_line.trim_start_matches(' ').len()];
        let lines = children.block_lines().into_iter();
        let text = match text[..offset].ends_with('\n') {
            true => lines.map(|line| [indent, &line, self.newline].concat()).collect(),
            false => lines.map(|line| [self.newline, indent, &line].concat()).collect(),
        };
        (offset, text)
    }

    /// Writes out each alias whose anchor gets an addition.
    fn detach_aliases(&mut self) -> Result<(), SyntaxError> {
        for alias in &self.tree.aliases {
            let anchor = alias.target();
            let is_replaced = self.changed.contains(&from_ref(&**alias));
            if !is_replaced && self.changed.contains(&from_ref(anchor)) {
                self.list.push((alias.start..alias.end, self.tree.copy(anchor)?.inline()));
            }
        }
        Ok(())
    }
}

/// The indentation of the children of a flow collection, if the first one begins a line.
fn child_indent<'a>(text: &'a str, node: &Node) -> Option<&'a str> {
    let inside = text.get(node.start + 1..)?;
    let space = &inside[..inside.len() - inside.trim_start_matches([' ', '\t', '\r', '\n']).len()];
    let (_, indent) = space.rsplit_once('\n')?;
    (indent.len() <= INDENT_MAX).then_some(indent)
}
