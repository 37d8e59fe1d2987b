#!/usr/bin/env python3
"""Runs the commands of README, tutorial and task pages, compares what they print, and checks the links of all pages.

It tests the program ONCEGATE_BIN, or that in target/debug. tests/docs/README.md says how to write a page
for it. Arguments select pages. The last line is `pages: N commands, N as shown, 0 broken links`.
"""

import os
import signal
import sys
import tempfile
from pathlib import Path

from links import REPOSITORY, broken_links_everywhere
from reader import SHOP_PORT, Reader
from transcript import Command, commands

SHOP = REPOSITORY / "docs/tutorial/shop.py"
PROVIDER = REPOSITORY / "docs/tutorial/provider.py"
PROTECT = "docs/guide/policies.md"
START_SHOP = Command(0, f"python3 shop.py {SHOP_PORT}", "shop", ["The shop listens on …"])


def first_steps(*beginnings: str) -> list[Command]:
    """The shop, and the first commands of "Protect an API" that begin like this. Other pages go on from there."""
    typed = commands((REPOSITORY / PROTECT).read_text())
    return [START_SHOP, *(next(one for one in typed if one.text.startswith(start)) for start in beginnings)]


FIRST_ORDER = first_steps("oncegate init", "oncegate serve", "curl")
# Each page, and what it takes for granted.
PAGES = {
    "README.md": [],
    "docs/tutorial.md": [],
    PROTECT: [START_SHOP],
    "docs/guide/signed-in-users.md": [],
    "docs/guide/receipts.md": FIRST_ORDER,
    "docs/guide/plugins.md": [],
    "docs/operations/changing.md": FIRST_ORDER,
    "docs/operations/fleet.md": first_steps("oncegate init"),
    "docs/operations/unknown-outcomes.md": FIRST_ORDER,
    "docs/operations/ran-twice.md": FIRST_ORDER,
    "docs/operations/backup.md": FIRST_ORDER,
    # Old and new are one program here. `make upgrade-test` has the real releases.
    "docs/operations/upgrading.md": [*FIRST_ORDER, Command(0, 'ln -s "$(command -v oncegate)" .')],
}


def follow(page: str, reader: Reader) -> tuple[int, int]:
    """Counts the page's commands, and those that print what it shows."""
    typed = commands((REPOSITORY / page).read_text())
    if not typed:
        sys.exit(f"{page} has no commands in console blocks")
    for step in PAGES[page]:
        if problem := reader.run(step):
            sys.exit(f"{page} needs `{step.text}`: {problem}")
    as_shown = 0
    for command in typed:
        if problem := reader.run(command):
            print(f"{page}:{command.line}: $ {command.text}\n{problem}", flush=True)
        else:
            as_shown += 1
    return len(typed), as_shown


def main() -> int:
    built = Path(os.environ.get("CARGO_TARGET_DIR", REPOSITORY / "target"), "debug/oncegate")
    program = Path(os.environ.get("ONCEGATE_BIN") or built).resolve()
    if not program.is_file():
        sys.exit(f"{program} does not exist: run `make build`, or set ONCEGATE_BIN")
    if unknown := set(sys.argv[1:]) - set(PAGES):
        sys.exit(f"{', '.join(sorted(unknown))}: not a page with commands. Choose from: {', '.join(PAGES)}")
    # The servers are in their own sessions. An exception ends them too, and a plain SIGTERM would not.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    typed = as_shown = 0
    for page in sys.argv[1:] or PAGES:
        with tempfile.TemporaryDirectory() as home, Reader(Path(home), program, [SHOP, PROVIDER]) as reader:
            counts = follow(page, reader)
        typed, as_shown = typed + counts[0], as_shown + counts[1]
    broken = broken_links_everywhere()
    print(*broken, f"pages: {typed} commands, {as_shown} as shown, {len(broken)} broken links", sep="\n")
    return 0 if as_shown == typed and not broken else 1


if __name__ == "__main__":
    sys.exit(main())
