//! Chooses route names for `oncegate init`, where it writes one route for each operation: for the writing
//! operations of an OpenAPI document, and for the handlers in `--receipts`.

use std::collections::HashSet;

use crate::matching::pattern::{PathPattern, proposal};

/// An operation that needs a route.
#[derive(Clone, Debug)]
pub struct Write {
    /// Any text that names it.
    pub name: String,
    /// Its method, in capitals.
    pub method: String,
    /// Its path.
    pub path: PathPattern,
}

/// Removes duplicate operations, and pairs each remaining one with a valid and unique route name. Two operations
/// are duplicates if they have the same method, and their paths differ only in the names of parameters.
pub(super) fn distinct(operations: &[Write]) -> Vec<(String, Write)> {
    /// Leaves room for a number in the 64 bytes of a name.
    const STEM_BYTES_MAX: usize = 56;
    // Some documents write `:id` for a parameter, which is literal text to the gateway. `{id}` is used instead, and
    // still matches that literal text.
    let widened = |path: &PathPattern| {
        proposal(path.as_str())
            .filter(|wider| wider.common(path).is_some())
            .unwrap_or_else(|| path.clone())
    };
    let operations: Vec<Write> = operations
        .iter()
        .map(|write| Write { path: widened(&write.path), ..write.clone() })
        .collect();
    let mut shapes = HashSet::new();
    // The last route of the policy has this name.
    let mut names = HashSet::from(["everything-else".to_owned()]);
    let mut named = Vec::new();
    for operation in
        operations.iter().filter(|write| shapes.insert((&write.method, write.path.shape())))
    {
        let words = operation.name.split(|character: char| {
            !character.is_ascii_alphanumeric() && character != '_' && character != '.'
        });
        let mut name = words.filter(|word| !word.is_empty()).collect::<Vec<_>>().join("-");
        let mut number = named.len();
        let stem = name.get(..STEM_BYTES_MAX).unwrap_or(&name).to_owned();
        while name.is_empty() || name.len() > 64 || !names.insert(name.clone()) {
            number += 1;
            name = format!("{}-{number}", if stem.is_empty() { "write" } else { &stem });
        }
        named.push((name, operation.clone()));
    }
    named
}
