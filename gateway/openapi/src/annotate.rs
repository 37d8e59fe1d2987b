//! Adds the gateway's headers and *refusals* (its own error responses) to the guarded operations of an OpenAPI
//! document.
//!
//! This file decides what to add, and `rewrite` inserts it into the text. Nothing is removed or replaced. An
//! unguarded operation means the same as before, also if it shares a response or a path item with a guarded one.

use std::collections::{BTreeMap, HashMap, HashSet};

use indexmap::IndexMap;
use oncegate_config::format::SyntaxError;

use crate::components::{Components, PREFIX, describe, typed};
use crate::document::{Document, Operation};
use crate::protection::{Protection, Refusal, RequestHeader};
use crate::tree::{Cursor, Syntax};
use crate::value::Value;
use crate::{parameters, rewrite};

/// The extension of an operation for the refusals whose response cannot be extended.
const EXTENSION: &str = "x-oncegate-refusals";

/// A document with the gateway's headers and refusals.
#[derive(Debug)]
pub struct Annotated {
    /// The whole document, in the syntax of the original.
    pub text: String,
    /// How many operations are described as guarded.
    pub guarded: usize,
    /// How many of their responses stay as they are, because an unguarded operation shares them, or
    /// they are in another file.
    pub shared_responses: usize,
    /// What else was left out, or may be wrong.
    pub warnings: Vec<String>,
}

/// Adds to each operation what `protection_of` returns for it. A second run on the result adds nothing.
pub fn annotate<'p>(
    document: &Document,
    protection_of: impl Fn(&Operation) -> Option<&'p Protection>,
) -> Result<Annotated, SyntaxError> {
    let (additions, annotated) = plan(document, &protection_of)?;
    let text = rewrite::apply(&document.tree, additions)?;
    // YAML has many layouts. Read the result again, so that a wrong insertion is never printed.
    let reparsed = Document::parse(text, document.tree.syntax, document.server.as_deref());
    let is_complete = |reparsed: &Document| {
        let nothing = Value::Map(IndexMap::new());
        let old = &document.tree;
        let new = &reparsed.tree;
        (old.syntax == Syntax::Json || new.root().node.includes(old.root().node))
            && reparsed.operations.len() == document.operations.len()
            && plan(reparsed, &protection_of).is_ok_and(|(missing, _)| missing == nothing)
    };
    match reparsed.ok().filter(is_complete) {
        Some(reparsed) => Ok(Annotated { text: reparsed.tree.text, ..annotated }),
        None => Err(SyntaxError {
            at: None,
            message: "has a layout into which the additions cannot be inserted: convert it to JSON"
                .to_owned(),
        }),
    }
}

/// Collects the additions, as one tree of values that begins at the document's root.
struct Plan<'a> {
    root: Cursor<'a>,
    document: &'a Document,
    components: Components<'a>,
    /// The responses that must stay as they are, by their path.
    unguarded_responses: HashSet<Vec<String>>,
    additions: Value,
    result: Annotated,
}

fn plan<'p>(
    document: &Document,
    protection_of: &impl Fn(&Operation) -> Option<&'p Protection>,
) -> Result<(Value, Annotated), SyntaxError> {
    let mut plan = Plan {
        root: document.tree.root(),
        document,
        components: Components::new(&document.tree),
        unguarded_responses: HashSet::new(),
        additions: Value::Map(IndexMap::new()),
        result: Annotated {
            text: String::new(),
            guarded: 0,
            shared_responses: 0,
            warnings: Vec::new(),
        },
    };
    // Several paths may refer to one path item, and so share one operation object in the text.
    let mut by_location: IndexMap<&[String], Vec<&Operation>> = IndexMap::new();
    for operation in &document.operations {
        by_location.entry(&operation.location).or_default().push(operation);
    }
    let mut guarded = Vec::new();
    for (location, operations) in &by_location {
        let (Some(at), Some(first)) = (plan.root.find(location)?, operations.first()) else {
            continue;
        };
        let mut protection = protection_of(first);
        if let Some(other) =
            operations.iter().skip(1).find(|other| protection_of(other) != protection)
        {
            plan.result.warnings.push(format!(
                "{first} and {other} share a path item, but their routes differ: nothing is added to it"
            ));
            protection = None;
        }
        // A route in shadow mode has no response headers. Its responses must stay unchanged too.
        if protection.is_none_or(|protection| protection.response_headers.is_empty()) {
            for (_, response) in responses(&at)? {
                plan.unguarded_responses.extend(response.map(|response| response.path));
            }
        }
        guarded.extend(protection.map(|protection| (at, operations, protection)));
    }
    for (at, operations, protection) in guarded {
        plan.result.guarded += operations.len();
        plan.parameters(&at, operations, &protection.request_headers)?;
        if !protection.response_headers.is_empty() {
            plan.responses(&at, protection)?;
        }
    }
    let Plan { mut additions, components, result, .. } = plan;
    components.into_additions().for_each(|component| additions.merge(component));
    Ok((additions, result))
}

/// The responses of an operation by status, with `$ref` resolved. `None` is a response outside the document.
fn responses<'a>(operation: &Cursor<'a>) -> Result<Vec<(String, Option<Cursor<'a>>)>, SyntaxError> {
    let Some(responses) = operation.get("responses")? else { return Ok(Vec::new()) };
    let members = responses.members()?;
    members.iter().map(|(status, at)| Ok((status.to_ascii_uppercase(), at.resolve()?))).collect()
}

impl<'a> Plan<'a> {
    fn add(&mut self, at: &Cursor<'_>, members: Value) {
        if members != Value::Map(IndexMap::new()) {
            self.additions.merge(members.below(&at.path));
        }
    }

    /// Appends the headers that neither the operation nor its path item has. They come last,
    /// because generated clients take parameters in this order.
    fn parameters(
        &mut self,
        at: &Cursor<'_>,
        operations: &[&Operation],
        headers: &[RequestHeader],
    ) -> Result<(), SyntaxError> {
        let (Some(operation), false) = (operations.first(), headers.is_empty()) else {
            return Ok(());
        };
        // By name: whether it is required. The operation's own parameter wins.
        let mut present = HashMap::new();
        let mut has_external = false;
        for parameter in parameters::of(&self.root, operation)? {
            match parameter.resolve()? {
                Some(parameter) if parameter.text_of("in")? == Some("header") => {
                    let name = parameter.text_of("name")?.unwrap_or_default().to_ascii_lowercase();
                    let required = parameter.text_of("required")?.unwrap_or_default();
                    present.insert(name, required.eq_ignore_ascii_case("true"));
                }
                Some(_) => {}
                None => has_external = true,
            }
        }
        for RequestHeader { header, is_required } in headers {
            let name = header.name.as_str();
            if let Some(is_declared_required) = present.get(&name.to_ascii_lowercase()) {
                if *is_required && !is_declared_required {
                    let note = "is optional in the document, but the route requires it";
                    self.result.warnings.push(format!("{operation}: {name} {note}"));
                }
                continue;
            }
            if has_external {
                let note = "is added beside a parameter from another file, which is not read and may be the same";
                self.result.warnings.push(format!("{operation}: {name} {note}"));
            }
            let parameter = Value::map([
                ("name", name.into()),
                ("in", "header".into()),
                ("description", header.description.as_str().into()),
                ("required", Value::Plain(is_required.to_string())),
                ("schema", typed("string")),
            ]);
            self.add(at, Value::List(vec![parameter]).below(&["parameters"]));
        }
        Ok(())
    }

    fn responses(&mut self, at: &Cursor<'a>, protection: &Protection) -> Result<(), SyntaxError> {
        let mut by_status: BTreeMap<String, Vec<&Refusal>> = BTreeMap::new();
        for refusal in &protection.refusals {
            by_status.entry(refusal.status.to_string()).or_default().push(refusal);
        }
        let existing = responses(at)?;
        let mut left_out = Vec::new();
        for (status, response) in &existing {
            let refusals = by_status.remove(status).unwrap_or_default();
            match response {
                Some(response) if is_ours(response) => {}
                Some(response) if !self.unguarded_responses.contains(&response.path) => {
                    let members = self.missing_in(response, protection, &refusals)?;
                    self.add(response, members);
                }
                Some(_) | None => {
                    self.result.shared_responses += 1;
                    left_out.extend((!refusals.is_empty()).then(|| (status.clone(), refusals)));
                }
            }
        }
        for (status, refusals) in by_status {
            let Some(first) = refusals.first() else { continue };
            let named = |name: &str| existing.iter().find(|(status, _)| status == name);
            let response =
                match named(&format!("{}XX", first.status / 100)).or_else(|| named("DEFAULT")) {
                    None => self.components.response(first, &refusals)?,
                    // A new `409` hides the document's `4XX` or `default` for that status. So it starts as a copy
                    // of that response, and still describes the API's own errors.
                    Some((_, Some(general))) => {
                        let own = general.text_of("description")?.unwrap_or_default();
                        let description = format!("{own}\n\n{}", describe(&refusals));
                        let mut response = Value::map([("description", description.trim().into())]);
                        response.merge(self.document.tree.copy(general.node)?);
                        response.merge(self.missing_in(general, protection, &refusals)?);
                        response
                    }
                    Some((_, None)) => {
                        left_out.push((status, refusals));
                        continue;
                    }
                };
            self.add(at, response.below(&["responses", status.as_str()]));
        }
        if !left_out.is_empty() && at.get(EXTENSION)?.is_none() {
            let listed = left_out.into_iter().map(|(status, refusals)| {
                let mut codes: Vec<Value> =
                    refusals.iter().map(|one| one.code.as_str().into()).collect();
                codes.dedup();
                (status, Value::List(codes))
            });
            self.add(at, Value::map(listed).below(&[EXTENSION]));
        }
        Ok(())
    }

    /// The headers and the media type that a response of the API lacks.
    fn missing_in(
        &mut self,
        response: &Cursor<'_>,
        protection: &Protection,
        refusals: &[&Refusal],
    ) -> Result<Value, SyntaxError> {
        let of_refusals = refusals.iter().flat_map(|refusal| &refusal.headers);
        let headers = protection.response_headers.iter().chain(of_refusals);
        let mut members = self.components.headers(headers, &response.names_in("headers")?)?;
        if let Some(refusal) = refusals.first() {
            let is_same = |media_type: &&str| {
                let essence = media_type.split(';').next().unwrap_or_default().trim();
                essence.eq_ignore_ascii_case(&refusal.media_type)
            };
            if !response.names_in("content")?.iter().any(is_same) {
                members.merge(self.components.content(refusal)?);
            }
        }
        Ok(members)
    }
}

/// Whether an earlier run has added this response.
fn is_ours(response: &Cursor<'_>) -> bool {
    matches!(&response.path[..], [top, _, name] if top == "components" && name.starts_with(PREFIX))
}
