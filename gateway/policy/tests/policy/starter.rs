//! The policies that `oncegate init` writes, and the settings that they need.

use oncegate_policy::starter::{Api, Caller, Starter, Write, parse_upstream};
use oncegate_policy::{Edition, LoadedConfig, PathPattern};
use proptest::prelude::*;

use crate::support::{BASE, ROUTE, load_valid, policy_with, problems};

const KEY: &str = "AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8=";

fn starter(api: &str, caller: &str) -> Result<Starter, String> {
    Ok(Starter {
        upstream: parse_upstream("http://app:3000")?,
        listen: None,
        api: api.parse::<Api>()?,
        caller: caller.parse::<Caller>()?,
        sender: "standard",
        operations: None,
    })
}

#[track_caller]
fn load(starter: &Starter) -> LoadedConfig {
    let text = starter.policy(KEY).unwrap_or_else(|error| panic!("{error}: {starter:?}"));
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
            let loaded = load(&starter(&api, caller).expect("valid"));
            assert_eq!(loaded.policy.editions.chosen, Edition::Second);
            for (method, path) in
                [("GET", "/"), ("POST", "/a/b"), ("DELETE", "/mcp"), ("MKCOL", "/api")]
            {
                assert!(loaded.policy.route("h", method, path).is_some(), "{api}: {method} {path}");
            }
        }
    }
}

#[test]
fn an_answer_that_cannot_give_a_good_policy_is_refused() {
    for (api, caller, expected) in [
        ("form", "anyone", "did you mean `forms`?"),
        ("json,grpc", "anyone", "must have grpc alone"),
        ("json:/,forms", "anyone", "has two kinds at \"/\""),
        ("json:api", "anyone", "must begin with `/`"),
        ("json", "cookie:id=secret", "only the name of the cookie"),
        ("json", "anyone,cookie:id", "must be `authorization`"),
        ("json", "header:X-Forwarded-For", "would not be safe"),
    ] {
        let error =
            starter(api, caller).and_then(|starter| starter.policy(KEY)).expect_err(expected);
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
    let loaded = load(&Starter {
        operations: Some(writes.into()),
        ..starter("json", "anyone").expect("valid")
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
        if let Ok(starter) = starter(&format!("mcp:/{path}"), &format!("cookie:{name}")) {
            let loaded = load(&starter);
            let route = &loaded.policy.routes[0];
            prop_assert_eq!(route.matcher.path.as_str(), format!("/{}", path.trim_end()));
            prop_assert_eq!(route.guard.as_ref().and_then(|guard| guard.scope.cookie()), Some(name.trim()));
        }
    }
}
