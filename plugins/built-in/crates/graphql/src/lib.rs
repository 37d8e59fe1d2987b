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
//! Three settings are off by default, because they change the keys of a running policy: `header` puts a client's
//! own key first ([`sent_key`]), `every_mutation` also guards what has no name, and `accounts` keeps accounts apart.
//!
//! Many lists of parts here have the form `A, or(), B`. New records are made from A, and the gateway also
//! accepts an existing record that was made from B. In a fingerprint, an empty A or B stands for the route's
//! fingerprint.

mod asked;
mod document;
mod inline;
mod long_text;
mod read;
mod sent_key;

use asked::{Asked, Intent};
use inline::Inline;
use oncegate_client_key::ClientKey;
use oncegate_plugin_sdk::words::{self, NOT_A_POINTER, is_pointer};
use oncegate_plugin_sdk::{
    Bounds, Config, Decision, EmptyValues, KeySource, Manifest, Part, Plugin, Problem, Refusal,
    Tracking, account, bad_request, export, manifest, or, tools, track, tracking,
};
use read::{BATCH_MAX, InDoubt};

/// The default of the setting `mutations`. Relay's compiler requires the name of every mutation to end like
/// this.
const MUTATIONS: &str = "*Mutation";

/// The longest text that the gateway hashes in one call.
const TEXT_BYTES_MAX: usize = 1 << 20;

const KEY_RULE: &str = "A mutation here has a name and the variables that identify it.";

const NOT_DECOMPRESSED: &str = "The compressed body is damaged, has an unknown encoding, or is too large when it is \
    decompressed. The request was not executed. Send a smaller body, or do not compress it.";

/// The plugin's settings.
#[derive(Debug, PartialEq)]
struct GraphQl {
    /// The variables that make up the key, as JSON pointers into the body. If empty, all variables do. A
    /// mutation that lacks a listed variable has no key.
    variables: Vec<Part>,
    /// The names, ids or hashes of the persisted documents that are mutations. Each may contain one `*`.
    mutations: Vec<String>,
    /// The header with the client's own key, if the policy names one.
    header: Option<ClientKey>,
    /// Whether mutations without a name, batches and bodies other than JSON get a key too.
    every_mutation: bool,
    /// Whether the account that a request chooses is part of a derived key.
    accounts: bool,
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
        let header = config.text("header");
        let every_mutation = config.boolean("every_mutation").unwrap_or(false);
        let accounts = config.boolean("accounts").unwrap_or(false);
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
        if header.as_ref().is_some_and(|name| !oncegate_client_key::is_header_name(name)) {
            config.problem("/header", "is not a header name");
        }
        config.finish()?;

        let header = header.map(sent_key::in_header);
        let in_variables = |pointer: &String| Part::JsonPointer(format!("/variables{pointer}"));
        let variables = variables.iter().map(in_variables).collect();
        Ok(Self { variables, mutations, header, every_mutation, accounts, required, bounds })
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
            // Its hash stands in for the name, as it does in a request that has only the hash.
            Intent::Mutation(name)
                if self.every_mutation && name.as_deref().is_none_or(str::is_empty) =>
            {
                asked.hash.clone().or_else(|| asked.text.as_deref().map(&digest))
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

    /// Decides about a body that is one operation in JSON.
    fn decide_plain(&self, asked: &Asked) -> Decision {
        if !asked.is_query()
            && let Some(decision) = self.by_sent_key(std::slice::from_ref(asked), true)
        {
            return decision;
        }
        // If all listed variables are empty strings, treat them as absent.
        let is_empty = EmptyValues::default().leave_no_key(&self.variables);
        self.decide(asked, text_hash, |part| is_empty || words::is_absent(part))
    }

    /// A batch is one operation, because it has one response. `batch` has at most `BATCH_MAX` of its operations.
    fn decide_batch(&self, batch: &[Asked]) -> Decision {
        let has_any = |is_wanted: &dyn Fn(&Asked) -> bool| {
            // Without `every_mutation`, the rest of a long batch is not read, and may have anything.
            batch.iter().any(is_wanted)
                || batch.len() >= BATCH_MAX
                    && (!self.every_mutation || read::any_in_batch(is_wanted))
        };
        if let Some(decision) = self.by_sent_key(batch, false)
            && has_any(&|asked| !asked.is_query())
        {
            return decision;
        }
        if !has_any(&|asked| asked.is_mutation(&self.mutations)) {
            return Decision::Bypass("a batch without a GraphQL mutation".into());
        }
        match self.every_mutation {
            true => self.by_body(Part::BodyJson),
            false => self.without_key("Send a mutation on its own, not in a batch."),
        }
    }

    /// Decides about a request in whose body the plugin has found no operation. With `is_in_doubt`, the body is not
    /// JSON, or is ambiguous.
    fn decide_other(&self, is_in_doubt: bool) -> Decision {
        if !self.every_mutation {
            return self.by_sent_key(&[], false).unwrap_or_else(|| self.without_key(KEY_RULE));
        }
        if is_in_doubt && read::is_compressed() {
            return Decision::Reject(Refusal {
                status: 413,
                code: "body-too-large".into(),
                detail: NOT_DECOMPRESSED.into(),
                attributes: Vec::new(),
            });
        }

        // The server may read a mutation from JSON that the plugin cannot read.
        let is_unreadable_json = is_in_doubt && read::media_type().ends_with("json");
        let operations = read::outside_json();
        if !is_unreadable_json && !operations.is_empty() && operations.iter().all(Asked::is_query) {
            return Decision::Bypass("a GraphQL query changes nothing".into());
        }
        if let Some(decision) = self.by_sent_key(&operations, false) {
            return decision;
        }
        if is_unreadable_json || operations.iter().any(|asked| asked.is_mutation(&self.mutations)) {
            // For a body that is not multipart, this part stands for its bytes.
            return self.by_body(Part::BodyMultipart);
        }
        self.without_key(KEY_RULE)
    }

    /// See [`sent_key::decide`].
    fn by_sent_key(&self, operations: &[Asked], is_plain: bool) -> Option<Decision> {
        let decision = sent_key::decide(self.header.as_ref()?, operations, is_plain)?;
        let mut decision = self.bounds.apply(decision, words::is_absent);
        if let Decision::Track(tracking) = &mut decision {
            tracking.retention_ms = Some(sent_key::RETENTION_MS);
        }
        Some(decision)
    }

    /// A key from the whole body, and from the URL's query, which may have the document or its variables.
    fn by_body(&self, body: Part) -> Decision {
        let parts =
            vec![Part::Text("graphql".into()), Part::Text("body".into()), body, Part::Query];
        self.bounds.apply(track(KeySource::Derived(parts)), words::is_absent)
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

/// The SHA-256 of a document in hexadecimal. For a text above `TEXT_BYTES_MAX`, the hashes of its pieces.
fn text_hash(text: &str) -> String {
    if text.len() <= TEXT_BYTES_MAX {
        return tools::hex(&tools::sha256(text.as_bytes()));
    }
    text.as_bytes().chunks(TEXT_BYTES_MAX).map(|piece| tools::hex(&tools::sha256(piece))).collect()
}

/// Adds the account to a key, and to its alternative after `or`.
fn add_account(parts: &mut Vec<Part>) {
    if let Some(at) = parts.iter().position(|part| *part == or()) {
        parts.insert(at, account());
    }
    parts.push(account());
}

impl Plugin for GraphQl {
    fn configure(config: &str) -> Result<(Self, Manifest), Vec<Problem>> {
        let plugin = Self::read(config)?;
        let manifest = manifest("graphql", env!("CARGO_PKG_VERSION")).reads_body();
        let mut manifest = plugin.bounds.needed(manifest);
        manifest = match plugin.every_mutation {
            true => manifest.decodes_body().asks_for("a GraphQL mutation"),
            false => manifest.asks_for("a GraphQL mutation that has a name, not in a batch"),
        };
        Ok((plugin, manifest))
    }

    fn derive(&self) -> Result<Decision, String> {
        let mut decision = match read::asked_at("") {
            Ok(asked) if asked.intent(&self.mutations) != Intent::Nothing => {
                self.decide_plain(&asked)
            }
            // The body has no operation at its top level, so it may be a batch.
            Ok(_) => match read::batch() {
                Ok(batch) if !batch.is_empty() => self.decide_batch(&batch),
                batch => self.decide_other(batch.is_err()),
            },
            Err(InDoubt) => self.decide_other(true),
        };
        if self.accounts
            && let Decision::Track(Tracking { key: KeySource::Derived(parts), .. }) = &mut decision
        {
            add_account(parts);
        }
        Ok(decision)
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
    fn with_every_mutation_the_hash_of_a_text_replaces_its_missing_name() {
        let every = r#"{"every_mutation":true}"#;
        let text = Some("mutation { pay }");
        let (made, _) = tracked(every, &asked(None, text, None));
        assert!(made.contains(&Part::Text("hash of mutation { pay }".into())), "{made:?}");
        assert_eq!(tracked(every, &asked(Some(""), text, None)).0, made);
    }

    #[test]
    fn mistakes_are_named() {
        let config = r#"{"variables":["id"],"mutations":["", "a*b*", "Pay"]}"#;
        let problems = GraphQl::read(config).expect_err("mistakes");
        let places: Vec<&str> = problems.iter().map(|problem| problem.at.as_str()).collect();
        assert_eq!(places, ["/variables/0", "/mutations/0", "/mutations/1"]);
    }
}
