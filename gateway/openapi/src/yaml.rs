//! Parses an OpenAPI document in YAML into nodes that know their position, from the events of the YAML parser.
//!
//! An alias is a pointer, and is not expanded. The size and depth that it would have are counted, so
//! that a small document cannot stand for a huge one.

use std::collections::HashMap;
use std::rc::Rc;

use indexmap::IndexMap;
use oncegate_config::format::SyntaxError;
use serde_saphyr::granit_parser::{Event, Marker, Options, Parser, ScalarStyle, StructureStyle};

use crate::node::{Content, DEPTH_MAX, Member, Node, VALUES_MAX, error_at, weight};

/// A node, with its size and height after aliases are expanded.
#[derive(Clone)]
struct Measured {
    node: Rc<Node>,
    size: usize,
    height: usize,
}

/// A collection whose end has not been read.
struct Open {
    start: usize,
    is_flow: bool,
    /// The parser's id of its anchor, or 0 if it has none.
    anchor: usize,
    /// For a mapping: keys and values in turn.
    children: Vec<Measured>,
}

#[derive(Default)]
struct Builder<'a> {
    text: &'a str,
    open: Vec<Open>,
    anchors: HashMap<usize, Measured>,
    aliases: Vec<Rc<Node>>,
    /// How many values the aliases so far would expand to.
    expanded: usize,
    root: Option<Rc<Node>>,
}

/// Returns the root, and all aliases.
pub(crate) fn parse(text: &str) -> Result<(Rc<Node>, Vec<Rc<Node>>), SyntaxError> {
    let mut options = Options::default();
    options.emit_comments = false;
    let mut builder = Builder { text, ..Builder::default() };
    let offset = |marker: Marker| marker.byte_offset().unwrap_or(text.len()).min(text.len());
    for next in Parser::new_from_str_with_options(text, options) {
        let (event, span) = next.map_err(|error| {
            error_at(text, offset(*error.marker()), error.info()).with_cause(text)
        })?;
        builder.event(event, offset(span.start), offset(span.end))?;
    }
    let root = builder.root.ok_or_else(|| error_at(text, 0, "the document is empty"))?;
    Ok((root, builder.aliases))
}

impl Builder<'_> {
    #[expect(clippy::wildcard_enum_match_arm, reason = "the other events are not nodes")]
    fn event(&mut self, event: Event<'_>, start: usize, end: usize) -> Result<(), SyntaxError> {
        match event {
            Event::Scalar { value, style, anchor_id, tag, .. } => {
                let is_text = tag.is_some_and(|tag| tag.is_yaml_core_schema_tag("str"));
                let is_plain = matches!(style, ScalarStyle::Plain { .. });
                // A value that is left out has no text of its own.
                let is_absent = matches!(style, ScalarStyle::Plain { implicit: true, .. });
                let node = Node::new(start, if is_absent { start } else { end });
                let size = weight(&value);
                let content = match (is_plain && !is_text, is_absent) {
                    (true, true) => Content::Plain("null".to_owned()),
                    (true, false) => Content::Plain(value.into_owned()),
                    (false, _) => Content::Text(value.into_owned()),
                };
                let node = Rc::new(Node { content: content.into(), ..node });
                self.add(Measured { node, size, height: 0 }, anchor_id)
            }
            Event::Alias { anchor_id, .. } => self.alias(anchor_id, start, end),
            Event::SequenceStart { style, anchor_id, .. }
            | Event::MappingStart { style, anchor_id, .. } => {
                let is_flow = style == StructureStyle::Flow;
                self.open.push(Open { start, is_flow, anchor: anchor_id, children: Vec::new() });
                Ok(())
            }
            Event::SequenceEnd { .. } => self.close(false, start),
            Event::MappingEnd { .. } => self.close(true, start),
            _ => Ok(()),
        }
    }

    fn alias(&mut self, anchor: usize, start: usize, end: usize) -> Result<(), SyntaxError> {
        let Some(target) = self.anchors.get(&anchor).cloned() else {
            return Err(error_at(self.text, start, "an alias must not be inside its own anchor"));
        };
        self.expanded += target.size;
        if self.expanded > VALUES_MAX {
            let rule = format!("aliases must expand to at most {VALUES_MAX} values");
            return Err(error_at(self.text, start, rule));
        }
        let node = Rc::new(Node { alias_of: Some(target.node), ..Node::new(start, end) });
        self.aliases.push(Rc::clone(&node));
        self.add(Measured { node, size: target.size, height: target.height }, 0)
    }

    fn close(&mut self, is_map: bool, at: usize) -> Result<(), SyntaxError> {
        let Some(Open { start, is_flow, anchor, children }) = self.open.pop() else {
            return Ok(());
        };
        let size = 1 + children.iter().map(|child| child.size).sum::<usize>();
        let height = 1 + children.iter().map(|child| child.height).max().unwrap_or(0);
        if height > DEPTH_MAX {
            let rule = format!("values must be nested at most {DEPTH_MAX} levels deep");
            return Err(error_at(self.text, start, rule));
        }
        let nodes: Vec<Rc<Node>> = children.into_iter().map(|child| child.node).collect();
        let is_written = |node: &&Rc<Node>| node.start < node.end;
        let last_token = |node: &Rc<Node>| if node.is_flow { node.end } else { node.content_end };
        let content_end = match is_flow {
            // After a value that is left out, the place for a new member is the opening bracket.
            true => nodes.last().filter(is_written).map_or(start + 1, last_token),
            false => nodes.iter().rfind(is_written).map_or(start, last_token),
        };
        let content =
            if is_map { Content::Map(self.members(&nodes)?) } else { Content::List(nodes) };
        // A single pair in a flow sequence has no brackets.
        let end = at
            + usize::from(is_flow && self.text[at..].starts_with(if is_map { '}' } else { ']' }));
        let node =
            Node { start, end, content_end, is_flow, alias_of: None, content: content.into() };
        self.add(Measured { node: Rc::new(node), size, height }, anchor)
    }

    /// Builds a mapping from alternating keys and values. Its own fields override those that `<<` merges in.
    fn members(&self, nodes: &[Rc<Node>]) -> Result<IndexMap<String, Member>, SyntaxError> {
        let mut members = IndexMap::with_capacity(nodes.len() / 2);
        let mut merged: Vec<&Rc<Node>> = Vec::new();
        for [key, node] in nodes.as_chunks().0 {
            let name = match key.target().content.get() {
                Some(Content::Plain(name)) if name == "<<" => {
                    match node.target().content.get() {
                        Some(Content::List(sources)) => merged.extend(sources),
                        Some(_) | None => merged.push(node),
                    }
                    continue;
                }
                Some(Content::Plain(name) | Content::Text(name)) => name,
                Some(Content::List(_) | Content::Map(_)) | None => {
                    return Err(error_at(self.text, key.start, "a key must be text"));
                }
            };
            let member = Member { node: Rc::clone(node), is_merged: false };
            if members.insert(name.clone(), member).is_some() {
                return Err(error_at(self.text, key.start, format!("{name:?} is repeated")));
            }
        }
        for source in merged {
            let Some(Content::Map(inherited)) = source.target().content.get() else {
                return Err(error_at(self.text, source.start, "`<<` must merge objects"));
            };
            for (name, Member { node, .. }) in inherited {
                let member = Member { node: Rc::clone(node), is_merged: true };
                members.entry(name.clone()).or_insert(member);
            }
        }
        Ok(members)
    }

    /// Adds a finished node to the innermost open collection, or makes it the root. An `anchor` of 0 means none.
    fn add(&mut self, measured: Measured, anchor: usize) -> Result<(), SyntaxError> {
        if anchor != 0 {
            self.anchors.insert(anchor, measured.clone());
        }
        match self.open.last_mut() {
            Some(parent) => parent.children.push(measured),
            None if self.root.is_none() => self.root = Some(measured.node),
            // A final `---` begins no second document.
            None if measured.node.start == measured.node.end => {}
            None => {
                let rule = "the file must hold one YAML document";
                return Err(error_at(self.text, measured.node.start, rule));
            }
        }
        Ok(())
    }
}
