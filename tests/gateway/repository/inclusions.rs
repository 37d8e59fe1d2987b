//! Generates the code blocks that show a whole file, so that what readers copy is what tests run.
//!
//! The line `<!-- include: PATH -->` stands directly above the code block. `make reference` fills it.

use std::ops::Range;
use std::path::PathBuf;

use super::{files_of_type, generated, relative};
use crate::common::read_file;

const MARKER: &str = "<!-- include: ";

/// A fenced code block of a page.
struct Block<'a> {
    /// The file that its marker names, from the root of the repository.
    source: Option<&'a str>,
    /// The bytes between its fences.
    code: Range<usize>,
}

fn blocks(page: &str) -> Vec<Block<'_>> {
    let (mut blocks, mut open, mut above, mut at) = (Vec::new(), None, "", 0);
    for line in page.split_inclusive('\n') {
        if line.trim_start().starts_with("```") {
            match open.take() {
                Some((source, start)) => blocks.push(Block { source, code: start..at }),
                None => {
                    let source =
                        above.strip_prefix(MARKER).and_then(|rest| rest.strip_suffix(" -->\n"));
                    open = Some((source, at + line.len()));
                }
            }
        }
        (above, at) = (line, at + line.len());
    }
    blocks
}

fn pages() -> Vec<PathBuf> {
    let mut pages = files_of_type("", "md");
    pages.retain(|page| !page.ends_with("CHANGELOG.md"));
    pages
}

#[test]
fn the_reference_and_the_guides_show_each_included_file_as_it_is() {
    let mut stale = Vec::new();
    for path in pages() {
        let page = read_file(&path);
        let mut wanted = page.clone();
        let mut included = 0;
        for Block { source, code } in blocks(&page).into_iter().rev() {
            let Some(source) = source else { continue };
            wanted.replace_range(code, &read_file(source));
            included += 1;
        }
        let markers = page.lines().filter(|line| line.trim_start().starts_with(MARKER)).count();
        assert_eq!(
            markers,
            included,
            "{}: a marker is not directly above a block",
            relative(&path)
        );
        stale.extend(generated(&path, &wanted).err());
    }
    assert!(stale.is_empty(), "run `make reference`, or change the included file: {stale:#?}");
}
