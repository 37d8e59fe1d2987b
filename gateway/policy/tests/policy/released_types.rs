//! The exported types that the product has outgrown, as another program uses them.

#![allow(deprecated, reason = "the released types must keep working")]

use std::fs;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use oncegate_policy::{
    Environment, FingerprintMode, OldRuleUse, PathRefusal, Source, StoreUrl, internal, load,
    store_section,
};
use tempfile::TempDir;

use crate::support::policy_with;

const OVERLAP: &str = "fingerprint = { mode = 'json', ignore = ['/at'], headers = ['X-Account'] }
overlap = { until = '2099-01-01T00:00:00Z', fingerprint.mode = 'multipart' }";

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
        "receipts = true\n[store]\nurl = 'redis://cache:6379'",
        "only_consecutive = true\nkeep_undelivered = '10m'\nscope_fallback = 'X-Other'",
    ] {
        let (source, _directory) = written(lines);
        let own = internal::load(&source).expect("valid");
        let converted = internal::LoadedConfig::from(&load(&source).expect("valid"));
        assert_eq!(converted.settings, own.settings);
        assert_eq!(converted.policy.routes, own.policy.routes);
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

    let own = internal::LoadedConfig::from(&loaded);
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
    let store = internal::load(&source).expect("valid").settings.store;
    assert!(matches!(store.address, internal::StoreAddress::Postgres(_)));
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
