//! Finds out which changes of a request make no difference to a plugin.
//!
//! A *twin* is a copy of a sample request with exactly one change, such as another path. If it has the key and the
//! fingerprint of the original, it gets the original's response and does not run. The list of request parts that a
//! plugin returns for hashing cannot show this, because a plugin may put the path or the body into a text of its own.
//! So the plugin is called with each twin.

mod body;
mod change;
mod head;

use std::collections::BTreeSet;
use std::sync::Arc;

use oncegate_plugin_host::{Manifest, Plugin, Request};
use oncegate_policy::routes::Guard;

use self::change::{Change, Position};
use crate::checks::digests::Digests;
use crate::samples::recorded::RecordedRequest;

/// How many requests with a key are changed.
const REQUESTS_MAX: usize = 50;
/// How many fields or headers a line lists.
const LISTED_MAX: usize = 8;

/// The attribute of a manifest that lists what the plugin ignores on purpose.
const IGNORES: &str = "ignores";

/// What to do about [`Twins::problem`].
pub(crate) const ADVICE: &str = "Leave `fingerprint` empty, so that the route compares the whole \
    request, or add the missing parts to it. If you ignore them on purpose, list them in the manifest \
    attribute `ignores`, as in \"query, body\".";

/// What the twins of some requests have shown.
#[derive(Default)]
pub(crate) struct Twins {
    /// How many twins were tried. It is 0 if no request gets a key.
    pub(crate) tried: usize,
    /// The changes that made no difference to at least one request.
    ignored: BTreeSet<Change>,
}

impl Twins {
    pub(crate) async fn of(plugin: &Plugin, requests: &[RecordedRequest]) -> Self {
        let paths: BTreeSet<&str> =
            requests.iter().map(|recorded| recorded.request.path.as_str()).collect();
        let mut twins = Self::default();
        let mut with_key = 0;
        for recorded in requests {
            let guard = recorded.guard();
            let request = &recorded.view(plugin);
            let Some(original) = Digests::of(plugin, guard, request).await else { continue };
            for (change, twin) in head::twins(request, &paths) {
                twins.tried += 1;
                if Digests::of(plugin, guard, &Arc::new(twin)).await.as_ref() == Some(&original) {
                    twins.ignored.insert(change);
                }
            }
            twins.try_bodies(plugin, guard, request).await;
            with_key += 1;
            if with_key == REQUESTS_MAX {
                break;
            }
        }
        twins
    }

    async fn try_bodies(&mut self, plugin: &Plugin, guard: Option<&Guard>, request: &Request) {
        let digests = async |body: Vec<u8>| {
            let request = Request { body: body.into(), ..request.with_route(&request.route) };
            Digests::of(plugin, guard, &Arc::new(request)).await
        };
        let is_ignored = async |pair: body::BodyPair| {
            let original = digests(pair.original).await?;
            Some(digests(pair.twin).await == Some(original))
        };
        let mut ignored = Vec::new();
        let mut has_significant = false;
        let mut last_significant = None;
        for (change, pair) in body::twins(request) {
            self.tried += 1;
            match is_ignored(pair.clone()).await {
                Some(true) => ignored.push(change),
                Some(false) => (has_significant, last_significant) = (true, Some(pair)),
                None => {}
            }
        }
        // If no change of the body matters, report the whole body instead of each field.
        if !has_significant && !ignored.is_empty() {
            ignored = vec![Change::Body];
        }
        // A change that matters in a short body must also matter after 64 KiB. This finds a plugin that reads only
        // the first piece of a body.
        if let Some(pair) = last_significant.filter(|pair| pair.original.len() <= body::PIECE_BYTES)
        {
            self.tried += 1;
            if is_ignored(body::lengthened(request, &pair)).await == Some(true) {
                ignored.push(Change::BodyAt(Position::AfterFirstPiece));
            }
        }
        self.ignored.extend(ignored);
    }

    /// How many changes were tried, and which of them make no difference.
    pub(crate) fn summary(&self) -> String {
        let mut names: Vec<String> = Vec::new();
        let mut fields = 0;
        let mut headers = 0;
        for change in &self.ignored {
            fields += usize::from(matches!(change, Change::Field(_)));
            headers += usize::from(matches!(change, Change::Header(_)));
            let count = if let Change::Header(_) = change { headers } else { fields };
            if count <= LISTED_MAX {
                names.push(change.to_string());
            }
        }
        let unlisted = self.ignored.len() - names.len();
        names.extend((unlisted > 0).then(|| format!("{unlisted} more")));
        match listed(&names) {
            Some(names) => {
                format!("{} tried, one at a time. These make no difference: {names}", self.tried)
            }
            None => format!("{} tried, one at a time. Each makes a difference", self.tried),
        }
    }

    /// A warning if the plugin ignores a part of the request that its manifest does not list in `ignores`.
    pub(crate) fn problem(&self, manifest: &Manifest) -> Option<String> {
        let declared = manifest.attributes.iter().filter(|(name, _)| name == IGNORES);
        let declared: Vec<&str> =
            declared.flat_map(|(_, list)| list.split(',').map(str::trim)).collect();
        let is_undeclared =
            |change: &&Change| change.declared_as().is_some_and(|name| !declared.contains(&name));
        let names: Vec<String> =
            self.ignored.iter().filter(is_undeclared).map(Change::to_string).collect();
        Some(format!(
            "the fingerprint ignores {}: if two requests on one route differ only there, the second gets \
             the response of the first and does not run",
            listed(&names)?
        ))
    }
}

fn listed(names: &[String]) -> Option<String> {
    Some(match names.split_last()? {
        (only, []) => only.clone(),
        (last, others) => format!("{} and {last}", others.join(", ")),
    })
}
