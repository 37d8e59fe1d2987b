//! The policies that `oncegate init` writes, and the settings that they need.

use std::collections::HashMap;

use oncegate_policy::init::{
    Api, Caller, NewSecrets, RECIPES, Setup, Write, first_policy, needs_caller, parse_upstream,
};
use oncegate_policy::loading::LoadedConfig;
use oncegate_policy::matching::PathPattern;
use proptest::prelude::*;

use crate::support::{BASE, ROUTE, load_valid, policy_with, problems};

const KEY: &str = "AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8=";

fn setup_of(api: &str, caller: &str) -> Result<Setup, String> {
    Ok(Setup {
        upstream: parse_upstream("http://app:3000")?,
        listen: None,
        api: api.parse::<Api>()?,
        caller: Some(caller.parse::<Caller>()?),
        user_check: None,
        tenant: Vec::new(),
        sender: "standard",
        key_header: None,
        operations: None,
        declared_key_headers: HashMap::new(),
        receipts: Vec::new(),
        store: None,
        replaced: None,
    })
}

fn secrets() -> NewSecrets {
    NewSecrets { sealing_key: KEY.to_owned(), fingerprint: KEY.to_lowercase() }
}

#[track_caller]
fn load(setup: &Setup) -> LoadedConfig {
    let policy = first_policy(setup, &secrets());
    let text =
        policy.unwrap_or_else(|error| panic!("{error}: {:?}, {:?}", setup.api, setup.caller)).text;
    let loaded = load_valid(&[("oncegate.toml", &text)], &[]);
    assert_eq!(loaded.policy.warnings, [], "{text}");
    loaded
}

fn operation_of(loaded: &LoadedConfig, method: &str, path: &str) -> String {
    loaded.policy.route("h", method, path).expect("a route").route.operation.to_string()
}

#[test]
fn every_combination_loads_without_a_warning_and_has_a_route_for_every_request() {
    let kinds = ["json", "forms", "webhooks", "graphql", "mcp"];
    let subset = |bits: u32| {
        let chosen = kinds.iter().enumerate().filter(|(n, _)| bits >> n & 1 == 1);
        chosen.map(|(_, kind)| *kind).collect::<Vec<_>>().join(",")
    };
    let others =
        ["grpc", "grpc:/shop.Orders", "json:/v1/", "forms:/admin", "graphql:/", "webhooks:/"];
    for api in (1..32).map(subset).chain(others.map(str::to_owned)) {
        for caller in
            ["authorization", "header:X-Api-Key", "cookie:id", "authorization,cookie:id", "anyone"]
        {
            let loaded = load(&setup_of(&api, caller).expect("valid"));
            for (method, path) in
                [("GET", "/"), ("POST", "/a/b"), ("DELETE", "/mcp"), ("MKCOL", "/api")]
            {
                assert!(loaded.policy.route("h", method, path).is_some(), "{api}: {method} {path}");
            }
        }
    }
}

/// The conventions of `docs/internals/extending.md`, on which `init` relies.
#[test]
fn every_recipe_fits_each_caller_another_path_and_any_other_recipe() {
    let callers =
        ["authorization", "header:X-Api-Key", "cookie:id", "authorization,cookie:id", "anyone"];
    let joinable = |name: &&str| !["grpc", "outbound"].contains(name);
    for recipe in RECIPES {
        let (name, summary) = (recipe.name, recipe.summary());
        assert!((10..=76).contains(&summary.len()) && !summary.ends_with('.'), "{name}: {summary}");
        for caller in callers {
            let loaded = load(&setup_of(&format!("{name}:/moved"), caller).expect("valid"));
            for route in loaded.policy.routes.iter().filter(|route| route.guard.is_some()) {
                assert!(route.matcher.path.as_str().starts_with("/moved"), "{name}: {route:?}");
            }
            assert_eq!(operation_of(&loaded, "POST", "/other"), "everything-else", "{name}");
        }
        // The recipes of one webhook route are alternatives, and share its names.
        let others =
            RECIPES.iter().map(|other| other.name).filter(|other| !other.starts_with(name));
        for other in others.filter(|other| *other > name && joinable(other) && joinable(&name)) {
            let loaded =
                load(&setup_of(&format!("{name}:/a,{other}:/b"), "authorization").expect("valid"));
            let alone = load(&setup_of(&format!("{other}:/b"), "authorization").expect("valid"));
            let timeout = |loaded: &LoadedConfig| {
                let mut routes = loaded.policy.routes.iter();
                routes
                    .find(|route| route.matcher.path.as_str().starts_with("/b"))
                    .map(|route| route.upstream.timeout)
            };
            assert_eq!(
                timeout(&loaded),
                timeout(&alone),
                "{name} has changed the upstream of {other}"
            );
        }
    }
}

#[test]
fn a_recipe_that_knows_its_caller_keeps_its_scope() {
    let outbound = setup_of("outbound", "anyone").expect("valid");
    assert!(!needs_caller(&outbound.api) && needs_caller(&"webhooks,json".parse().expect("valid")));
    let setup = Setup { caller: None, ..outbound };
    let policy = first_policy(&setup, &secrets()).expect("a policy");
    let guard = policy.loaded.policy.routes[0].guard.as_ref().expect("a guard");
    assert_eq!(guard.scope.header(), Some("authorization"));
}

#[test]
fn an_upstream_may_be_written_without_its_scheme() {
    for (text, expected) in [
        ("localhost:3000", Some("http://localhost:3000")),
        ("[::1]:81/", Some("http://[::1]:81")),
        ("api.example.com:443", Some("https://api.example.com:443")),
        ("localhost", None),
        (":3000", None),
        ("localhost:3000/api", None),
        ("ftp://localhost:21", None),
        ("me:secret@localhost:3000", None),
    ] {
        let parsed = parse_upstream(text).map(|endpoint| endpoint.to_string());
        assert_eq!(parsed.as_deref().ok(), expected, "{text}");
        assert!(!parsed.is_err_and(|rule| rule.contains("secret")), "{text}");
    }
}

#[test]
fn a_new_policy_for_forms_has_a_secret_and_a_replacement_gets_no_other() {
    let has_secret = |api: &str, replaced: Option<&str>| {
        let mut setup = setup_of(api, "cookie:id").expect("valid");
        setup.replaced = replaced.map(str::to_owned);
        load(&setup).settings.secrets.fingerprint.is_some()
    };

    assert!(has_secret("forms", None) && has_secret("forms,json", None));
    assert!(!has_secret("json", None));
    assert!(!has_secret("forms", Some("[store]\nnamespace = 'n'\n")));
}

#[test]
fn what_finds_and_opens_records_is_kept_from_the_replaced_file() {
    const OLD_KEY: &str = "BBECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8=";
    let replace = |api: &str, old: &str| {
        let mut setup = setup_of(api, "cookie:id").expect("valid");
        (setup.store, setup.replaced) = (Some("embedded:/new".to_owned()), Some(old.to_owned()));
        first_policy(&setup, &secrets())
    };
    let dotted = format!(
        "store.url = 'redis://127.0.0.1:9'\nsealing = {{ current = 'a' }}\nsealing_keys.a = '{OLD_KEY}'\n"
    );
    // Also if the new policy would need no key: the stored responses do.
    for api in ["forms", "json"] {
        let policy = replace(api, &dotted).expect("a policy");
        let settings = load_valid(&[("oncegate.toml", &policy.text)], &[]).settings;
        assert_eq!(settings.store.address.place(), "redis://127.0.0.1:9");
        assert_eq!(settings.sealing.current.as_deref(), Some("a"));
        assert!(policy.has_secret && policy.text.contains(OLD_KEY) && !policy.text.contains(KEY));
    }
    let key_is_in_the_environment = "[store]\nnamespace = 'n'\n[sealing]\ncurrent = 'first'\n";
    let policy = replace("forms", key_is_in_the_environment).expect("a policy");
    assert!(!policy.text.contains("sealing_keys"), "{}", policy.text);
    let environment = [("ONCEGATE_SEALING_KEYS__FIRST", OLD_KEY)];
    let store = load_valid(&[("oncegate.toml", &policy.text)], &environment).settings.store;
    assert_eq!((store.address.place().as_str(), store.namespace.as_str()), ("embedded:/new", "n"));

    let error =
        replace("forms", &format!("[sealing_keys]\nfirst = '{OLD_KEY}")).err().expect("refused");
    assert!(error.contains("cannot be kept") && !error.contains(OLD_KEY), "{error}");
}

#[test]
fn a_response_that_cannot_give_a_good_policy_is_refused() {
    for (api, caller, expected) in [
        ("form", "anyone", "did you mean `forms`?"),
        ("json,grpc", "anyone", "must have grpc alone"),
        ("outbound,mcp", "anyone", "must have outbound alone"),
        ("json:/,forms", "anyone", "has two kinds at \"/\""),
        ("json:api", "anyone", "must begin with `/`"),
        ("json", "cookie:id=secret", "only the name of the cookie"),
        ("json", "anyone,cookie:id", "must be `authorization`"),
        ("json", "header:X-Forwarded-For", "would not be safe"),
    ] {
        let error = setup_of(api, caller)
            .and_then(|setup| Ok(first_policy(&setup, &secrets())?.text))
            .expect_err(expected);
        assert!(error.contains(expected) && !error.contains("secret"), "{error}");
    }
}

#[test]
fn operations_get_distinct_names_and_equal_shapes_share_a_route() {
    let long = "x".repeat(80);
    let writes =
        [("a/b\n\"", "/a/{x}"), ("other", "/a/:y"), ("a b", "/b"), ("é", "/c"), (&long, "/d")];
    let writes = writes.map(|(name, path)| Write {
        name: name.to_owned(),
        method: "POST".to_owned(),
        path: PathPattern::parse(path).expect("a pattern"),
    });
    let loaded = load(&Setup {
        operations: Some(writes.into()),
        ..setup_of("json", "anyone").expect("valid")
    });
    let names = ["/a/1", "/b", "/c", "/d", "/e"].map(|path| operation_of(&loaded, "POST", path));
    assert_eq!(
        names,
        ["a-b", "a-b-2", "write-3", &format!("{}-4", &long[..56]), "everything-else"]
    );
}

#[test]
fn variants_of_a_path_are_taken_only_from_less_specific_unguarded_routes() {
    let route = |name: &str, matching: &str, guard: &str| {
        format!(
            "[[route]]\noperation = \"{name}\"\nmatch = {{ {matching} }}\nupstream = \"u\"\n{guard}\n"
        )
    };
    let guard = "key = [\"k\"]\nscope = \"shared\"";
    let policy = [
        BASE.to_owned(),
        route("pay", r#"methods = ["POST"], path = "/Pay/{id}", variants = true"#, guard),
        route("api", r#"path = "/api/{*rest}", variants = true"#, guard),
        route("own", r#"path = "/API/{*rest}""#, guard),
        route("files", r#"path = "/api/files/{*rest}""#, ""),
        route("rest", r#"path = "/{*rest}""#, ""),
    ];
    let loaded = load_valid(&[("a.toml", &policy.concat())], &[]);
    for (method, path, expected) in [
        ("POST", "/pay/A/", "pay"),
        ("PUT", "/pay/A", "rest"),
        ("POST", "/pay/A/b", "rest"),
        ("POST", "/Api", "api"),
        ("POST", "/API/a", "own"),
        ("POST", "/api/files/a", "files"),
    ] {
        assert_eq!(operation_of(&loaded, method, path), expected, "{method} {path}");
    }
    let matched = loaded.policy.route("h", "POST", "/PAY/A/").expect("a route");
    assert_eq!(matched.params, [("id".to_owned(), "A".to_owned())]);
    let unguarded = [BASE, &route("rest", r#"path = "/a", variants = true"#, "")].concat();
    assert!(problems(&[("a.toml", &unguarded)], &[]).contains("match.variants: needs `key`"));
}

#[test]
fn stable_scope_ends_only_the_warning_about_refreshed_tokens() {
    for (header, line, warnings) in [
        ("Authorization", "", 1),
        ("Authorization", "stable_scope = true", 0),
        ("X-Real-Ip", "stable_scope = true", 1),
    ] {
        let policy = policy_with(line).replace("X-Api-Key", header);
        assert_eq!(
            load_valid(&[("a.toml", &policy)], &[]).policy.warnings.len(),
            warnings,
            "{header} {line}"
        );
    }
}

#[test]
fn missing_scope_is_an_exception_to_the_promise_and_needs_a_header() {
    let line = "missing_scope = \"forward\"";
    let loaded = load_valid(&[("a.toml", &policy_with(line))], &[]);
    assert_eq!(loaded.policy.routes[0].exceptions()[0].setting, line);
    let shared = [BASE, &ROUTE.replace("{ header = \"X-Api-Key\" }", "\"shared\""), line].concat();
    assert!(
        problems(&[("a.toml", &shared)], &[])
            .contains("missing_scope: needs a scope by a header or a cookie")
    );
}

proptest! {
    #[test]
    fn fuzz_what_the_operator_types_stays_text(path in "[a-z\"'\\\\#= \n{}\\]]{1,6}", name in "[a-z\"'#$\n]{1,6}") {
        if let Ok(setup) = setup_of(&format!("mcp:/{path}"), &format!("cookie:{name}")) {
            let loaded = load(&setup);
            let route = &loaded.policy.routes[0];
            prop_assert_eq!(route.matcher.path.as_str(), format!("/{}", path.trim_end()));
            prop_assert_eq!(route.guard.as_ref().and_then(|guard| guard.scope.cookie()), Some(name.trim()));
        }
    }
}
