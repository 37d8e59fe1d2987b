//! What a request asks a GraphQL server for, as far as it says so.

use crate::document::{self, Kind, Operation};
use crate::inline::{self, Inline};

/// One operation, as it stands in the body.
#[derive(Debug, Default)]
pub(crate) struct Asked {
    /// `operationName`.
    pub(crate) name: Option<String>,
    /// `query`, the text of the document. Clients leave it out where the server knows it.
    pub(crate) text: Option<String>,
    /// Whether the text is too long for a plugin to be given at once.
    pub(crate) is_long: bool,
    /// The SHA-256 of the text, by which Apollo's automatic persisted queries name it.
    pub(crate) hash: Option<String>,
    /// Any other name of a document: `documentId`, `doc_id` (Relay) or `id`.
    pub(crate) id: Option<String>,
}

/// What is known about it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Intent {
    /// It changes nothing; holds what it is.
    Read(&'static str),
    /// A mutation with its text, and its name if it has one.
    Mutation(Option<String>),
    /// A mutation without its text, since the policy lists it.
    Listed,
    /// Its text may follow, and until then nobody knows.
    Unknown,
    /// Nothing is asked for.
    Nothing,
}

impl Asked {
    /// `mutations` are the names that the policy lists.
    pub(crate) fn intent(&self, mutations: &[String]) -> Intent {
        if self.text.is_some() {
            return self.intent_of_text();
        }
        let mut names = [&self.name, &self.id, &self.hash].into_iter().flatten();
        if names.any(|name| mutations.iter().any(|pattern| fits(pattern, name))) {
            return Intent::Listed;
        }
        if self.hash.is_some() && self.name.is_some() {
            return Intent::Unknown;
        }
        match self.name.is_some() || self.id.is_some() || self.hash.is_some() {
            true => Intent::Read("a persisted document that is not listed as a mutation"),
            false => Intent::Nothing,
        }
    }

    /// The values in the text of the operation that runs.
    pub(crate) fn inline(&self) -> Option<Inline> {
        inline::read(self.running()?.rest)
    }

    /// Of several operations in one document the named one runs. An empty name is no name.
    fn running(&self) -> Option<Operation<'_>> {
        let mut operations = document::operations(self.text.as_ref()?).into_iter();
        match self.name.as_deref() {
            None | Some("") => operations.next(),
            name => operations.find(|operation| operation.name == name),
        }
    }

    fn intent_of_text(&self) -> Intent {
        let running = self.running();
        match running.map(|operation| operation.kind) {
            Some(Kind::Query) => Intent::Read("a GraphQL query changes nothing"),
            Some(Kind::Subscription) => Intent::Read("a GraphQL subscription"),
            // What cannot be read may change something.
            Some(Kind::Mutation) | None => {
                let name = running.and_then(|operation| operation.name).map(Into::into);
                Intent::Mutation(self.name.clone().or(name))
            }
        }
    }
}

/// Whether a name is the listed one, in which one `*` stands for any text.
fn fits(pattern: &str, name: &str) -> bool {
    match pattern.split_once('*') {
        None => pattern == name,
        Some((start, end)) => {
            name.len() >= start.len() + end.len() && name.starts_with(start) && name.ends_with(end)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn asked(name: &str, text: &str, hash: &str, id: &str) -> Asked {
        let some = |text: &str| Some(text.to_owned()).filter(|text| !text.is_empty());
        Asked { name: some(name), text: some(text), hash: some(hash), id: some(id), is_long: false }
    }

    #[test]
    fn only_the_text_or_the_policy_says_that_it_is_a_mutation() {
        let lists = ["*Mutation".to_owned(), "Pay".to_owned(), "4f1c".to_owned()];
        let unlisted = Intent::Read("a persisted document that is not listed as a mutation");
        let query = Intent::Read("a GraphQL query changes nothing");
        for (request, expected) in [
            (asked("", "{ a }", "", ""), query.clone()),
            (asked("Look", "query Look { a } mutation Pay { b }", "", ""), query),
            (asked("", "mutation Pay { b }", "", ""), Intent::Mutation(Some("Pay".into()))),
            (asked("", "mutation { b }", "", ""), Intent::Mutation(None)),
            (asked("Pay", "", "ab", ""), Intent::Listed),
            (asked("CartCheckoutMutation", "", "", "77"), Intent::Listed),
            (asked("", "", "", "4f1c"), Intent::Listed),
            (asked("Balance", "", "ab", ""), Intent::Unknown),
            (asked("Balance", "", "", "77"), unlisted.clone()),
            (asked("", "", "ab", ""), unlisted.clone()),
            (asked("Balance", "", "", ""), unlisted),
            (asked("", "", "", ""), Intent::Nothing),
        ] {
            assert_eq!(request.intent(&lists), expected, "{request:?}");
        }
    }

    #[test]
    fn one_star_stands_for_any_text() {
        let check = |pattern: &str, name: &str, expected: bool| {
            assert_eq!(fits(pattern, name), expected, "{pattern} {name}");
        };
        check("Pay", "Pay", true);
        check("Pay", "PayAll", false);
        check("*", "", true);
        check("pay*", "payAll", true);
        check("*Mutation", "Mutation", true);
        check("ab*ba", "aba", false);
    }
}
