//! The exported types that the product has outgrown, as another program uses them.

#![allow(deprecated, reason = "the released types must keep working")]

use std::fs;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use oncegate_policy::{
    Component, Environment, FingerprintMode, OldRuleUse, PathRefusal, ScopeSource, Source,
    StoreUrl, definitions, load, loading, process, reads_webhook_ids, routes, store_section,
};
use tempfile::TempDir;

use crate::support::policy_with;

const OVERLAP: &str = "fingerprint = { mode = 'json', ignore = ['/at'], headers = ['X-Account'] }
overlap = { until = '2099-01-01T00:00:00Z', fingerprint.mode = 'multipart' }";

const DEFINITIONS: &str = "
[upstream.out]
endpoints = ['http://127.0.0.1:9002']
forwarded_headers = false
[auth.service]
forward = { upstream = 'u', path = '/who', principal = 'X-User' }
[auth.token]
jwt = { keys = { upstream = 'out', path = '/keys' }, issuer = 'i', audience = 'a', algorithms = ['ES256'] }
[plugin.remote]
component = 'https://plugins.example/a.wasm'
[plugin.hook]
component = 'builtin:webhook-id'
config = { style = 'stripe' }
[[route]]
operation = 'order'
match = { methods = ['POST'], path = '/order' }
upstream = 'out'
key = ['k']
scope = { header = 'X-Key', cookie = 'sid' }
overlap = { until = '2099-01-01T00:00:00Z', scope = { auth = 'service' } }";

fn written(lines: &str) -> (Source, TempDir) {
    let directory = tempfile::tempdir().expect("a directory");
    let path = directory.path().join("a.toml");
    fs::write(&path, policy_with(lines)).expect("written");
    (Source { path, env: Environment::default() }, directory)
}

#[test]
fn a_released_configuration_keeps_the_settings_that_it_has_no_field_for() {
    for lines in [
        OVERLAP,
        DEFINITIONS,
        "receipts = true\n[store]\nurl = 'redis://cache:6379'",
        "only_consecutive = true\nkeep_undelivered = '10m'\nscope_fallback = 'X-Other'",
    ] {
        let (source, _directory) = written(lines);
        let own = loading::load(&source).expect("valid");
        let converted = loading::LoadedConfig::from(&load(&source).expect("valid"));
        assert_eq!(converted.settings, own.settings);
        assert_eq!(converted.policy.routes, own.policy.routes);
        assert_eq!(converted.policy.upstreams, own.policy.upstreams);
        assert_eq!(converted.policy.auths, own.policy.auths);
        assert_eq!(converted.policy.plugins, own.policy.plugins);
    }
}

#[test]
fn what_a_program_changes_in_a_released_configuration_reaches_the_gateway() {
    let (source, _directory) = written("receipts = true");
    let mut loaded = load(&source).expect("valid");
    let before = loaded.settings.clone();
    loaded.settings.store.url = StoreUrl::Redis("redis://cache:6379".to_owned());
    assert_eq!(before.needs_restart(&loaded.settings), ["store"]);
    let route = Arc::get_mut(&mut loaded.policy.routes[0]).expect("not shared");
    route.guard.as_mut().expect("a guard").lease = Duration::from_secs(7);

    let own = loading::LoadedConfig::from(&loaded);
    assert_eq!(own.settings.store.address.place(), "redis://cache:6379");
    let guard = own.policy.routes[0].guard.as_ref().expect("a guard");
    assert_eq!((guard.lease.as_secs(), guard.receipts), (7, true));
}

#[test]
fn a_released_policy_finds_and_describes_its_routes() {
    let rest = "[[route]]\noperation = 'rest'\nmatch = { path = '/{*rest}' }\nupstream = 'u'";
    let (source, _directory) = written(&format!("{OVERLAP}\nmissing_scope = 'forward'\n{rest}"));
    let policy = load(&source).expect("valid").policy;
    let other = policy.route("", "POST", "/other").expect("a route");
    assert_eq!(other.params, [("rest".to_owned(), "other".to_owned())]);
    assert_eq!(policy.resolve("", "POST", "//pay").err(), Some(PathRefusal::OtherRoute));
    let resolved = policy.resolve("", "POST", "/p%61y").expect("accepted");
    assert_eq!(resolved.filed.as_deref(), Some("/pay"));

    let route = resolved.matched.expect("a route").route;
    let guard = route.guard_for("POST").expect("a guard");
    assert!(guard.forwards_without_scope());
    assert!(
        matches!(&guard.fingerprint.mode, FingerprintMode::Json { ignore } if ignore.len() == 1)
    );
    let (old, usage) = route.old_keys(SystemTime::now).expect("an overlap");
    assert_eq!((&old.fingerprint.mode, usage), (&FingerprintMode::Multipart, OldRuleUse::Fully));
    assert_eq!(route.exceptions()[0].setting, r#"missing_scope = "forward""#);
}

#[test]
fn the_released_loaders_refuse_a_postgres_store() {
    let (source, _directory) = written("[store]\nurl = 'postgres://app@127.0.0.1/shop'");
    let store = loading::load(&source).expect("valid").settings.store;
    assert!(matches!(store.address, process::StoreAddress::Postgres(_)));
    let whole = load(&source).expect_err("refused");
    assert!(whole.watched().contains(&source.path));
    for problems in [whole, store_section(Some(&source.path), &source.env).expect_err("refused")] {
        assert!(problems.to_string().contains("store.url: names a PostgreSQL"), "{problems}");
    }
}

#[test]
fn the_released_loaders_refuse_a_mode_that_their_types_cannot_express() {
    let directory = tempfile::tempdir().expect("a directory");
    let path = directory.path().join("a.toml");
    let old = "overlap = { until = '2099-01-01T00:00:00Z', fingerprint.mode = 'media-type' }";
    for (lines, is_refused) in [
        ("fingerprint.mode = 'json'", false),
        ("fingerprint.mode = 'media-type'", true),
        (old, true),
    ] {
        fs::write(&path, policy_with(lines)).expect("written");
        let source = Source { path: path.clone(), env: Environment::default() };
        for error in [load(&source).err(), oncegate_policy::load_policy_set(&path).err()] {
            let names_mode = error.map(|problems| problems.to_string().contains("media-type"));
            assert_eq!(names_mode, is_refused.then_some(true), "{lines}");
        }
    }
}

#[test]
fn cookies_downloads_and_principals_keep_their_released_form() {
    let (source, _directory) = written(DEFINITIONS);
    let policy = load(&source).expect("valid").policy;
    let guard = policy.routes[1].guard.as_ref().expect("a guard");
    assert_eq!(guard.scope, ScopeSource::Header("x-key;sid".to_owned()));
    assert_eq!(guard.auths().collect::<Vec<_>>(), ["service"]);
    assert!(Arc::ptr_eq(&policy.routes[1].upstream, &policy.upstreams["out"]));

    let address = "https://plugins.example/a.wasm";
    assert_eq!(policy.plugins["remote"].component, Component::File(address.into()));
    assert_eq!(policy.plugins["remote"].component.address(), Some(address));
    assert_eq!(["hook", "k"].map(|name| reads_webhook_ids(&policy.plugins[name])), [true, false]);
    assert_eq!(policy.auths["service"].proof.principal(), "header x-user of u");
}

#[test]
fn a_principal_in_json_keeps_its_stored_texts_and_has_no_released_form() {
    let (source, _directory) = written(&DEFINITIONS.replace("X-User", "json:/id"));
    let policy = loading::load(&source).expect("valid").policy;
    let method = &policy.auths["service"].proof;
    assert_eq!(method.principal(), "field /id of u/who");
    let definitions::AuthMethod::Forward(forward) = method else { panic!("{method:?}") };
    assert_eq!(routes::ProfileText::profile_text(&forward.principal), r#""""#);
    let problems = load(&source).expect_err("refused").to_string();
    assert!(problems.contains("auth.service.forward.principal: is a JSON field"), "{problems}");
}
