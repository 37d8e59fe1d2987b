//! The mistakes that people make with a working set-up.
//!
//! No address is mistyped, and a mistyped store has a relative path. So a damaged gateway calls no
//! stranger, and writes only to the folder of its trial.

use std::collections::HashSet;
use std::fmt;

use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

use super::recipes::{KEY_HEADER, Recipe};

/// The variables that decide whether a retry finds its record. `{folder}` is that of the trial.
const VARIABLES: [(&str, &str, &str); 3] = [
    ("STORE", "URL", "embedded:{folder}/volume"),
    ("STORE", "NAMESPACE", "shop"),
    ("SECRETS", "FINGERPRINT", "the secret of the shop"),
];

/// What stands before the name of a header or a cookie in a policy.
const BEFORE_HEADER: [&str; 4] = ["header = \"", "headers = [\"", "\"header:", "cookie = \""];

/// The line of an operator who chooses the folder of the store.
pub(super) const OWN_STORE: &str = "url = \"embedded:records\"";

const CHANGES: [Way; 3] = [Way::Reload, Way::Restart, Way::Watcher];

/// How a damaged set-up reaches the gateway.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Way {
    /// The admin API is asked to reload.
    Reload,
    /// The gateway is stopped and started.
    Restart,
    /// Only the file changes.
    Watcher,
    /// The sound set-up has never served, so only traffic can show the mistake.
    FirstStart,
}

/// Lines count from 0.
#[derive(Clone, Debug)]
pub(super) enum Damage {
    Cut {
        kept: usize,
    },
    Drop {
        line: usize,
    },
    Path(Typo),
    Header(Typo),
    /// The sound set-up has [`OWN_STORE`], and this line takes its place.
    Store {
        line: String,
    },
    /// The sound set-up has this variable under its right name.
    Variable {
        right: String,
        wrong: String,
        value: &'static str,
    },
    /// A start from another folder. The policy may have [`OWN_STORE`].
    Folder {
        has_own_store: bool,
    },
    /// The clients send their keys in this header.
    Client {
        key_header: &'static str,
    },
}

/// Replaces the last `right` in a line.
#[derive(Clone, Debug)]
pub(super) struct Typo {
    line: usize,
    right: String,
    wrong: String,
}

pub(super) struct Case {
    pub(super) name: String,
    pub(super) description: String,
    pub(super) damage: Damage,
    pub(super) ways: Vec<Way>,
}

impl Way {
    /// All of them.
    pub const ALL: [Self; 4] = [Self::Reload, Self::Restart, Self::Watcher, Self::FirstStart];

    /// A way to change a policy. The watcher is the rarest, because it takes its time.
    pub(super) fn any(random: &mut StdRng) -> Self {
        match random.random_range(0..10) {
            0 => Self::Watcher,
            1..5 => Self::Restart,
            _ => Self::Reload,
        }
    }
}

impl fmt::Display for Way {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Reload => "reload",
            Self::Restart => "restart",
            Self::Watcher => "watcher",
            Self::FirstStart => "first-start",
        })
    }
}

impl Damage {
    pub(super) fn removes_lines(&self) -> bool {
        matches!(self, Self::Cut { .. } | Self::Drop { .. })
    }

    /// The damaged policy, or `None` if the mistake is elsewhere.
    pub(super) fn edit(&self, policy: &str) -> Option<String> {
        let mut lines: Vec<String> = policy.lines().map(str::to_owned).collect();
        match self {
            Self::Cut { kept } => lines.truncate(*kept),
            Self::Drop { line } => drop(lines.remove(*line)),
            Self::Path(typo) | Self::Header(typo) => {
                let line = &mut lines[typo.line];
                let at =
                    setting(line).rfind(&typo.right).expect("`init` writes the same lines again");
                line.replace_range(at..at + typo.right.len(), &typo.wrong);
            }
            Self::Store { line } => return Some(policy.replace(OWN_STORE, line)),
            Self::Variable { .. } | Self::Folder { .. } | Self::Client { .. } => return None,
        }
        Some(lines.into_iter().map(|line| line + "\n").collect())
    }
}

impl Case {
    fn new(name: String, description: String, damage: Damage, ways: &[Way]) -> Self {
        Self { name, description, damage, ways: ways.to_vec() }
    }
}

/// All cases of a recipe. Their policies differ from the sound one and from each other in more than
/// comments and empty lines.
pub(super) fn cases(recipe: &Recipe, policy: &str, seed: u64) -> Vec<Case> {
    let mut random = StdRng::seed_from_u64(seed);
    let empty = Damage::Cut { kept: 0 };
    let mut cases = vec![Case::new("cut-0".into(), "the policy is empty".into(), empty, &CHANGES)];
    for (line, text) in policy.lines().map(setting).enumerate() {
        let number = line + 1;
        let (cut, drop) = (Damage::Cut { kept: number }, Damage::Drop { line });
        cases.push(Case::new(
            format!("cut-{number}"),
            format!("cut after `{text}`"),
            cut,
            &CHANGES,
        ));
        cases.push(Case::new(
            format!("drop-{number}"),
            format!("without `{text}`"),
            drop,
            &CHANGES,
        ));
        cases.extend(typos(recipe, line, text, &mut random));
    }
    let mut seen = HashSet::from([settings(policy)]);
    cases.retain(|case| case.damage.edit(policy).is_some_and(|text| seen.insert(settings(&text))));

    cases.extend(variables(seed, &mut random));
    cases.extend(stores(&mut random));
    if recipe.has_key_header() {
        for (key_header, number) in ["X-Idempotency-Key", "Idempotence-Key"].into_iter().zip(1..) {
            let description = format!("clients send `{key_header}` for `{KEY_HEADER}`");
            cases.push(Case::new(
                format!("client-{number}"),
                description,
                Damage::Client { key_header },
                &[Way::Restart],
            ));
        }
    }
    cases
}

fn typos(recipe: &Recipe, line: usize, text: &str, random: &mut StdRng) -> Vec<Case> {
    let mut cases = Vec::new();
    let mut add =
        |kind: &str, damage: fn(Typo) -> Damage, right: &str, wrong: String, ways: &[Way]| {
            let name = format!("{kind}-{}-{}", line + 1, cases.len() + 1);
            let description = format!("`{wrong}` for `{right}` in `{text}`");
            cases.push(Case::new(
                name,
                description,
                damage(Typo { line, right: right.to_owned(), wrong }),
                ways,
            ));
        };
    for path in quoted_after(text, "path = \"") {
        // On a path that was never guarded, no plugin runs: only a header can show a retry.
        let ways: &[Way] = if recipe.has_key_header() { &Way::ALL } else { &CHANGES };
        let fixed = path.trim_end_matches("{*rest}");
        if fixed != "/" {
            add("path", Damage::Path, fixed, mistype(fixed, random), ways);
        }
        if fixed != path {
            let wrong = ["{rest}", "*", ""][random.random_range(0..3)];
            add("path", Damage::Path, path, format!("{fixed}{wrong}"), ways);
        }
    }
    for header in BEFORE_HEADER.iter().flat_map(|before| quoted_after(text, before)) {
        add("header", Damage::Header, header, mistype(header, random), &Way::ALL);
    }
    cases
}

/// Mistakes that lead to another embedded store.
fn stores(random: &mut StdRng) -> [Case; 4] {
    let store = |name: &str, line: String| {
        let description = format!("`{line}` for `{OWN_STORE}`");
        Case::new(name.into(), description, Damage::Store { line }, &[Way::Reload, Way::Restart])
    };
    let folder = |name: &str, store: &str, has_own_store: bool| {
        let description = format!("a start from another folder, with {store}");
        Case::new(name.into(), description, Damage::Folder { has_own_store }, &[Way::Restart])
    };
    [
        store("store-typo", OWN_STORE.replace("records", &mistype("records", random))),
        store("store-comment", format!("# {OWN_STORE}")),
        folder("folder-init", "the store of `init`", false),
        folder("folder-own", "a relative `store.url`", true),
    ]
}

/// Each variable in one wrong spelling. Recipes have consecutive seeds, so a run has every spelling.
fn variables(seed: u64, random: &mut StdRng) -> Vec<Case> {
    let case = |((section, field, value), number): ((&str, &str, &'static str), u64)| {
        let right = format!("ONCEGATE_{section}__{field}");
        let wrong = match seed.wrapping_add(number) % 7 {
            0 => format!("ONCEGATE_{section}_{field}"),
            1 => format!("ONCEGATE__{section}__{field}"),
            2 => format!("ONCEGATE__{section}_{field}"),
            3 => format!("ONCE_GATE_{section}__{field}"),
            4 => format!("{}_{section}__{field}", mistype("ONCEGATE", random)),
            5 => format!("ONCEGATE_{}__{field}", mistype(section, random)),
            _ => format!("ONCEGATE_{section}__{}", mistype(field, random)),
        };
        let (name, description) =
            (format!("variable-{}", field.to_lowercase()), format!("`{wrong}` for `{right}`"));
        Case::new(name, description, Damage::Variable { right, wrong, value }, &[Way::Restart])
    };
    VARIABLES.into_iter().zip(0..).map(case).collect()
}

/// Leaves out a letter, or doubles it.
fn mistype(word: &str, random: &mut StdRng) -> String {
    let letters: Vec<_> = word.match_indices(char::is_alphanumeric).collect();
    let (at, letter) = letters[random.random_range(0..letters.len())];
    let times = if random.random_bool(0.5) { 0 } else { 2 };
    [&word[..at], &letter.repeat(times), &word[at + letter.len()..]].concat()
}

/// Each text between `before` and the next quotation mark.
fn quoted_after<'a>(text: &'a str, before: &'a str) -> impl Iterator<Item = &'a str> {
    text.split(before).skip(1).filter_map(|rest| rest.split('"').next())
}

/// A line without its comment. No recipe has `#` in a value.
fn setting(line: &str) -> &str {
    line.split_once('#').map_or(line, |(setting, _)| setting).trim_end()
}

fn settings(policy: &str) -> Vec<String> {
    policy.lines().map(setting).filter(|line| !line.is_empty()).map(str::to_owned).collect()
}
