//! `make upgrade-test`, `make upgrade-differences` and `make upgrade-stores`. The last line of a test is for
//! machines: `upgrades: N kept, M broken`.

use std::process::ExitCode;

use oncegate_upgrades::kinds::Catalogue;
use oncegate_upgrades::live::{self, Score};
use oncegate_upgrades::release::Release;
use oncegate_upgrades::{fixtures, receipts, shipped, streams};

const USAGE: &str = "usage: upgrades test TEXT [VERSION…] | differences | stores VERSION
`test` tests the kinds whose names contain TEXT, which may be empty";

#[tokio::main]
async fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
    run(&arguments).await.unwrap_or_else(|problem| {
        eprintln!("upgrades: {problem}");
        ExitCode::from(2)
    })
}

async fn run(arguments: &[&str]) -> Result<ExitCode, String> {
    match arguments {
        ["test", only, versions @ ..] => Ok(test(&built(versions)?, only, false).await),
        ["differences"] => {
            let mut releases = built(&[])?;
            releases.retain(|release| !release.both_ways);
            Ok(test(&releases, "", true).await)
        }
        ["stores", version] => {
            for release in built(&[version])? {
                let folder = release.file("");
                if release.file("owed.txt").exists() {
                    return Err(format!("{} has its files already", folder.display()));
                }
                fixtures::keep(&release).await;
                println!("upgrades: wrote {}", folder.display());
            }
            Ok(ExitCode::SUCCESS)
        }
        _ => Err(USAGE.to_owned()),
    }
}

fn built(versions: &[&str]) -> Result<Vec<Release>, String> {
    let mut releases = Release::all();
    let is_listed = |version: &str| releases.iter().any(|release| release.version == version);
    if let Some(version) = versions.iter().find(|version| !is_listed(version)) {
        return Err(format!("tests/interop/upgrades/releases.txt has no release {version}"));
    }
    releases.retain(|release| versions.is_empty() || versions.contains(&release.version.as_str()));
    let successors: Vec<Release> = releases.iter().filter_map(Release::next).collect();
    match releases.iter().chain(&successors).find(|release| !release.program().is_file()) {
        Some(release) => {
            Err(format!("{} is not built: run tests/interop/upgrades/build.sh", release.version))
        }
        None => Ok(releases),
    }
}

async fn test(releases: &[Release], only: &str, restate: bool) -> ExitCode {
    let (catalogue, mut score) = (Catalogue::read(only), Score::default());
    for release in releases {
        if !catalogue.is_empty() {
            live::run(release, &catalogue, restate, &mut score).await;
        }
        if "streams".contains(only) {
            streams::run(release, &catalogue, &mut score).await;
        }
        if "receipts".contains(only) {
            receipts::run(release, &mut score).await;
        }
        shipped::run(release, only, &mut score).await;
    }
    let Score { kept, corrected, stated, broken } = score;
    println!(
        "not counted: {corrected} corrected (corrections.txt), {stated} differ as stated (differences.txt, changed-policies.txt)"
    );
    println!("upgrades: {kept} kept, {broken} broken");
    if broken == 0 && kept > 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}
