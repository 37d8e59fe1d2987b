//! Remembers who has resolved the unknown outcome of a key, for operators who look at it later. No decision
//! reads this.
//!
//! A record has no room for a name, and a freed key has no record. So the latest resolutions are kept in the
//! store's metadata, one JSON line each, in a fixed number of values (*buckets*). One value for each key would
//! have no bound, and `oncegate store copy` copies values one by one. The audit log is the complete list.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::join_all;
use oncegate_core::{Identity, Timestamp, unhex};
use oncegate_store::Error;
use oncegate_store::metadata_names::RESOLVERS_PREFIX;
use serde::{Deserialize, Serialize};

use super::metadata;
use super::metered::MeteredStore;

/// How long a resolution is shown.
const KEPT: Duration = Duration::from_secs(30 * 24 * 3600);
const BUCKETS: u8 = 64;
/// Beyond this, a bucket drops its oldest lines. All buckets together hold about 10,000 resolutions.
const BUCKET_LINES_MAX: usize = 160;

/// One resolution. The operator's note is left out, because metadata is not sealed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Resolved {
    pub(crate) outcome: String,
    /// `operator` or `probe`.
    pub(crate) source: String,
    pub(crate) by: String,
    /// In microseconds since 1970.
    pub(crate) at: u64,
    /// The fence of the record that was resolved. An unreadable record has none.
    pub(crate) fence: Option<u64>,
}

/// The bucket of the identities with this first byte.
fn bucket_of(first_byte: u8) -> String {
    format!("{RESOLVERS_PREFIX}{:02x}", first_byte % BUCKETS)
}

/// Call it after the store has confirmed the resolutions. A failure is counted, and loses only the names.
pub(crate) async fn remember(store: &MeteredStore, resolutions: Vec<(Identity, Resolved)>) {
    let mut added = BTreeMap::<String, Vec<String>>::new();
    for (identity, resolved) in &resolutions {
        added.entry(bucket_of(identity.0[0])).or_default().push(line_of(identity, resolved));
    }
    let mut updates = Vec::new();
    for (name, lines) in &added {
        updates.push(append(store, name, lines));
    }
    join_all(updates).await;
}

async fn append(store: &MeteredStore, name: &str, lines: &[String]) {
    let _counted = metadata::update(store, name, KEPT, |old| Some(with_lines(old, lines))).await;
}

/// The latest resolution of this identity, if it is still known.
pub(crate) async fn latest(
    store: &MeteredStore,
    identity: &Identity,
    now: Timestamp,
) -> Result<Option<Resolved>, Error> {
    Ok(store
        .metadata(&bucket_of(identity.0[0]))
        .await?
        .and_then(|bucket| find(&bucket, identity, now)))
}

/// The identities that begin with these lower-case digits, and whose resolution is still known.
pub(crate) async fn beginning_with(
    store: &MeteredStore,
    first_byte: u8,
    digits: &str,
) -> Result<Vec<Identity>, Error> {
    let bucket = store.metadata(&bucket_of(first_byte)).await?.unwrap_or_default();
    let text = String::from_utf8_lossy(&bucket);
    let lines = text.lines().filter(|line| line.starts_with(digits));
    Ok(lines.filter_map(identity_in).collect())
}

fn identity_in(line: &str) -> Option<Identity> {
    let (digits, _) = line.split_once(' ')?;
    Some(Identity(unhex(digits)?.try_into().ok()?))
}

fn line_of(identity: &Identity, resolved: &Resolved) -> String {
    format!("{} {}", identity.to_hex(), serde_json::to_string(resolved).unwrap_or_default())
}

fn with_lines(bucket: Option<&[u8]>, added: &[String]) -> Vec<u8> {
    let old = String::from_utf8_lossy(bucket.unwrap_or_default());
    let lines: Vec<&str> = old.lines().chain(added.iter().map(String::as_str)).collect();
    lines[lines.len().saturating_sub(BUCKET_LINES_MAX)..].join("\n").into_bytes()
}

fn find(bucket: &[u8], identity: &Identity, now: Timestamp) -> Option<Resolved> {
    let text = String::from_utf8_lossy(bucket);
    let digits = identity.to_hex();
    let json = text.lines().rev().find_map(|line| line.strip_prefix(&digits))?;
    let resolved: Resolved = serde_json::from_str(json).ok()?;
    (now < Timestamp(resolved.at).after(KEPT)).then_some(resolved)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn by(name: &str) -> Resolved {
        let outcome = "completed".to_owned();
        let source = "operator".to_owned();
        Resolved { outcome, source, by: name.to_owned(), at: 5, fence: Some(7) }
    }

    #[test]
    fn the_latest_resolution_is_found_until_it_expires_or_gives_way() {
        let own = Identity([1; 32]);
        let other = Identity([2; 32]);
        let now = Timestamp(5);
        let lines = [line_of(&own, &by("ana")), line_of(&own, &by("bo\n\""))];
        let bucket = with_lines(Some(b"\xff damaged"), &lines);
        assert_eq!(find(&bucket, &own, now), Some(by("bo\n\"")));
        assert_eq!(find(&bucket, &other, now), None);
        assert_eq!(find(&bucket, &own, now.after(KEPT)), None);

        let more = vec![line_of(&other, &by("cy")); BUCKET_LINES_MAX];
        assert!(find(&with_lines(Some(&bucket), &more[1..]), &own, now).is_some());
        assert_eq!(find(&with_lines(Some(&bucket), &more), &own, now), None);
    }
}
