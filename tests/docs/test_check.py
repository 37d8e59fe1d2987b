"""The check of the pages fails when it should."""

import tempfile
import unittest
from pathlib import Path

from reader import Reader
from transcript import commands


def problems(page: str) -> list[str | None]:
    """The first line of what is wrong with each command."""
    with tempfile.TemporaryDirectory() as home, Reader(Path(home), Path("/bin/true"), []) as reader:
        return [problem and problem.splitlines()[0] for problem in map(reader.run, commands(page))]


class Check(unittest.TestCase):
    def test_only_a_gap_stands_for_other_output(self) -> None:
        for shown, problem in [
            ("1\n2\n3", None),
            ("…\n3", None),
            ("1\n…\n2\n…", None),
            ("1\n2\n4", "the output differs"),
            ("1\n2", "the output differs"),
            ("1…\n3", "the output differs"),
            ("…\n3\n…\n1", "the output differs"),
        ]:
            self.assertEqual(problems(f"```console\n$ seq \\\n 3\n{shown}\n```\n"), [problem], shown)

    def test_a_failed_command_and_a_server_that_ends_are_reported(self) -> None:
        page = "```console\n$ false | cat\n```\n<!-- terminal: a -->\n```console\n$ echo no\nready\n```\n"
        self.assertEqual(problems(page), ["it ended with status 1", "it ended with status 0"])

    def test_a_command_must_end_with_the_status_that_the_page_names(self) -> None:
        page = "".join(f"<!-- status: 2 -->\n```console\n$ exit {status}\n```\n" for status in (2, 0))
        self.assertEqual(problems(page), [None, "it ended with status 0"])

    def test_only_a_marked_command_is_repeated(self) -> None:
        block = "```console\n$ echo >> lines; wc -l < lines\n3\n```\n"
        self.assertEqual(problems(f"{block}<!-- repeat: until-shown -->\n{block}"), ["the output differs", None])

    def test_a_here_document_is_written_in_the_folder_that_was_entered(self) -> None:
        page = "```console\n$ mkdir a\n$ cd a\n$ cat > b <<'END'\ntext\nEND\n$ cat ../a/b\ntext\n```\n"
        self.assertEqual(problems(page), [None] * 4)
