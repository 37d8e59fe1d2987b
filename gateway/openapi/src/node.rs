//! The nodes of a parsed OpenAPI document, in JSON or YAML. Each knows its position in the text, so that additions
//! can be inserted there. As in YAML, a *flow* collection is written in brackets, and a *block* collection by
//! indentation.

use std::cell::OnceCell;
use std::rc::Rc;

use indexmap::IndexMap;
use oncegate_config::format::{SyntaxError, position};

/// The deepest nesting, with aliases expanded. It bounds all recursion.
pub(crate) const DEPTH_MAX: usize = 200;

/// The most values that aliases may expand to, and that one command may visit. GitHub's document
/// needs about 100,000.
pub(crate) const VALUES_MAX: usize = 5_000_000;

pub(crate) struct Node {
    /// Byte offsets in the text. A block collection of YAML ends where the next token begins.
    pub(crate) start: usize,
    pub(crate) end: usize,
    /// The end of a collection's last token, without its closing bracket.
    pub(crate) content_end: usize,
    /// Whether it is a collection in brackets, as in JSON.
    pub(crate) is_flow: bool,
    /// The node that this YAML alias stands for.
    pub(crate) alias_of: Option<Rc<Node>>,
    /// JSON fills this on first use, because most of a document is schemas that nobody asks for.
    pub(crate) content: OnceCell<Content>,
}

pub(crate) enum Content {
    /// A scalar without quotes, as it is written: a number, for example.
    Plain(String),
    Text(String),
    List(Vec<Rc<Node>>),
    Map(IndexMap<String, Member>),
}

pub(crate) struct Member {
    pub(crate) node: Rc<Node>,
    /// Whether it comes from YAML's merge key `<<`, and is written elsewhere.
    pub(crate) is_merged: bool,
}

impl Node {
    pub(crate) fn new(start: usize, end: usize) -> Self {
        let content = OnceCell::new();
        Self { start, end, content_end: end, is_flow: false, alias_of: None, content }
    }

    /// The node itself, or what its alias stands for.
    pub(crate) fn target(&self) -> &Self {
        self.alias_of.as_deref().unwrap_or(self)
    }

    /// Whether this YAML node has all that `part` has, with the same values. It proves that an edit has only added.
    pub(crate) fn includes(&self, part: &Self) -> bool {
        use Content::{List, Map, Plain, Text};
        match (self.target().content.get(), part.target().content.get()) {
            (Some(Plain(whole) | Text(whole)), Some(Plain(part) | Text(part))) => whole == part,
            (Some(List(whole)), Some(List(part))) => {
                whole.len() >= part.len()
                    && whole.iter().zip(part).all(|(whole, part)| whole.includes(part))
            }
            (Some(Map(whole)), Some(Map(part))) => part.iter().all(|(name, part)| {
                whole.get(name).is_some_and(|whole| whole.node.includes(&part.node))
            }),
            _ => false,
        }
    }
}

/// How much a scalar counts towards `VALUES_MAX`. A long text counts for more, so that copies of it are
/// limited too.
pub(crate) fn weight(text: &str) -> usize {
    1 + text.len() / 64
}

pub(crate) fn error_at(text: &str, offset: usize, message: impl Into<String>) -> SyntaxError {
    SyntaxError { at: Some(position(text, offset)), message: message.into() }
}
