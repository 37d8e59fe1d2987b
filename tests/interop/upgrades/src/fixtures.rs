//! Fixtures: stores that a release has written, so that a test needs neither git nor the release's
//! program.
//!
//! `VERSION/owed.txt` has the release's own responses. `VERSION/stores.tar.xz` has the policy, the bytes of
//! every request, and the stores. Later changes to `kinds.txt` or `policy/` touch neither.

use std::fs;
use std::path::{Path, PathBuf};

use oncegate_test_support::{Gateway, StoreKind};
use tempfile::TempDir;

use crate::attempts::{self, Results};
use crate::dump::{self, Dump};
use crate::expected::{Correction, Expected};
use crate::files::{pack, read, unpack, write};
use crate::kept_store;
use crate::kinds::{Catalogue, Kind};
use crate::live::stop;
use crate::release::Release;
use crate::setup::{Setup, Site, write_policy};

const OWED: &str = "owed.txt";
const OWED_HEAD: &str = "\
# What this release answers by itself to each attempt of each kind. #… is a digest of a replay.
# `make upgrade-stores` has written this file and stores.tar.xz. Do not change them.
";
const STORES: &str = "stores.tar.xz";
const ROUND: &str = "kept";

/// The setups whose stores are kept. Together they have all stores, sealing, an overlap, and a former secret.
const KEPT: [&str; 4] = ["embedded", "redis-sealed-two-secrets", "secret-replaced", "postgres"];

/// Whether the release has its fixtures.
pub fn are_kept(release: &Release) -> bool {
    release.file(STORES).exists()
}

/// Writes the fixtures of a release.
pub async fn keep(release: &Release) {
    let folder = tempfile::tempdir().expect("a temporary directory can be made");
    let (catalogue, policy) = (Catalogue::read(""), folder.path().join("policy"));
    write_policy(&catalogue, &policy);
    let owed = Expected::ask(release, &catalogue, &policy).await;
    let kinds = catalogue.kinds(ROUND);
    write_kinds(&kinds, &folder.path().join("requests"));
    for setup in KEPT.map(Setup::named).into_iter().filter(|setup| setup.fits(release)) {
        let mut site = Site::new(setup, &policy).await;
        let gateway = kept_store::start_writer(&site, release).await;
        let dump = fill(&site, &gateway, &setup.select(kinds.clone())).await;
        stop(gateway).await;
        kept_store::save(&mut site, dump, folder.path());
    }
    write(&release.file(OWED), OWED_HEAD.to_owned() + &owed.text());
    pack(folder.path(), &release.file(STORES));
}

/// The files of a release, unpacked.
pub struct Fixtures {
    folder: TempDir,
    kinds: Vec<Kind>,
    owed: Expected,
}

impl Fixtures {
    /// Unpacks them.
    pub fn open(release: &Release) -> Self {
        let folder = unpack(&release.file(STORES));
        let owed = Expected::parse(release, &read(&release.file(OWED)));
        let kinds = read_kinds(&folder.path().join("requests"));
        Self { folder, kinds, owed }
    }

    /// Retries every request with the current program on a kept store, and also sends it with another amount.
    /// Returns the number of kinds with the expected outcomes, and a line for each other kind.
    pub async fn retry(&self, setup: &str) -> (usize, Vec<String>) {
        let setup = Setup::named(setup);
        let mut site = Site::new(setup, &self.path("policy")).await;
        kept_store::restore(&mut site, self.folder.path()).await;
        let gateway = site.today(setup.new).await.expect("today's program starts on the store");
        let (kinds, mut results) = (setup.select(self.kinds.clone()), Results::new());
        attempts::each(&kinds, &mut results, |kind| {
            attempts::retries(&site.service, kind, &gateway)
        })
        .await;
        self.owed.judge_all(setup.old, &results)
    }

    /// Sends every request to the current program on an empty store, and compares its records with the
    /// fixture. Returns the number of matching kinds, and a line for each other kind. Needs a Redis
    /// setup: an embedded store cannot be read from outside.
    pub async fn compare_filing(&self, setup: &str) -> (usize, Vec<String>) {
        let setup = Setup::named(setup);
        let site = Site::new(setup, &self.path("policy")).await;
        let gateway = site.today(setup.old).await.expect("today's program starts");
        let kinds = setup.select(self.kinds.clone());
        let (before, today) = (self.dump(setup), fill(&site, &gateway, &kinds).await);
        let (mut alike, mut moved) = (0, Vec::new());
        for Kind { name, .. } in &kinds {
            let (before, today) = (before.filing(name), today.filing(name));
            // A request that the release did not record may be filed anywhere.
            if before.is_empty() {
                continue;
            }
            // Today's program may hold more records. It may hold fewer only for the kinds that are listed.
            let holds_fewer = self.owed.has_correction(Correction::FewerRecords, name)
                && !today.is_empty()
                && today.is_subset(&before);
            if before.is_subset(&today) || holds_fewer {
                alike += 1;
            } else {
                let gone: Vec<_> = before.difference(&today).collect();
                moved.push(format!("{name}: no longer written: {gone:?}; written: {today:?}"));
            }
        }
        (alike, moved)
    }

    fn dump(&self, setup: Setup) -> Dump {
        Dump::parse(&read(&self.path(setup.name)))
    }

    fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }
}

/// Sends the first attempt of one kind after the other. On Redis, takes out the records of each.
async fn fill(site: &Site, gateway: &Gateway, kinds: &[Kind]) -> Dump {
    let mut redis = (site.setup.store == StoreKind::Redis).then(|| dump::connect(&site.store));
    let mut dump = Dump::default();
    for kind in kinds {
        attempts::first(&site.service, kind, gateway).await;
        if let Some(redis) = &mut redis {
            dump.take_records(redis, &kind.name);
        }
    }
    dump
}

/// One folder for each kind, under its name.
fn write_kinds(kinds: &[Kind], folder: &Path) {
    for kind in kinds {
        let folder = folder.join(&kind.name);
        write(&folder.join("request"), &kind.request);
        for (name, bytes) in
            [("varied", &kind.varied), ("other", &kind.other), ("find", &kind.find)]
        {
            bytes.iter().for_each(|bytes| write(&folder.join(name), bytes));
        }
    }
}

fn read_kinds(folder: &Path) -> Vec<Kind> {
    let kind = |entry: fs::DirEntry| {
        let name = entry.file_name().into_string().expect("the name of a kind");
        let [request, varied, other, find] = ["request", "varied", "other", "find"]
            .map(|file| fs::read(entry.path().join(file)).ok());
        let (operation, request) = (format!("{ROUND}: {name}"), request.expect("a request"));
        Kind { name, operation, request, varied, other, find }
    };
    fs::read_dir(folder).expect("the archive has requests").flatten().map(kind).collect()
}
