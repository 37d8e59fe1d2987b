#!/usr/bin/env python3
"""The link checker: whatever a page points to exists, and so does each page that the source names.

It needs no build, and tries no link to another site. `make docs-test` runs it too.
"""

import os
import re
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from functools import cache
from pathlib import Path
from urllib.parse import unquote, urlsplit

from markdown_page import anchors, blocks, line_at, links, quoted
from transcript import significant

REPOSITORY = Path(__file__).resolve().parents[2]
# `make run` and the commands of the README write `data`.
NOT_SOURCE = {".git", "data", "node_modules", "target", "__pycache__"}
PAGE_IN_SOURCE = re.compile(r"(docs/[\w/.-]+\.md)(?:#([\w-]+))?")
MAKE_COMMAND = re.compile(r"(?:^|&&)\s*(?:\w+=\S+ )*make((?: +[a-z][a-z0-9-]*(?!\S))+)")
EXCERPT_GAP = "# …\n"

# A line, what it points to, and what is wrong with that, if anything.
Checked = tuple[int, str, str | None]


def broken_links_everywhere() -> list[str]:
    """Also checks the pages of the packages, which are read without the repository."""
    broken = list(broken_links(REPOSITORY))
    with tempfile.TemporaryDirectory() as folder:
        subprocess.run([REPOSITORY / "deploy/packages/documents.sh", folder], check=True)
        for page in sorted(Path(folder).rglob("*.md")):
            found = report(page.relative_to(folder), markdown_links(page, page.read_text()))
            broken += [f"in the packages, {link}" for link in found if link not in broken]
    return broken


def broken_links(root: Path) -> Iterator[str]:
    for folder, folders, names in os.walk(root):
        folders[:] = sorted(set(folders) - NOT_SOURCE)
        for file in filter(Path.is_file, (Path(folder, name) for name in sorted(names))):
            yield from report(file.relative_to(root), check_file(root, file))


def report(name: Path, checked: Iterator[Checked]) -> list[str]:
    return [f"{name}:{line}: {target}: {problem}" for line, target, problem in checked if problem]


def check_file(root: Path, file: Path) -> Iterator[Checked]:
    try:
        text = file.read_text(encoding="utf-8")
    except UnicodeDecodeError:
        return
    if file.suffix != ".md":
        yield from named_pages(root, text)
        return
    yield from markdown_links(file, text)
    yield from excerpts(root, text)
    if file.name != "CHANGELOG.md":  # it names what no longer exists
        yield from quoted_paths(root, file, text)
        yield from make_commands(root, file, text)


@cache
def missing(file: Path, anchor: str | None) -> str | None:
    if not file.exists():
        return "no such file"
    if anchor and not (file.is_file() and anchor in anchors(file.read_text())):
        return "no such heading"
    return None


def markdown_links(page: Path, text: str) -> Iterator[Checked]:
    for line, link in links(text):
        url = urlsplit(link)
        if not url.scheme and not url.netloc:
            yield line, link, missing(page.parent / unquote(url.path) if url.path else page, url.fragment)


def named_pages(root: Path, source: str) -> Iterator[Checked]:
    """The pages that messages, alerts, policies and comments name, except in a URL."""
    for found in PAGE_IN_SOURCE.finditer(source):
        before = source[source.rfind("\n", 0, found.start()) + 1 : found.start()]
        if not re.search(r"://\S*$", before):
            yield line_at(source, found.start()), found[0], missing(root / found[1], found[2])


def excerpts(root: Path, text: str) -> Iterator[Checked]:
    """A block below `<!-- excerpt: PATH -->` counts as a link to its lines."""

    def lines(code: str) -> str:
        return "".join(f"\n{line}\n" for line in significant(code.splitlines()))

    for block in blocks(text):
        if source := block.markers.get("excerpt"):
            whole = lines((root / source).read_text()) if (root / source).is_file() else ""
            pattern = ".*".join(re.escape(lines(piece)) for piece in block.code.split(EXCERPT_GAP))
            yield block.line, source, None if re.search(pattern, whole, re.DOTALL) else "no such lines"


def quoted_paths(root: Path, page: Path, text: str) -> Iterator[Checked]:
    """A path in backticks begins with a top-level folder. It may start at the root, or at the page."""
    for line, code in quoted(text):
        found = re.fullmatch(r"((\.?\w+)/[\w/.*-]*)(?:#([\w-]+))?", code)
        if found and found[2] not in NOT_SOURCE and (root / found[2]).is_dir():
            path = re.sub(r"[^/]*\*.*", "", found[1])  # of a pattern, only its folder
            yield line, code, missing(page.parent / path, found[3]) and missing(root / path, found[3])


def make_commands(root: Path, page: Path, text: str) -> Iterator[Checked]:
    """A page beside a makefile means that one."""
    makefile = own if (own := page.with_name("Makefile")).exists() else root / "Makefile"
    in_blocks = [line for block in blocks(text) for line in enumerate(block.code.splitlines(), block.line)]
    for line, code in quoted(text) + in_blocks:
        for target in "".join(MAKE_COMMAND.findall(code)).split():
            yield line, f"make {target}", None if target in make_targets(makefile) else "no such target"


@cache
def make_targets(makefile: Path) -> list[str]:
    rules = re.findall(r"^([a-z][^:=\n]*):(?!=)", makefile.read_text().replace("\\\n", " "), re.MULTILINE)
    return " ".join(rules).split()


if __name__ == "__main__":
    problems = broken_links_everywhere()
    print(*problems, f"{len(problems)} broken links", sep="\n")
    sys.exit(bool(problems))
