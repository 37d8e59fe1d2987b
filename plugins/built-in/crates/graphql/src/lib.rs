//! `builtin:graphql`: makes the key from the name and the variables of a GraphQL mutation.
//!
//! All GraphQL requests are POSTs to one path. Queries change nothing, so they are forwarded without
//! protection. Each mutation is an operation, which its name and its input identify. Of the document's text,
//! only the [`inline`] values are part of the key, because a rebuilt client may format the text differently.
//!
//! With *persisted documents*, a client sends a hash or an id instead of the text. If the server does not know
//! the hash, the client repeats the request with the text. Both requests are one operation, so they must find
//! the same record, and they are compared by that hash.
//!
//! Many lists of parts here have the form `A, or(), B`. New records are made from A, and the gateway also
//! accepts an existing record that was made from B. In a fingerprint, an empty A or B stands for the route's
//! fingerprint.

mod asked;
mod document;
mod inline;

use asked::{Asked, Intent};
use inline::Inline;
use oncegate_plugin_sdk::words::{self, NOT_A_POINTER, is_pointer};
use oncegate_plugin_sdk::{
    Bounds, Config, Decision, EmptyValues, KeySource, Manifest, Part, Plugin, Problem, Tracking,
    bad_request, body, export, manifest, or, tools, tracking,
};

/// The default of the setting `mutations`. Relay's compiler requires the name of every mutation to end like
/// this.
const MUTATIONS: &str = "*Mutation";

/// The largest number of operations that are read from one batch.
const BATCH_MAX: usize = 100;

/// The longest text that is hashed.
const TEXT_BYTES_MAX: usize = 1 << 20;

const KEY_RULE: &str = "A mutation here has a name and the variables that identify it.";

/// The plugin's settings.
#[derive(Debug, PartialEq)]
struct GraphQl {
    /// The variables that make up the key, as JSON pointers into the body. If empty, all variables do. A
    /// mutation that lacks a listed variable has no key.
    variables: Vec<Part>,
    /// The names, ids or hashes of the persisted documents that are mutations. Each may contain one `*`.
    mutations: Vec<String>,
    /// Whether a mutation without a key is refused. By default the route asks its next plugin.
    required: bool,
    /// The settings `scope` and `retention_ms`.
    bounds: Bounds,
}

impl GraphQl {
    fn read(config: &str) -> Result<Self, Vec<Problem>> {
        let mut config = Config::read(config)?;
        let variables = config.texts("variables").unwrap_or_default();
        let mutations = config.texts("mutations").unwrap_or_else(|| vec![MUTATIONS.into()]);
        let required = config.boolean("required").unwrap_or(false);
        let bounds = Bounds::read(&mut config);
        for (index, pointer) in variables.iter().enumerate() {
            if !is_pointer(pointer) {
                config.problem(&format!("/variables/{index}"), NOT_A_POINTER);
            }
        }
        for (index, name) in mutations.iter().enumerate() {
            if name.is_empty() || name.matches('*').count() > 1 {
                let rule = "must be a name, id or hash, in which one * may stand for any text";
                config.problem(&format!("/mutations/{index}"), rule);
            }
        }
        config.finish()?;
        let in_variables = |pointer: &String| Part::JsonPointer(format!("/variables{pointer}"));
        let variables = variables.iter().map(in_variables).collect();
        Ok(Self { variables, mutations, required, bounds })
    }

    /// Decides about a request with one operation. `digest` returns the SHA-256 of a text in hexadecimal, and
    /// `is_absent` says whether the request lacks a part. They are parameters so that tests need no gateway.
    fn decide(
        &self,
        asked: &Asked,
        digest: impl Fn(&str) -> String,
        is_absent: impl Fn(&Part) -> bool,
    ) -> Decision {
        let intent = asked.intent(&self.mutations);
        // If the policy lists variables, they alone identify a mutation, and its inline values are ignored.
        let may_have_inline = matches!(intent, Intent::Mutation(_)) && self.variables.is_empty();
        let inline = may_have_inline.then(|| asked.inline()).flatten();
        // The name that goes into the key. Without one, the request has no key.
        let name = match &intent {
            Intent::Read(why) => return Decision::Bypass((*why).into()),
            Intent::Nothing => None,
            // A mutation with `@idempotent(key: "...")` needs no name.
            Intent::Mutation(None) if matches!(inline, Some(Inline::Keys(_))) => {
                Some(String::new())
            }
            Intent::Mutation(name) => name.clone(),
            // A persisted document: use the first of its name, id and hash that the request has.
            Intent::Listed | Intent::Unknown => {
                [&asked.name, &asked.id, &asked.hash].into_iter().flatten().next().cloned()
            }
        };
        let Some(name) = name.filter(|_| !self.variables.iter().any(&is_absent)) else {
            // The document may be a query, so `required` must not refuse it. The gateway recognises this reason
            // by its first words.
            if intent == Intent::Unknown {
                return Decision::Bypass("a persisted document without a key".into());
            }
            return self.without_key(KEY_RULE);
        };
        let tracking = match (&intent, &asked.text, &asked.hash) {
            // The request has the document's text.
            (_, Some(text), hash) => {
                let is_short = text.len() <= TEXT_BYTES_MAX;
                // If the client sent no hash, compute the one that a retry without the text would have.
                let hash = hash.clone().or_else(|| is_short.then(|| digest(text)));
                let tracking = self.with_text(&name, asked, hash.as_deref());
                match inline.zip(hash) {
                    None => tracking,
                    Some((inline, hash)) => Tracking {
                        key: inline_key(&name, asked, &inline, &hash, digest),
                        attributes: vec![differs_from_0_2()],
                        ..tracking
                    },
                }
            }
            // A name and a hash that the policy does not list: a query or a mutation.
            (Intent::Unknown, None, Some(hash)) => Tracking {
                fingerprint: by_hash(hash),
                attributes: persisted("unknown"),
                ..tracking(KeySource::Derived(self.key_or_hash(&name, hash)))
            },
            // The hash of a listed mutation, whose text may have inline values.
            (_, None, Some(hash)) if self.variables.is_empty() => Tracking {
                fingerprint: by_hash(hash),
                // Release 0.2.0 makes the same key, but looks for a different alternative after `or`.
                attributes: [persisted("mutation"), vec![differs_from_0_2()]].concat(),
                ..tracking(KeySource::Derived(self.key_or_hash(&name, hash)))
            },
            // The hash of a listed mutation, where inline values do not count.
            (_, None, Some(hash)) => Tracking {
                fingerprint: [by_hash(hash), vec![or()]].concat(),
                attributes: persisted("mutation"),
                ..tracking(KeySource::Derived(self.key_or_persisted(&name)))
            },
            // A listed mutation with only a name or an id.
            (_, None, None) => Tracking {
                attributes: persisted("mutation"),
                ..tracking(KeySource::Derived(self.key(&name, "persisted")))
            },
        };
        self.bounds.apply(Decision::Track(tracking), is_absent)
    }

    /// The key and fingerprint of a request that has the document's text, without regard to inline values.
    ///
    /// Its record may have either of two fingerprints: the route's, or `by_hash`, which a request without the
    /// text can match too. Both are accepted. A new record gets `by_hash` if the client has sent a hash,
    /// because its retry may then have only the hash.
    fn with_text(&self, name: &str, asked: &Asked, hash: Option<&str>) -> Tracking {
        let key = match asked.is_long {
            true => self.key_or_persisted(name),
            false => self.key(name, "document"),
        };
        let fingerprint = match hash {
            None => Vec::new(),
            Some(hash) if asked.hash.is_some() => [by_hash(hash), vec![or()]].concat(),
            Some(hash) => [vec![or()], by_hash(hash)].concat(),
        };
        Tracking { fingerprint, ..tracking(KeySource::Derived(key)) }
    }

    /// The parts of a key: the mutation's name and its variables. `form` is `"document"` or `"persisted"`, and
    /// keeps these two forms of key apart.
    fn key(&self, name: &str, form: &str) -> Vec<Part> {
        let mut parts = vec![Part::Text("graphql".into()), Part::Text(form.into())];
        parts.push(Part::Text(name.into()));
        match self.variables.is_empty() {
            true => parts.push(Part::JsonPointer("/variables".into())),
            false => parts.extend(self.variables.iter().cloned()),
        }
        parts
    }

    /// The key of a request that has only a hash. The hash does not show whether the text has inline values, so
    /// the gateway also looks for the record that `inline_key` would have made.
    fn key_or_hash(&self, name: &str, hash: &str) -> Vec<Part> {
        match self.variables.is_empty() {
            true => [self.key(name, "document"), vec![or()], hash_key(name, hash)].concat(),
            false => self.key(name, "document"),
        }
    }

    /// The usual key, with the form `"persisted"` as its alternative. An earlier release used that form
    /// whenever it did not see the text: for a hash alone, and for a text that was too long.
    fn key_or_persisted(&self, name: &str) -> Vec<Part> {
        [self.key(name, "document"), vec![or()], self.key(name, "persisted")].concat()
    }

    /// A batch never gets a key, because its response covers all its operations. A batch of `BATCH_MAX` or more
    /// operations is treated as if it had a mutation, because the rest of it was not read.
    fn decide_batch(&self, batch: &[Asked]) -> Decision {
        let is_mutation = |asked: &Asked| {
            matches!(asked.intent(&self.mutations), Intent::Mutation(_) | Intent::Listed)
        };
        match batch.iter().any(is_mutation) || batch.len() >= BATCH_MAX {
            false => Decision::Bypass("a batch without a GraphQL mutation".into()),
            true => self.without_key("Send a mutation on its own, not in a batch."),
        }
    }

    fn without_key(&self, rule: &str) -> Decision {
        match self.required {
            true => bad_request("key-missing", rule),
            false => Decision::Pass,
        }
    }
}

/// The key of a mutation with inline values. It has two forms: one from the values, and `hash_key`. If the
/// client has sent a hash, its retry may have only the hash, so a new record gets `hash_key`. Either kind of
/// request also finds a record under the other form.
fn inline_key(
    name: &str,
    asked: &Asked,
    inline: &Inline,
    hash: &str,
    digest: impl Fn(&str) -> String,
) -> KeySource {
    let (form, text, variables) = match inline {
        Inline::Values(values) => ("values", values, "/variables"),
        // The client's key replaces the variables. `query` is a string, so no request has a value at this
        // pointer. It is here because a JSON pointer in the key makes the gateway compare the body as JSON, and
        // not byte for byte.
        Inline::Keys(keys) => ("directive", keys, "/query/-"),
    };
    let mut by_inline_values: Vec<Part> =
        ["graphql", form, name, &digest(text)].map(|text| Part::Text(text.into())).into();
    by_inline_values.push(Part::JsonPointer(variables.into()));
    KeySource::Derived(match asked.hash {
        Some(_) => [hash_key(name, hash), vec![or()], by_inline_values].concat(),
        None => [by_inline_values, vec![or()], hash_key(name, hash)].concat(),
    })
}

/// A key from the document's hash, its variables and its name.
fn hash_key(name: &str, hash: &str) -> Vec<Part> {
    [by_hash(hash), vec![Part::Text("hash".into()), Part::Text(name.into())]].concat()
}

/// The document's hash and the variables: what is equal whether or not a request includes the text.
fn by_hash(hash: &str) -> Vec<Part> {
    let hash = Part::Text(hash.to_ascii_lowercase());
    vec![Part::Text("graphql".into()), hash, Part::JsonPointer("/variables".into())]
}

/// An attribute which says that releases before 0.3.0 look for other records for this request. The gateway then
/// also runs the plugin of release 0.2.0, and uses its records too.
fn differs_from_0_2() -> (String, String) {
    ("key-since".into(), "0.3.0".into())
}

/// An attribute that makes the gateway check whether the server knew the persisted document, so that an error
/// such as `PersistedQueryNotFound` is not stored. `kind` is `"mutation"` or `"unknown"`.
fn persisted(kind: &str) -> Vec<(String, String)> {
    vec![("persisted".into(), kind.into())]
}

/// The body is not JSON, or is ambiguous, so the server may read another operation from it than this plugin.
struct InDoubt;

/// The string at a JSON pointer in the body, or `None` if no string is there. The flag says whether the value
/// was too large for `body::json`, so that the plugin had to parse the body itself.
fn text(pointer: &str) -> Result<(Option<String>, bool), InDoubt> {
    match body::json(pointer) {
        Ok(json) => Ok((json.and_then(|json| serde_json::from_str(&json).ok()), false)),
        Err(body::BodyError::TooLarge) => match long_text(pointer) {
            // `TooLarge` is also the error for a value without a canonical form, such as half a surrogate pair.
            // If the gateway's strict parser fails too, a string may be there that only the server can read.
            None if body::json_sha256().is_err() => Err(InDoubt),
            text => Ok((text, true)),
        },
        // For example, the body is not JSON, or it repeats the field.
        Err(_) => Err(InDoubt),
    }
}

/// Reads and parses the whole body, and returns the string at `pointer`.
fn long_text(pointer: &str) -> Option<String> {
    let mut whole = Vec::new();
    loop {
        let more = body::read(whole.len() as u64, 64 * 1024).ok()?;
        if more.is_empty() {
            break;
        }
        whole.extend(more);
    }
    let json: serde_json::Value = serde_json::from_slice(&whole).ok()?;
    Some(json.pointer(pointer)?.as_str()?.to_owned())
}

/// Reads the operation at the JSON pointer `place`: `""` for the whole body, or `/0`, `/1`, ... in a batch.
fn asked_at(place: &str) -> Result<Asked, InDoubt> {
    let string_field = |member: &str| text(&format!("{place}/{member}")).map(|(text, _)| text);
    let (text, is_long) = text(&format!("{place}/query"))?;
    let mut ids = ["documentId", "doc_id", "id"].into_iter().map(string_field);
    let id = match text {
        Some(_) => None,
        // The first of these fields that is present. An error in an earlier one ends the search.
        None => ids.find_map(Result::transpose).transpose()?,
    };
    // The specification for persisted documents writes the same hash as `sha256:…`.
    let hash_from_id = id.as_deref().and_then(|id| id.strip_prefix("sha256:")).map(Into::into);
    let hash = string_field("extensions/persistedQuery/sha256Hash")?.or(hash_from_id);
    Ok(Asked { name: string_field("operationName")?, text, is_long, hash, id })
}

/// The first `BATCH_MAX` operations of a body that is a JSON array. Empty for any other body.
fn batch() -> Result<Vec<Asked>, InDoubt> {
    let places = (0..BATCH_MAX).map(|index| format!("/{index}"));
    places
        // The batch ends at the first element that is absent or `null`. An error, such as `TooLarge`, does not
        // end it.
        .take_while(|place| {
            !body::json(place).is_ok_and(|element| element.is_none_or(|json| json == "null"))
        })
        .map(|place| asked_at(&place))
        .collect()
}

impl Plugin for GraphQl {
    fn configure(config: &str) -> Result<(Self, Manifest), Vec<Problem>> {
        let plugin = Self::read(config)?;
        let manifest = manifest("graphql", env!("CARGO_PKG_VERSION")).reads_body();
        let manifest = plugin.bounds.needed(manifest);
        let manifest = manifest.asks_for("a GraphQL mutation that has a name, not in a batch");
        Ok((plugin, manifest))
    }

    fn derive(&self) -> Result<Decision, String> {
        let Ok(asked) = asked_at("") else { return Ok(self.without_key(KEY_RULE)) };
        // The body has no operation at its top level, so it may be a batch.
        if asked.intent(&self.mutations) == Intent::Nothing {
            let Ok(batch) = batch() else { return Ok(self.without_key(KEY_RULE)) };
            if !batch.is_empty() {
                return Ok(self.decide_batch(&batch));
            }
        }
        let digest = |text: &str| tools::hex(&tools::sha256(text.as_bytes()));
        // If all listed variables are empty strings, treat them as absent.
        let is_empty = EmptyValues::default().leave_no_key(&self.variables);
        Ok(self.decide(&asked, digest, |part| is_empty || words::is_absent(part)))
    }
}

export!(GraphQl);

#[cfg(test)]
mod tests {
    use super::*;

    fn asked(name: Option<&str>, text: Option<&str>, hash: Option<&str>) -> Asked {
        let [name, text, hash] = [name, text, hash].map(|text| text.map(Into::into));
        Asked { name, text, hash, ..Asked::default() }
    }

    fn decide(config: &str, asked: &Asked) -> Decision {
        let plugin = GraphQl::read(config).expect("settings");
        let is_absent = |part: &Part| *part == Part::JsonPointer("/variables/none".into());
        plugin.decide(asked, |text| format!("hash of {text}"), is_absent)
    }

    fn tracked(config: &str, asked: &Asked) -> (Vec<Part>, Vec<Part>) {
        let decision = decide(config, asked);
        let Decision::Track(tracking) = decision else { panic!("{decision:?}") };
        let KeySource::Derived(parts) = tracking.key else { panic!("the client's") };
        (parts, tracking.fingerprint)
    }

    fn key(how: &str, variables: &str) -> Vec<Part> {
        let text = |text: &str| Part::Text(text.into());
        vec![text("graphql"), text(how), text("Pay"), Part::JsonPointer(variables.into())]
    }

    const PAY: &str = "mutation Pay($a: Int!) { pay(amount: $a) { id } }";

    #[test]
    fn a_mutation_is_its_name_and_its_variables() {
        let hash = format!("hash of {PAY}").to_ascii_lowercase();
        for name in [None, Some("Pay")] {
            let (made, compared) = tracked("{}", &asked(name, Some(PAY), None));
            assert_eq!(made, key("document", "/variables"));
            // New records are compared as the route says.
            assert_eq!(compared, [vec![or()], by_hash(&hash)].concat());
        }
        let listed = r#"{"variables":["/order/id"],"mutations":["Pay"]}"#;
        let by_id = Asked { id: Some("77".into()), ..asked(Some("Pay"), None, None) };
        let made = tracked(listed, &by_id);
        assert_eq!(made, (key("persisted", "/variables/order/id"), vec![]));
    }

    #[test]
    fn a_hash_and_its_text_are_one_operation() {
        let with_both = tracked("{}", &asked(Some("Pay"), Some(PAY), Some("AB")));
        assert_eq!(
            with_both,
            (key("document", "/variables"), [by_hash("ab"), vec![or()]].concat())
        );
        let listed = tracked(r#"{"mutations":["Pay"]}"#, &asked(Some("Pay"), None, Some("ab")));
        let either = [key("document", "/variables"), vec![or()], hash_key("Pay", "ab")].concat();
        assert_eq!(listed, (either, by_hash("ab")));
        assert_eq!(tracked("{}", &asked(Some("Pay"), None, Some("ab"))), listed);
    }

    #[test]
    fn what_changes_nothing_is_let_through() {
        let both = "query Look { a } mutation Pay { b }";
        let look = asked(Some("Look"), Some(both), None);
        assert!(matches!(decide("{}", &asked(None, Some("{ a }"), None)), Decision::Bypass(_)));
        assert!(matches!(decide("{}", &look), Decision::Bypass(_)));
        let pay = asked(Some("Pay"), Some(both), None);
        assert!(matches!(decide("{}", &pay), Decision::Track(_)));
    }

    #[test]
    fn a_mutation_without_a_name_or_a_named_variable_has_no_key() {
        let nameless = asked(None, Some("mutation { pay }"), None);
        assert_eq!(decide("{}", &nameless), Decision::Pass);
        assert_eq!(decide("{}", &Asked::default()), Decision::Pass);
        let pay = asked(Some("Pay"), Some(PAY), None);
        assert_eq!(decide(r#"{"variables":["/none"]}"#, &pay), Decision::Pass);
        let refused = decide(r#"{"required":true}"#, &nameless);
        assert!(matches!(refused, Decision::Reject(refusal) if refusal.code == "key-missing"));
    }

    #[test]
    fn a_batch_is_let_through_unless_it_has_a_mutation() {
        let plugin = GraphQl::read("{}").expect("settings");
        let query = || asked(None, Some("{ a }"), None);
        let batch = [query(), asked(Some("Balance"), None, Some("ab"))];
        assert!(matches!(plugin.decide_batch(&batch), Decision::Bypass(_)));
        let batch = [query(), asked(None, Some(PAY), None)];
        assert_eq!(plugin.decide_batch(&batch), Decision::Pass);
        let required = GraphQl { required: true, ..plugin };
        assert!(matches!(required.decide_batch(&batch), Decision::Reject(_)));
    }

    #[test]
    fn mistakes_are_named() {
        let config = r#"{"variables":["id"],"mutations":["", "a*b*", "Pay"]}"#;
        let problems = GraphQl::read(config).expect_err("mistakes");
        let places: Vec<&str> = problems.iter().map(|problem| problem.at.as_str()).collect();
        assert_eq!(places, ["/variables/0", "/mutations/0", "/mutations/1"]);
    }
}
