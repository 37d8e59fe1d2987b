//! A key from the name and the variables of a GraphQL mutation.
//!
//! All of GraphQL goes through one path with POST. Queries change nothing and are let through;
//! mutations are one operation each, told apart by their name and what they are given. Of the text
//! only the [`inline`] values count: a client that is built anew sends it with other spaces.
//!
//! A client may send the hash of the text in its place, and the text when that did not work. Both
//! are one operation, so they have one key, and fit one record by that hash.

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

/// Relay's compiler lets no mutation have another name.
const MUTATIONS: &str = "*Mutation";

/// The most operations of one batch that are looked at.
const BATCH_MAX: usize = 100;

/// The longest text that is hashed.
const TEXT_BYTES_MAX: usize = 1 << 20;

const KEY_RULE: &str = "A mutation here has a name and the variables that identify it.";

/// What may be set, with its defaults.
#[derive(Debug, PartialEq)]
struct GraphQl {
    /// The variables that make the key, as pointers below `variables`: all of them. A mutation
    /// that lacks a named one has no key here.
    variables: Vec<Part>,
    /// Which documents are mutations where only their name, id or hash is sent.
    mutations: Vec<String>,
    /// Whether a mutation without a key is refused: no.
    required: bool,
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
        let below = |pointer: &String| Part::JsonPointer(format!("/variables{pointer}"));
        let variables = variables.iter().map(below).collect();
        Ok(Self { variables, mutations, required, bounds })
    }

    /// `digest` makes the hash of a text.
    fn decide(
        &self,
        asked: &Asked,
        digest: impl Fn(&str) -> String,
        is_absent: impl Fn(&Part) -> bool,
    ) -> Decision {
        let intent = asked.intent(&self.mutations);
        // Named variables identify a mutation, whatever else it is given.
        let may_have_inline = matches!(intent, Intent::Mutation(_)) && self.variables.is_empty();
        let inline = may_have_inline.then(|| asked.inline()).flatten();
        let name = match &intent {
            Intent::Read(why) => return Decision::Bypass((*why).into()),
            Intent::Nothing => None,
            Intent::Mutation(None) if matches!(inline, Some(Inline::Keys(_))) => {
                Some(String::new())
            }
            Intent::Mutation(name) => name.clone(),
            Intent::Listed | Intent::Unknown => {
                [&asked.name, &asked.id, &asked.hash].into_iter().flatten().next().cloned()
            }
        };
        let Some(name) = name.filter(|_| !self.variables.iter().any(&is_absent)) else {
            if intent == Intent::Unknown {
                return Decision::Bypass("a persisted document without a key".into());
            }
            return self.without_key(KEY_RULE);
        };
        let tracking = match (&intent, &asked.text, &asked.hash) {
            (_, Some(text), hash) => {
                let is_short = text.len() <= TEXT_BYTES_MAX;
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
            (Intent::Unknown, None, Some(hash)) => Tracking {
                fingerprint: by_hash(hash),
                attributes: persisted("unknown"),
                ..tracking(KeySource::Derived(self.key_or_hash(&name, hash)))
            },
            (_, None, Some(hash)) if self.variables.is_empty() => Tracking {
                fingerprint: by_hash(hash),
                // The key is that of 0.2.0, but that release looks for another earlier record.
                attributes: [persisted("mutation"), vec![differs_from_0_2()]].concat(),
                ..tracking(KeySource::Derived(self.key_or_hash(&name, hash)))
            },
            (_, None, Some(hash)) => Tracking {
                fingerprint: [by_hash(hash), vec![or()]].concat(),
                attributes: persisted("mutation"),
                ..tracking(KeySource::Derived(self.key_or_persisted(&name)))
            },
            (_, None, None) => Tracking {
                attributes: persisted("mutation"),
                ..tracking(KeySource::Derived(self.key(&name, "persisted")))
            },
        };
        self.bounds.apply(Decision::Track(tracking), is_absent)
    }

    /// A record is compared as the route says. One of a request without the text has its hash
    /// only; where the client uses hashes at all, new records are made like that.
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

    fn key(&self, name: &str, how: &str) -> Vec<Part> {
        let mut parts = vec![Part::Text("graphql".into()), Part::Text(how.into())];
        parts.push(Part::Text(name.into()));
        match self.variables.is_empty() {
            true => parts.push(Part::JsonPointer("/variables".into())),
            false => parts.extend(self.variables.iter().cloned()),
        }
        parts
    }

    /// A hash does not show whether its text has inline values, so both records are looked for.
    fn key_or_hash(&self, name: &str, hash: &str) -> Vec<Part> {
        match self.variables.is_empty() {
            true => [self.key(name, "document"), vec![or()], hash_key(name, hash)].concat(),
            false => self.key(name, "document"),
        }
    }

    /// Where no text was seen, the key was another one once.
    fn key_or_persisted(&self, name: &str) -> Vec<Part> {
        [self.key(name, "document"), vec![or()], self.key(name, "persisted")].concat()
    }

    /// Of a batch nothing is kept: its answer is that of all its operations.
    fn decide_batch(&self, batch: &[Asked]) -> Decision {
        let changes = |asked: &Asked| {
            matches!(asked.intent(&self.mutations), Intent::Mutation(_) | Intent::Listed)
        };
        match batch.iter().any(changes) || batch.len() >= BATCH_MAX {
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

/// The key of a mutation with inline values. If the client uses hashes, its retry may have nothing
/// else, so the hash makes the key. Either kind of request also finds the record of the other.
fn inline_key(
    name: &str,
    asked: &Asked,
    inline: &Inline,
    hash: &str,
    digest: impl Fn(&str) -> String,
) -> KeySource {
    let (how, text, variables) = match inline {
        Inline::Values(values) => ("values", values, "/variables"),
        // No request has a value there. With a pointer in the key, the body is compared as JSON.
        Inline::Keys(keys) => ("directive", keys, "/query/-"),
    };
    let mut by_text: Vec<Part> =
        ["graphql", how, name, &digest(text)].map(|text| Part::Text(text.into())).into();
    by_text.push(Part::JsonPointer(variables.into()));
    KeySource::Derived(match asked.hash {
        Some(_) => [hash_key(name, hash), vec![or()], by_text].concat(),
        None => [by_text, vec![or()], hash_key(name, hash)].concat(),
    })
}

fn hash_key(name: &str, hash: &str) -> Vec<Part> {
    [by_hash(hash), vec![Part::Text("hash".into()), Part::Text(name.into())]].concat()
}

/// What is equal whether or not the text is there.
fn by_hash(hash: &str) -> Vec<Part> {
    let hash = Part::Text(hash.to_ascii_lowercase());
    vec![Part::Text("graphql".into()), hash, Part::JsonPointer("/variables".into())]
}

/// Tells the gateway to run this plugin's version of 0.2.0 too, and to use its records.
fn differs_from_0_2() -> (String, String) {
    ("key-since".into(), "0.3.0".into())
}

/// Tells the gateway to look whether the server knew the document.
fn persisted(as_what: &str) -> Vec<(String, String)> {
    vec![("persisted".into(), as_what.into())]
}

/// A server may read another operation in the body than this plugin would.
struct InDoubt;

/// The text at a pointer of the body, and whether it is too long to be given at once.
fn text(pointer: &str) -> Result<(Option<String>, bool), InDoubt> {
    match body::json(pointer) {
        Ok(json) => Ok((json.and_then(|json| serde_json::from_str(&json).ok()), false)),
        Err(body::BodyError::TooLarge) => match long_text(pointer) {
            None if body::json_sha256().is_err() => Err(InDoubt),
            text => Ok((text, true)),
        },
        Err(_) => Err(InDoubt),
    }
}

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

/// The operation at this place of the body: the whole of it, or one of a batch.
fn asked_at(place: &str) -> Result<Asked, InDoubt> {
    let short = |member: &str| text(&format!("{place}/{member}")).map(|(text, _)| text);
    let (text, is_long) = text(&format!("{place}/query"))?;
    let mut ids = ["documentId", "doc_id", "id"].into_iter().map(short);
    let id = match text {
        Some(_) => None,
        None => ids.find_map(Result::transpose).transpose()?,
    };
    // The specification for persisted documents writes the same hash as `sha256:…`.
    let by_id = id.as_deref().and_then(|id| id.strip_prefix("sha256:")).map(Into::into);
    let hash = short("extensions/persistedQuery/sha256Hash")?.or(by_id);
    Ok(Asked { name: short("operationName")?, text, is_long, hash, id })
}

/// The operations of a body that is a list.
fn batch() -> Result<Vec<Asked>, InDoubt> {
    let places = (0..BATCH_MAX).map(|index| format!("/{index}"));
    places
        .take_while(|place| !body::json(place).is_ok_and(|it| it.is_none_or(|it| it == "null")))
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
        if asked.intent(&self.mutations) == Intent::Nothing {
            let Ok(batch) = batch() else { return Ok(self.without_key(KEY_RULE)) };
            if !batch.is_empty() {
                return Ok(self.decide_batch(&batch));
            }
        }
        let digest = |text: &str| tools::hex(&tools::sha256(text.as_bytes()));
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
