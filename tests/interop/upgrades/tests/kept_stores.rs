//! Runs the current program on the stores that each release has written. Fails if an identity or
//! fingerprint has changed.

use oncegate_upgrades::features;
use oncegate_upgrades::fixtures::Fixtures;
use oncegate_upgrades::release::Release;

/// Every kept store has more kinds than this.
const KINDS_MIN: usize = 150;

/// Runs a check for each of these releases, and fails with all kinds that do not pass.
async fn check(releases: Vec<Release>, check: impl AsyncFn(Fixtures) -> (usize, Vec<String>)) {
    assert!(!releases.is_empty());
    let mut failures = Vec::new();
    for release in releases {
        let (passed, failed) = check(Fixtures::open(&release)).await;
        assert!(passed + failed.len() > KINDS_MIN, "{}: only {passed} kinds", release.version);
        failures.extend(failed.iter().map(|line| format!("{}: {line}", release.version)));
    }
    assert!(failures.is_empty(), "{}\n{} kinds fail", failures.join("\n"), failures.len());
}

fn both_ways() -> Vec<Release> {
    Release::all().into_iter().filter(|release| release.both_ways).collect()
}

/// Retries every request of a kept store. The latest release has its own test, which runs in parallel.
macro_rules! retries {
    ($name:ident, $setup:literal) => {
        mod $name {
            use super::*;

            #[tokio::test]
            async fn latest_release() {
                let latest = Release::all().pop().into_iter().collect();
                check(latest, async |kept| kept.retry($setup).await).await;
            }

            #[tokio::test]
            async fn earlier_releases() {
                let mut earlier = Release::all();
                earlier.pop();
                check(earlier, async |kept| kept.retry($setup).await).await;
            }
        }
    };
}

retries!(every_record_in_the_embedded_store_of_a_release_is_found, "embedded");
retries!(every_sealed_record_of_a_release_is_found, "redis-sealed-two-secrets");
retries!(every_record_of_a_release_is_found_when_the_secret_is_replaced_too, "secret-replaced");

#[tokio::test]
async fn every_record_in_the_postgres_store_of_a_release_is_found() {
    let releases = Release::all().into_iter().filter(Release::has_postgres).collect();
    check(releases, async |kept| kept.retry("postgres").await).await;
}

#[tokio::test]
async fn requests_get_the_identities_and_fingerprints_that_releases_gave_them() {
    check(both_ways(), async |kept| kept.compare_filing("secret-replaced").await).await;
}

#[tokio::test]
async fn sealed_records_under_two_secrets_are_filed_as_releases_filed_them() {
    check(both_ways(), async |kept| kept.compare_filing("redis-sealed-two-secrets").await).await;
}

/// Retries the streams, the receipts in doubt and the guests' requests of each release on one kind of store.
async fn check_features(setup: &str) {
    let mut failures = Vec::new();
    for release in Release::all() {
        if setup == "postgres" && !release.has_postgres() {
            continue;
        }
        let (passed, failed) = features::retry_kept(&release, setup).await;
        assert!(passed + failed.len() > 0, "{} has no cases", release.version);
        failures.extend(failed.iter().map(|line| format!("{}: {line}", release.version)));
    }
    assert!(failures.is_empty(), "{}\n{} cases fail", failures.join("\n"), failures.len());
}

#[tokio::test]
async fn streams_receipts_and_guests_in_the_embedded_store_of_a_release_are_found() {
    check_features("embedded").await;
}

#[tokio::test]
async fn sealed_streams_receipts_and_guests_of_a_release_are_found() {
    check_features("redis-sealed-two-secrets").await;
}

#[tokio::test]
async fn streams_receipts_and_guests_in_the_postgres_store_of_a_release_are_found() {
    check_features("postgres").await;
}
