"""The link checker finds each kind of broken link, and accepts its sound neighbour."""

import tempfile
import unittest
from pathlib import Path

from links import broken_links


def broken(files: dict[str, str]) -> list[str]:
    with tempfile.TemporaryDirectory() as root:
        for name, text in files.items():
            Path(root, name).parent.mkdir(exist_ok=True)
            Path(root, name).write_text(text)
        return list(broken_links(Path(root)))


class Links(unittest.TestCase):
    def test_a_missing_file_heading_or_excerpt_is_a_broken_link(self) -> None:
        page = (
            "# A `b`, c\n[1](#a-b-c) [2](a.md#a-b-c) `[3](code.md)` [4](https://example.com/x)\n"
            "[5](b.md) [6](#d)\n<!-- excerpt: gone.py -->\n```\n# d\n```\n"
        )
        self.assertEqual(
            broken({"a.md": page}),
            ["a.md:3: b.md: no such file", "a.md:3: #d: no such heading", "a.md:6: gone.py: no such lines"],
        )

    def test_an_excerpt_has_whole_lines_in_their_order_and_marks_its_gaps(self) -> None:
        for shown, count in [("a\n# …\nc = 10", 0), ("a\nc = 10", 1), ("b\n# …\na", 1), ("c = 1", 1)]:
            files = {"a.md": f"<!-- excerpt: b.toml -->\n```\n{shown}\n```\n", "b.toml": "a\nb\nc = 10\n"}
            self.assertEqual(len(broken(files)), count, shown)

    def test_a_heading_that_an_alert_names_must_exist(self) -> None:
        page = str(Path("docs", "a.md"))  # in one piece, it would be a broken link of this file
        files = {page: "# Down\n", "alerts.yaml": f"{page}#down.\nhttps://example.com/{page}#up\n{page}#up\n"}
        self.assertEqual(broken(files), [f"alerts.yaml:3: {page}#up: no such heading"])

    def test_only_the_changelog_may_name_a_path_or_target_that_is_gone(self) -> None:
        page = "`src/a.rs` `src/*.rs` `text/html` `src/b.rs`\n```\nA=1 make test gone B=2\n```\n"
        files = {"a.md": page, "CHANGELOG.md": page, "src/a.rs": "", "Makefile": "lint test: build\n"}
        self.assertEqual(broken(files), ["a.md:1: src/b.rs: no such file", "a.md:3: make gone: no such target"])

    def test_the_store_of_a_gateway_that_ran_in_the_checkout_breaks_no_link(self) -> None:
        self.assertEqual(broken({"a.md": "`data/backups`\n", "data/journal": ""}), [])
