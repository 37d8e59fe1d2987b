//! The stores and settings that kinds are tested with, and how a gateway starts on them.

use std::path::{Path, PathBuf};
use std::time::Duration;

use oncegate_test_support::gateway::{Launch, Refusal};
use oncegate_test_support::service::Service;
use oncegate_test_support::{Gateway, Store, StoreKind};
use tempfile::TempDir;

use crate::files::{copy, here, write};
use crate::kinds::{Catalogue, Kind};
use crate::release::Release;
use crate::service;

pub(crate) const SECRET: &str = "the secret of fingerprints";
const OLD_SECRET: &str = "the secret that was replaced";

/// A debug build compiles every built-in plugin at its first start.
pub(crate) const START_TIMEOUT: Duration = Duration::from_secs(600);

/// The settings that decide the identity and fingerprint of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Rules {
    secret: Option<&'static str>,
    former_secret: Option<&'static str>,
    /// `policy/overlap.toml` in the place of `policy/before-overlap.toml`.
    pub(crate) overlap: bool,
}

const BARE: Rules = Rules { secret: None, former_secret: None, overlap: false };
const KEYED: Rules = Rules { secret: Some(SECRET), ..BARE };
const TWO_SECRETS: Rules = Rules { former_secret: Some(OLD_SECRET), ..KEYED };
const OVERLAP: Rules = Rules { overlap: true, ..KEYED };

/// A store, and the rules of the release and of today's program on it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Setup {
    /// Its name in reports and in kept files.
    pub(crate) name: &'static str,
    pub(crate) store: StoreKind,
    sealed: bool,
    pub(crate) old: Rules,
    pub(crate) new: Rules,
}

pub(crate) const SETUPS: [Setup; 10] = {
    use StoreKind::{Embedded, Postgres, Redis};
    const fn same(name: &'static str, store: StoreKind, sealed: bool, rules: Rules) -> Setup {
        Setup { name, store, sealed, old: rules, new: rules }
    }
    const fn change(name: &'static str, store: StoreKind, old: Rules, new: Rules) -> Setup {
        Setup { name, store, sealed: false, old, new }
    }
    let old_secret = Rules { secret: Some(OLD_SECRET), ..BARE };
    let both = Rules { overlap: true, ..TWO_SECRETS };
    [
        same("embedded", Embedded, false, Rules { overlap: true, ..BARE }),
        same("embedded-sealed", Embedded, true, OVERLAP),
        same("redis", Redis, false, OVERLAP),
        same("redis-sealed-two-secrets", Redis, true, TWO_SECRETS),
        same("postgres", Postgres, false, OVERLAP),
        same("postgres-sealed-two-secrets", Postgres, true, TWO_SECRETS),
        change("overlap-begins", Redis, KEYED, OVERLAP),
        change("first-secret", Embedded, BARE, Rules { former_secret: Some("none"), ..KEYED }),
        change("secret-replaced", Redis, Rules { overlap: true, ..old_secret }, both),
        change("overlap-begins-secret-replaced", Redis, old_secret, both),
    ]
};

impl Setup {
    pub(crate) fn named(name: &str) -> Self {
        let setup = SETUPS.into_iter().find(|setup| setup.name == name);
        setup.unwrap_or_else(|| panic!("there is no setup {name:?}"))
    }

    /// The setup in which a release runs alone to produce the expected outcomes.
    pub(crate) fn reference(overlap: bool) -> Self {
        let rules = Rules { overlap, ..KEYED };
        Self { name: "reference", store: StoreKind::Redis, sealed: false, old: rules, new: rules }
    }

    /// Whether the release can use its store.
    pub(crate) fn fits(&self, release: &Release) -> bool {
        self.store != StoreKind::Postgres || release.has_postgres()
    }

    /// Leaves out kinds for which this setup is like another one.
    pub(crate) fn select(&self, mut kinds: Vec<Kind>) -> Vec<Kind> {
        kinds.retain(|kind| match (self.old.overlap, self.new.overlap) {
            (true, _) => true,
            (false, begins) => kind.has_overlap() == begins,
        });
        kinds
    }
}

pub(crate) fn write_policy(catalogue: &Catalogue, folder: &Path) {
    copy(&here("policy"), folder);
    copy(
        &here("../../../tests/plugins/released/1.0/order-key-c.wasm"),
        &folder.join("order-key.wasm"),
    );
    write(&folder.join("keys.json"), &catalogue.keys);
}

/// Runs the program of a release, with a cache of compiled plugins.
pub(crate) fn with_release(launch: Launch, release: &Release) -> Launch {
    let program = release.program();
    let cache = program.with_file_name("compiled-plugins");
    let launch = launch.program(&program);
    // The cache of 0.1.0 has no secret of its own.
    if release.is_before("0.2.0") {
        return launch;
    }
    launch
        .env("ONCEGATE_PLUGIN_CACHE__SECRET", SECRET)
        .env("ONCEGATE_PLUGIN_CACHE__DIRECTORY", &cache.to_string_lossy())
}

/// One store with an upstream, for one gateway after the other.
pub(crate) struct Site {
    pub(crate) setup: Setup,
    pub(crate) store: Store,
    pub(crate) service: Service,
    policy: PathBuf,
    scratch: TempDir,
}

impl Site {
    /// `policy` is a directory with the routes. It is copied at each startup.
    pub(crate) async fn new(setup: Setup, policy: &Path) -> Self {
        Self {
            setup,
            store: Store::start(setup.store),
            service: service::start().await,
            policy: policy.to_owned(),
            scratch: tempfile::tempdir().expect("a temporary directory can be made"),
        }
    }

    pub(crate) fn release(&self, release: &Release) -> Launch {
        with_release(self.launch("release", self.setup.old), release)
    }

    pub(crate) async fn today(&self, rules: Rules) -> Result<Gateway, Refusal> {
        self.launch("today", rules).try_start().await
    }

    fn launch(&self, name: &str, rules: Rules) -> Launch {
        // No time limit may decide a response: these are debug builds, maybe on a busy machine.
        let mut settings = format!(
            "[upstream.api]\nendpoints = [{:?}]\ntimeout = \"5m\"\n\n\
             [plugin_limits]\nwall_time = \"10s\"\ncompile_time = \"10m\"\n\n[secrets]\n",
            self.service.url()
        );
        let secrets = [("fingerprint", rules.secret), ("fingerprint_former", rules.former_secret)];
        for (name, secret) in secrets {
            settings.extend(secret.map(|secret| format!("{name} = {secret:?}\n")));
        }
        if self.setup.sealed {
            settings += &format!(
                "\n[sealing]\ncurrent = \"one\"\naccept_unsealed = false\ncompress_above = \"1KiB\"\n\n\
                 [sealing_keys]\none = {:?}\n",
                "ab".repeat(32)
            );
        }
        let launch = Launch::new(&self.store, settings).env("ONCEGATE_STORE__TIMEOUT", "20s");

        let folder = self.scratch.path().join(name);
        copy(&self.policy, &folder);
        let unused = if rules.overlap { "before-overlap.toml" } else { "overlap.toml" };
        if folder.join(unused).exists() {
            std::fs::remove_file(folder.join(unused)).expect("it was just copied");
        }
        write(&folder.join("settings.toml"), launch.document());
        launch.config_directory(&folder).patience(START_TIMEOUT)
    }
}
