"""What the result of a suite depends on. A result counts only while the digest of these inputs stays the same."""

import hashlib
import os
import re
import subprocess
from pathlib import Path

from suites import Suite

# The manual, and the pages at the top, such as the README and the changelog. Other Markdown counts as
# source: a template's README, for example, has the commands that build it.
PAGE = re.compile(r"(docs/.*|[^/]*)\.md")
# The Makefile uses these to find programs and directories. Its other variables select a part of a suite.
MAKE_SETTINGS = {"CARGO", "CARGO_TARGET_DIR", "ONCEGATE_BIN", "PATH"}
# These select a part too, or pass on the arguments of `make full`.
OTHER_SELECTORS = {"MAKEFLAGS", "MAKELEVEL", "MFLAGS", "NEXTEST_PROFILE"}


def environment(repository: Path) -> dict[str, str]:
    """The caller's environment, without variables such as TESTS, with which only a part of a suite would run."""
    used_by_make = set(re.findall(r"\$\(([A-Z][A-Z0-9_]*)\)", (repository / "Makefile").read_text(encoding="utf-8")))
    selectors = (used_by_make - MAKE_SETTINGS) | OTHER_SELECTORS
    return {name: value for name, value in os.environ.items() if name not in selectors}


class Inputs:
    """The files of the repository as they are now, committed or not, and the settings of the tests."""

    def __init__(self, repository: Path) -> None:
        sources = hashlib.sha256()
        pages = hashlib.sha256()
        for name in file_names(repository):
            digest = pages if PAGE.fullmatch(name) else sources
            digest.update(os.fsencode(f"{name}\0{file_digest(repository / name)}\0"))
        for name, value in sorted(os.environ.items()):
            if name.startswith(("ONCEGATE_", "PROPTEST_")):
                # A setting such as ONCEGATE_BIN names a program, which can change under the same name.
                sources.update(os.fsencode(f"{name}\0{value}\0{file_digest(repository / value)}\0"))
        self.sources = sources.hexdigest()
        self.pages = pages.hexdigest()

    def digest_for(self, suite: Suite) -> str:
        return f"{self.sources} {self.pages}" if suite.reads_pages else self.sources


def file_names(repository: Path) -> list[str]:
    """The files that git tracks or would track."""
    command = ["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard"]
    listed = subprocess.run(command, cwd=repository, stdout=subprocess.PIPE, check=True).stdout
    names = {os.fsdecode(name) for name in listed.split(b"\0") if name}
    # A deleted file is listed until the deletion is committed, and a commit must not change the digest.
    return sorted(name for name in names if os.path.lexists(repository / name))


def file_digest(file: Path) -> str:
    if not os.path.isfile(file):
        return "no file"
    with file.open("rb") as content:
        return f"{hashlib.file_digest(content, 'sha256').hexdigest()} executable={os.access(file, os.X_OK)}"
