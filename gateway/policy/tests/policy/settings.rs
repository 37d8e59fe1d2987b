//! The settings sections, their environment variables and their secrets.

use std::time::Duration;

use oncegate_policy::process::StoreAddress;

use crate::support::{BASE, ROUTE, load_valid, policy_with, problems};

/// Envoy keeps an idle connection for an hour, other proxies for less.
#[test]
fn idle_clients_are_kept_for_longer_than_proxies_keep_their_connections() {
    let settings = load_valid(&[("a.toml", &policy_with(""))], &[]).settings;
    assert!(settings.listener.idle_timeout > Duration::from_secs(3_600));
}

/// Operations, MiB of bodies, MiB of responses, connections and plugin instances.
fn limits_within(memory: &str, written: &str) -> [usize; 5] {
    let env = [("ONCEGATE_OVERLOAD__MEMORY_LIMIT", memory)];
    let settings = load_valid(&[("a.toml", &policy_with(written))], &env).settings;
    [
        settings.overload.max_running,
        settings.overload.body_memory >> 20,
        settings.overload.answer_memory >> 20,
        settings.listener.max_connections,
        settings.plugin_limits.instances as usize,
    ]
}

#[test]
fn a_memory_limit_lowers_defaults_until_they_fit() {
    assert_eq!(limits_within("1GiB", ""), [1024, 128, 384, 2048, 3]);
    assert_eq!(limits_within("64GiB", ""), [1024, 256, 768, 4096, 32]);
    for mib in [384, 500, 512, 2048, 3000, 8192] {
        let [running, bodies, responses, connections, instances] =
            limits_within(&format!("{mib}MiB"), "");
        let most = running / 8 + bodies + responses + connections / 32 + instances * 64;
        assert!(most < mib, "{most} MiB of {mib}");
    }
    assert!(!limits_within("64MiB", "").contains(&0));
}

#[test]
fn a_memory_limit_changes_no_written_value() {
    let written = "[overload]\nmax_running = 1024\nbody_memory = \"1GiB\"\n\
                   [plugin_limits]\nmemory = \"16MiB\"\n";
    assert_eq!(limits_within("1GiB", written), [1024, 1024, 384, 2048, 12]);
}

#[test]
fn one_budget_sets_the_memory_for_bodies_and_for_responses() {
    for (written, budget, bodies, responses) in [
        ("[overload]\nfit_memory = false\n", None, 256, 256),
        ("[overload]\nmemory = \"64MiB\"\n", Some(64), 16, 48),
        ("[overload]\nmemory = \"4GiB\"\n", Some(4096), 1024, 3072),
        ("[overload]\nmemory = \"64MiB\"\nmemory_limit = \"8GiB\"\n", Some(64), 16, 48),
    ] {
        let found = load_valid(&[("a.toml", &policy_with(written))], &[]).settings.overload;
        assert_eq!(found.memory.map(|bytes| bytes >> 20), budget, "{written}");
        assert_eq!((found.body_memory >> 20, found.answer_memory >> 20), (bodies, responses));
    }
}

#[test]
fn the_plugin_cache_secret_defaults_to_the_fingerprint_secret() {
    let cache = "[plugin_cache]\ndirectory = \"compiled\"\n";
    let (own, shared) = (
        "secret = \"of the cache, alone\"\n",
        "[secrets]\nfingerprint = \"of all that is kept\"\n",
    );
    let check = |more: &str, expected: &str| {
        let loaded = load_valid(&[("a.toml", &format!("{cache}{more}{BASE}{ROUTE}"))], &[]);
        let kept = loaded.settings.plugin_cache.expect("a cache");
        assert_eq!(kept.secret.expose(), expected);
    };
    check(own, "of the cache, alone");
    check(shared, "of all that is kept");
    check(&format!("{own}{shared}"), "of the cache, alone");
}

#[test]
fn the_environment_overrides_files_and_files_override_defaults() {
    let settings = r#"
[store]
url = "redis://files:6379"
namespace = "from-file"
"#;
    let env = [
        ("ONCEGATE_STORE__URL", "rediss://env:6379"),
        ("ONCEGATE_STORE__PASSWORD", "0123456789"),
        ("ONCEGATE_STORE__ALLOW_EVICTION", "true"),
        ("ONCEGATE_LISTENER__MAX_CONNECTIONS", "10"),
        ("ONCEGATE_ADMIN__TOKEN", "a-token-of-sixteen-bytes"),
        ("ONCEGATE_SECRETS__FINGERPRINT", "0123456789abcdef"),
        ("ONCEGATE_SECRETS__PARTNER_A", "s"),
        ("ONCEGATE_SECRETS__EMPTY", ""),
        ("ONCEGATE_PORT", "tcp://10.0.0.1:80"),
        ("OTHER__THING", "x"),
    ];
    let loaded = load_valid(&[("a.toml", &(policy_with("") + settings))], &env);
    let settings = &loaded.settings;
    assert_eq!(settings.store.address, StoreAddress::Redis("rediss://env:6379".to_owned()));
    assert_eq!(settings.store.namespace, "from-file");
    assert_eq!(settings.store.timeout, Duration::from_secs(1));
    assert!(settings.store.allow_eviction);
    let password = settings.store.password.as_ref().expect("a password");
    assert_eq!(password.expose(), "0123456789");
    assert_eq!(settings.listener.max_connections, 10);
    assert!(settings.admin.token.is_some() && settings.secrets.fingerprint.is_some());
    let named: Vec<&String> = settings.secrets.named.keys().collect();
    assert_eq!(named, ["partner_a"]);
    let shown = format!("{loaded:?}");
    for secret in ["0123456789", "a-token-of-sixteen-bytes"] {
        assert!(!shown.contains(secret), "a secret is printed");
    }
}

#[test]
fn a_bad_variable_is_named_and_its_value_is_not_repeated() {
    let env = [
        ("ONCEGATE_STORE__URL", "mysql://db"),
        ("ONCEGATE_STORE__PASWORD", "hunter2"),
        ("ONCEGATE_STROE__TIMEOUT", "1s"),
        ("ONCEGATE_ADMIN__TOKEN", "hunter2"),
    ];
    assert_eq!(
        problems(&[("a.toml", &policy_with(""))], &env),
        "ONCEGATE_STROE__TIMEOUT: is not a section of the settings: `stroe`; did you mean `store`?\n\
         ONCEGATE_ADMIN__TOKEN: must have at least 16 bytes: a shorter secret can be guessed\n\
         ONCEGATE_STORE__PASWORD: is not a known key; did you mean `password`?\n\
         ONCEGATE_STORE__URL: must begin with \"embedded:\", \"postgres://\", \"redis://\", \"redis+sentinel://\" or \
         \"redis+cluster://\" (rediss for TLS), not \"mysql://db\""
    );
}

#[test]
fn sealing_keys_are_read_in_either_spelling_and_do_not_print_themselves() {
    let base64 = "CQkJCQkJCQkJCQkJCQkJCQkJCQkJCQkJCQkJCQkJCQk=";
    let digits = "07".repeat(32);
    let env = [
        ("ONCEGATE_SEALING_KEYS__NEW", base64),
        ("ONCEGATE_SEALING_KEYS__OLD", &digits),
        ("ONCEGATE_SEALING__CURRENT", "new"),
        ("ONCEGATE_SEALING__COMPRESS_ABOVE", "4KiB"),
    ];
    let loaded = load_valid(&[("a.toml", &policy_with(""))], &env);
    let sealing = &loaded.settings.sealing;
    assert_eq!(sealing.keys["new"].expose(), &[9; 32]);
    assert_eq!(sealing.keys["old"].expose(), &[7; 32]);
    assert_eq!(sealing.current.as_deref(), Some("new"));
    assert!(sealing.accept_unsealed);
    assert_eq!(sealing.compress_above, Some(4096));
    assert!(!format!("{loaded:?}").contains("9, 9"), "a key is printed");
    assert!(load_valid(&[("a.toml", &policy_with(""))], &[]).settings.sealing.current.is_none());
}

#[test]
fn a_bad_sealing_key_is_named_and_not_repeated() {
    let good = "07".repeat(32);
    let env = [
        ("ONCEGATE_SEALING_KEYS__GOOD", good.as_str()),
        ("ONCEGATE_SEALING_KEYS__TWIN", &good),
        ("ONCEGATE_SEALING_KEYS__SHORT", "0707"),
        ("ONCEGATE_SEALING__CURRENT", "ghost"),
    ];
    assert_eq!(
        problems(&[("a.toml", &policy_with(""))], &env),
        "ONCEGATE_SEALING_KEYS__SHORT: must be 32 random bytes, in base64 or in 64 hexadecimal \
         digits (`openssl rand -base64 32` makes one)\n\
         ONCEGATE_SEALING_KEYS__TWIN: must not be the same as another sealing key\n\
         ONCEGATE_SEALING__CURRENT: must be the name of a valid key in [sealing_keys], which has: \
         good"
    );
}

#[test]
fn settings_that_differ_name_the_sections_that_need_a_restart() {
    let one = load_valid(&[("a.toml", &policy_with(""))], &[]).settings;
    let two = load_valid(
        &[(
            "a.toml",
            &policy_with("[listener]\naddress = \"127.0.0.1:1\"\n[store]\nnamespace = \"n\""),
        )],
        &[],
    )
    .settings;
    assert_eq!(one.needs_restart(&one.clone()), Vec::<&str>::new());
    assert_eq!(one.needs_restart(&two), ["listener", "store"]);
}

#[test]
fn a_secret_of_the_wrong_type_is_not_repeated() {
    let secrets = policy_with("").replace("[upstream.u]", "secrets = \"hunter2\"\n[upstream.u]");
    let message = problems(&[("a.toml", &secrets)], &[]);
    assert_eq!(message, "a.toml: secrets: must be a table, not text");
    let message = problems(&[("a.toml", &policy_with("[admin]\ntoken = 12345"))], &[]);
    assert_eq!(message, "a.toml: admin.token: must be text");
}
