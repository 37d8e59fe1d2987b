//! The pages in a package can be read without the repository.

use std::fs;
use std::process::Command;

use super::files_of_type;

/// The files that the page's relative links name.
fn targets(text: &str) -> impl Iterator<Item = &str> {
    let links = text.split("](").skip(1).filter_map(|rest| rest.split(')').next());
    let files =
        links.filter(|link| !link.contains("://")).filter_map(|link| link.split('#').next());
    files.filter(|file| !file.is_empty())
}

#[test]
fn a_page_in_a_package_leads_to_nothing_that_only_the_repository_has() {
    let directory = tempfile::tempdir().expect("a directory");
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/../../deploy/packages/documents.sh");
    let copied = Command::new(script).arg(directory.path()).status().expect("the script runs");
    assert!(copied.success(), "{copied}");
    let (mut links, mut wrong) = (0, Vec::new());
    for page in files_of_type(directory.path(), "md") {
        let text = fs::read_to_string(&page).expect("a page");
        let place = page.parent().expect("a directory");
        for target in targets(&text) {
            links += 1;
            if !place.join(target).exists() {
                wrong.push(format!("{}: {target} is not there", page.display()));
            }
        }
        // The changelog may describe the repository.
        let command = ["`make ", "\nmake "].iter().filter_map(|make| text.find(make)).min();
        let command = command.filter(|_| !page.ends_with("CHANGELOG.md"));
        if command.is_some_and(|at| !text[..at].contains("source repository")) {
            wrong.push(format!("{}: does not say where `make` works", page.display()));
        }
    }
    assert!(links > 100 && wrong.is_empty(), "{links} links\n{}", wrong.join("\n"));
}
