//! The fields of a GraphQL request that say which operation to run, and whether that operation is a mutation.

use crate::document::{self, Kind, Operation};
use crate::inline::{self, Inline};

/// One requested operation, with the fields that the JSON body has for it.
#[derive(Debug, Default)]
pub(crate) struct Asked {
    /// `operationName`.
    pub(crate) name: Option<String>,
    /// `query`, the text of the document. Clients leave it out for a *persisted* document, which the server
    /// already has.
    pub(crate) text: Option<String>,
    /// Whether the text exceeds the 64 KiB that the gateway hands to a plugin at once.
    pub(crate) is_long: bool,
    /// The SHA-256 of the text, by which Apollo's automatic persisted queries name it.
    pub(crate) hash: Option<String>,
    /// Any other name of a document: `documentId`, `doc_id` (Relay) or `id`.
    pub(crate) id: Option<String>,
}

/// Whether the requested operation is a mutation, as far as the request and the policy show.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Intent {
    /// The operation is treated as a read, and forwarded without protection. The text is the reason, for the
    /// log.
    Read(&'static str),
    /// A mutation with its text, and its name if it has one.
    Mutation(Option<String>),
    /// A persisted document that the setting `mutations` lists.
    Listed,
    /// A persisted document with a name and a hash that are not listed. It may be a query or a mutation. The
    /// client may send its text in a later request.
    Unknown,
    /// The request has no text, name, id or hash.
    Nothing,
}

impl Asked {
    /// Classifies the operation. `mutations` is the setting of that name.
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
            // The gateway recognises this reason by its first words.
            true => Intent::Read("a persisted document that is not listed as a mutation"),
            false => Intent::Nothing,
        }
    }

    /// Whether the text shows that the operation changes nothing.
    pub(crate) fn is_query(&self) -> bool {
        self.text.is_some() && matches!(self.intent_of_text(), Intent::Read(_))
    }

    /// Whether the text or the setting `mutations` shows that it is a mutation.
    pub(crate) fn is_mutation(&self, mutations: &[String]) -> bool {
        matches!(self.intent(mutations), Intent::Mutation(_) | Intent::Listed)
    }

    /// The name that all attempts show. A client that sends a hash may leave out the text, so the name in the
    /// text does not count then.
    pub(crate) fn stable_name(&self) -> Option<&str> {
        match self.name.as_deref() {
            None | Some("") if self.hash.is_none() => self.running()?.name,
            name => name,
        }
    }

    /// The literal values in the text of the operation that the server will run.
    pub(crate) fn inline(&self) -> Option<Inline> {
        inline::read(self.running()?.rest)
    }

    /// The operation of the document that the server will run: the one that `operationName` selects, or the
    /// first one if that name is absent or empty.
    fn running(&self) -> Option<Operation<'_>> {
        document::find(self.text.as_ref()?, self.name.as_deref().filter(|name| !name.is_empty()))
    }

    fn intent_of_text(&self) -> Intent {
        let running = self.running();
        match running.map(|operation| operation.kind) {
            Some(Kind::Query) => Intent::Read("a GraphQL query changes nothing"),
            Some(Kind::Subscription) => Intent::Read("a GraphQL subscription"),
            // If the operation is not found in the text, assume a mutation, because it may change something.
            Some(Kind::Mutation) | None => {
                let name = running.and_then(|operation| operation.name).map(Into::into);
                Intent::Mutation(self.name.clone().or(name))
            }
        }
    }
}

/// Whether `name` matches `pattern`, in which one `*` stands for any text.
fn fits(pattern: &str, name: &str) -> bool {
    match pattern.split_once('*') {
        None => pattern == name,
        Some((start, end)) => {
            // The length check keeps `start` and `end` from matching the same characters.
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
