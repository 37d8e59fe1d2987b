//! A release and today's program on one store: old then new, both at once, new then old.

use std::collections::BTreeMap;
use std::path::Path;

use oncegate_test_support::gateway::Refusal;
use oncegate_test_support::{Gateway, StoreKind};

use crate::attempts::{self, Results};
use crate::expected::{Expected, Verdict, describe};
use crate::files::{lines, read, write};
use crate::kinds::Catalogue;
use crate::release::Release;
use crate::setup::{SETUPS, Setup, Site, write_policy};

const UPGRADE: &str = "old then new";
const OLD_FIRST: &str = "both at once, old first";
const NEW_FIRST: &str = "both at once, new first";
const ROLLBACK: &str = "new then old";

const DIFFERENCES: &str = "differences.txt";
const DIFFERENCES_HEAD: &str = "\
# Where this release and today's program on one store do not answer as the release does alone.
# A heading has the way, the setups, and the attempts that end otherwise; below it are the kinds.
# `make upgrade-differences` writes this file. Check docs/operations/earlier-releases.md when it changes.
";

/// In the place of a kind, where the release refuses the store.
const START: &str = "(the start)";

/// What differs, by way, setup and kind.
type Differences = BTreeMap<(String, String, String), String>;

/// The sum of a run. Each kind counts once for each release, setup and way.
#[derive(Debug, Default)]
pub struct Score {
    /// As expected.
    pub kept: usize,
    /// As expected, except for a correction.
    pub corrected: usize,
    /// Different, as documented in `differences.txt` or `changed-policies.txt`.
    pub stated: usize,
    /// Different, and not documented.
    pub broken: usize,
}

/// Tests one release, prints what is broken, and adds to the score. With `restate`, what differs in the
/// ways that the release does not promise is written to its `differences.txt`.
pub async fn run(release: &Release, catalogue: &Catalogue, restate: bool, score: &mut Score) {
    let policy = tempfile::tempdir().expect("a temporary directory can be made");
    write_policy(catalogue, policy.path());
    let owed = Expected::ask(release, catalogue, policy.path()).await;
    let stated = match release.both_ways || restate {
        true => Differences::new(),
        false => parse(&read(&release.file(DIFFERENCES))),
    };
    let mut found = Differences::new();
    for setup in SETUPS.into_iter().filter(|setup| setup.fits(release)) {
        for (way, results) in ways(release, setup, catalogue, policy.path()).await {
            let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
            for (kind, difference) in differences(&owed, setup, results) {
                let place = (way.to_owned(), setup.name.to_owned(), kind.clone());
                let may_differ = way != UPGRADE && !release.both_ways;
                let expected = stated.get(&place).filter(|_| may_differ);
                let (label, count) = match (&difference, expected) {
                    (Err(Verdict::Unprotected), _) => ("that the release does not protect", &mut 0),
                    (Err(Verdict::Corrected), None) => ("corrected", &mut score.corrected),
                    (Err(_), None) => ("kept", &mut score.kept),
                    (Ok(is), _) if may_differ && (restate || Some(is) == expected) => {
                        found.insert(place, is.clone());
                        ("differ as stated", &mut score.stated)
                    }
                    (is, expected) => {
                        let is = is.as_deref().unwrap_or("as owed");
                        let stated = expected.map(|text| format!(". {DIFFERENCES} says: {text}"));
                        let (version, stated) = (&release.version, stated.unwrap_or_default());
                        println!("BROKEN {version}, {}, {way}: {kind}: {is}{stated}", setup.name);
                        ("BROKEN", &mut score.broken)
                    }
                };
                *count += 1;
                *counts.entry(label).or_default() += 1;
            }
            let counts: Vec<String> =
                counts.iter().map(|(what, n)| format!("{n} {what}")).collect();
            println!("{}, {}, {way}: {}", release.version, setup.name, counts.join(", "));
        }
    }
    if restate && !release.both_ways {
        write(&release.file(DIFFERENCES), text(&found));
    }
}

/// For each kind what differs, or else its verdict.
fn differences(
    owed: &Expected,
    setup: Setup,
    results: Result<Results, Refusal>,
) -> Vec<(String, Result<String, Verdict>)> {
    let results = match results {
        Ok(results) => results,
        Err(Refusal { code, log }) => {
            eprintln!("{}", log.lines().last().unwrap_or_default());
            return vec![(START.to_owned(), Ok(format!("exit code {}", code.unwrap_or(-1))))];
        }
    };
    let judged = results.into_iter().map(|(kind, outcomes)| {
        let difference = match owed.judge(setup.old, &kind, &outcomes) {
            Verdict::Differs(differences) => Ok(describe(&differences)),
            verdict @ (Verdict::Unprotected | Verdict::Kept | Verdict::Corrected) => Err(verdict),
        };
        (kind, difference)
    });
    judged.collect()
}

/// Tests every way that a setup has. A change of the rules is tested as an upgrade only.
async fn ways(
    release: &Release,
    setup: Setup,
    catalogue: &Catalogue,
    policy: &Path,
) -> Vec<(&'static str, Result<Results, Refusal>)> {
    let site = Site::new(setup, policy).await;
    let service = &site.service;
    let kinds = |way| setup.select(catalogue.kinds(way));

    let (upgraded, mut results) = (kinds(UPGRADE), Results::new());
    let old = site.release(release).start().await;
    attempts::each(&upgraded, &mut results, |kind| attempts::first(service, kind, &old)).await;
    stop(old).await;
    let new = match site.today(setup.new).await {
        Ok(new) => new,
        Err(refusal) => return vec![(UPGRADE, Err(refusal))],
    };
    attempts::each(&upgraded, &mut results, |kind| attempts::retries(service, kind, &new)).await;
    let mut ways = vec![(UPGRADE, Ok(results))];
    if setup.old != setup.new {
        return ways;
    }

    if setup.store != StoreKind::Embedded {
        let old = site.release(release).start().await;
        for (way, one, two) in [(OLD_FIRST, &old, &new), (NEW_FIRST, &new, &old)] {
            let mut results = Results::new();
            attempts::each(&kinds(way), &mut results, |kind| {
                attempts::whole(service, kind, one, two)
            })
            .await;
            ways.push((way, Ok(results)));
        }
        stop(old).await;
    }

    let (rolled_back, mut results) = (kinds(ROLLBACK), Results::new());
    attempts::each(&rolled_back, &mut results, |kind| attempts::first(service, kind, &new)).await;
    stop(new).await;
    let old = site.release(release).try_start().await;
    if let Ok(old) = &old {
        attempts::each(&rolled_back, &mut results, |kind| attempts::retries(service, kind, old))
            .await;
    }
    ways.push((ROLLBACK, old.map(|_| results)));
    ways
}

pub(crate) async fn stop(gateway: Gateway) {
    let status = gateway.terminate().await;
    assert!(status.success(), "the gateway ended with {status}");
}

fn text(differences: &Differences) -> String {
    let mut setups: BTreeMap<_, Vec<&str>> = BTreeMap::new();
    for ((way, setup, kind), difference) in differences {
        setups.entry((way, difference, kind)).or_default().push(setup);
    }
    let mut sections: BTreeMap<String, String> = BTreeMap::new();
    for ((way, difference, kind), setups) in setups {
        let heading = format!("{way} | {} | {difference}", setups.join(" "));
        *sections.entry(heading).or_default() += &format!("    {kind}\n");
    }
    let sections = sections.iter().map(|(heading, kinds)| format!("\n{heading}\n{kinds}"));
    DIFFERENCES_HEAD.to_owned() + &sections.collect::<String>()
}

fn parse(text: &str) -> Differences {
    let (mut differences, mut heading) = (Differences::new(), Vec::new());
    for line in lines(text) {
        match (line.strip_prefix("    "), &heading[..]) {
            (None, _) => heading = line.split(" | ").collect(),
            (Some(kind), &[way, setups, difference]) => {
                for setup in setups.split(' ') {
                    let place = (way.to_owned(), setup.to_owned(), kind.to_owned());
                    differences.insert(place, difference.to_owned());
                }
            }
            (Some(kind), _) => panic!("{DIFFERENCES}: {kind:?} has no heading with three parts"),
        }
    }
    differences
}
