"""Runs run.py in a small repository, whose suites write their names into a file."""

import json
import os
import re
import signal
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path

from suites import read_suites

HERE = Path(__file__).resolve().parent
REPOSITORY = HERE.parents[1]
LIST = """
[suites]
first = {}
second = { reads_pages = true }

[conditions.lucky]
check = "test -e target/lucky"
reason = "this machine has no luck"
container = "--lucky"
"""
MAKEFILE = """
first second:
\t@echo $@$(TESTS) >>target/ran; test ! -e target/$@.sh || bash target/$@.sh
\t@echo $@: all well
"""


class FullRunTest(unittest.TestCase):
    def setUp(self) -> None:
        self.root = Path(self.enterContext(tempfile.TemporaryDirectory()))
        subprocess.run(["git", "init", "--quiet"], cwd=self.root, check=True)
        self.write("tests/full/suites.toml", LIST)
        self.write("Makefile", MAKEFILE)
        self.write(".gitignore", "/target\n")
        self.write("Cargo.lock", "1")
        self.write("docs/tutorial.md", "1")
        self.write("target/ran", "")

    def write(self, name: str, text: str) -> None:
        (self.root / name).parent.mkdir(parents=True, exist_ok=True)
        (self.root / name).write_text(text)

    def start(self, *arguments: str, **variables: str) -> subprocess.Popen[str]:
        return subprocess.Popen(
            [sys.executable, "-B", HERE / "run.py", *arguments],
            cwd=self.root,
            env={"PATH": os.environ["PATH"], **variables},
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
        )

    def full(self, *arguments: str, status: int = 0, **variables: str) -> str:
        return self.finish(self.start(*arguments, **variables), status)

    def finish(self, process: subprocess.Popen[str], status: int) -> str:
        output = process.communicate(timeout=60)[0]
        self.assertEqual(process.returncode, status, output)
        return output

    def assert_ran(self, *suites: str) -> None:
        """Checks which suites have run since the last call."""
        self.assertEqual((self.root / "target/ran").read_text().split(), list(suites))
        self.write("target/ran", "")

    def assert_totals(self, output: str, totals: str) -> None:
        self.assertEqual(output.splitlines()[-1], f"suites: {totals}", output)

    def test_a_suite_that_has_passed_does_not_run_again(self) -> None:
        self.full()
        self.assert_ran("first", "second")
        output = self.full()
        self.assert_ran()
        self.assertRegex(output, r"\nfirst +passed +\d+\.\d +first: all well\n")
        self.assert_totals(output, "2 passed, 0 failed, 0 not run")

    def test_a_failure_stops_no_other_suite_and_runs_again(self) -> None:
        self.write("target/first.sh", "echo the cause; exit 1")
        output = self.full(status=1)
        self.assert_ran("first", "second")
        self.assertIn("the cause", output)
        self.assert_totals(output, "1 passed, 1 failed, 0 not run")
        self.assert_totals(self.full("second", status=1), "1 passed, 1 failed, 0 not run")
        self.write("target/first.sh", "")
        self.assert_totals(self.full(), "2 passed, 0 failed, 0 not run")
        self.assert_ran("first")

    def test_a_changed_or_new_file_runs_every_suite_again(self) -> None:
        self.full()
        self.assert_ran("first", "second")
        for name in ["Cargo.lock", "tests/new.rs", "plugins/README.md"]:
            self.write(name, "2")
            self.full()
            self.assert_ran("first", "second")

    def test_a_changed_page_runs_only_the_suites_that_read_pages(self) -> None:
        self.full()
        self.assert_ran("first", "second")
        for name in ["docs/tutorial.md", "CHANGELOG.md"]:
            self.write(name, "2")
            self.full()
            self.assert_ran("second")

    def test_staging_a_change_runs_nothing_again(self) -> None:
        subprocess.run(["git", "add", "--all"], cwd=self.root, check=True)
        (self.root / "Cargo.lock").unlink()
        self.write("new.rs", "")
        self.full()
        self.assert_ran("first", "second")
        subprocess.run(["git", "add", "--all"], cwd=self.root, check=True)
        self.full()
        self.assert_ran()

    def test_another_binary_under_test_runs_every_suite_again(self) -> None:
        for content in ["1", "2"]:
            self.write("target/oncegate", content)
            self.full(ONCEGATE_BIN="target/oncegate")
            self.assert_ran("first", "second")

    def test_a_suite_does_not_count_if_a_file_changes_while_it_runs(self) -> None:
        self.write("target/first.sh", "echo 2 >Cargo.lock")
        output = self.full()
        self.assertRegex(output, r"\nfirst +not run +files have changed")
        self.assert_totals(output, "1 passed, 0 failed, 1 not run")

    def test_no_variable_narrows_a_suite(self) -> None:
        self.full(TESTS="-part", MAKEFLAGS="TESTS=-part")
        self.assert_ran("first", "second")

    def test_a_suite_that_cannot_run_is_named_with_its_reason(self) -> None:
        self.write("tests/full/suites.toml", LIST.replace("first = {}", 'first = { needs = ["lucky"] }'))
        output = self.full()
        self.assert_ran("second")
        self.assertRegex(output, r"\nfirst +not run +this machine has no luck\n")
        self.assert_totals(output, "1 passed, 0 failed, 1 not run")
        self.full("first", status=1)
        self.write("target/lucky", "")
        self.assert_totals(self.full("first"), "2 passed, 0 failed, 0 not run")

    def test_a_stopped_run_ends_its_suite_and_continues_there(self) -> None:
        # The suite keeps the pipe open, so the test sees both its start and the end of all its processes.
        os.mkfifo(self.root / "target/pipe")
        self.write("target/second.sh", "sleep 600 >target/pipe & wait")
        for stop_signal in [signal.SIGTERM, signal.SIGINT]:
            process = self.start()
            with (self.root / "target/pipe").open() as pipe:
                process.send_signal(stop_signal)
                output = self.finish(process, 130)
                self.assertEqual(pipe.read(), "")
            self.assertRegex(output, r"\nsecond +not run +it was stopped\n")
            self.assert_totals(output, "1 passed, 0 failed, 1 not run")
        self.write("target/second.sh", "")
        self.assert_totals(self.full(), "2 passed, 0 failed, 0 not run")
        self.assert_ran("first", "second", "second", "second")

    def test_a_damaged_result_is_no_result(self) -> None:
        self.full()
        self.assert_ran("first", "second")
        self.write("target/full/first.json", '{"digest": ')
        self.full()
        self.assert_ran("first")

    def test_mistakes_in_a_name_or_in_the_list_run_nothing(self) -> None:
        self.assertIn("has no suite third. Choose from: first second", self.full("first", "third", status=2))
        for entry, message in [('{ needs = ["luck"] }', "first.needs: there is no"), ("{ page = true }", "'page'")]:
            self.write("tests/full/suites.toml", LIST.replace("{}", entry))
            self.assertIn(message, self.full(status=2))
        self.assert_ran()

    def test_the_daily_workflow_gets_each_suite_with_its_options(self) -> None:
        self.write("tests/full/suites.toml", LIST.replace("first = {}", 'first = { needs = ["lucky"] }'))
        jobs = [{"suite": "first", "options": "--lucky"}, {"suite": "second", "options": ""}]
        self.assertEqual(json.loads(self.full("--matrix")), {"include": jobs})


class RealListTest(unittest.TestCase):
    def setUp(self) -> None:
        self.suites = read_suites(HERE / "suites.toml")

    def test_every_suite_is_a_target_of_the_makefile(self) -> None:
        targets = re.findall(r"^([a-z0-9-]+):", (REPOSITORY / "Makefile").read_text(), re.MULTILINE)
        for suite in self.suites:
            program, target, *_ = suite.command.removeprefix("env -u ONCEGATE_BIN ").split()
            self.assertEqual(program, "make")
            self.assertIn(target, targets)

    def test_the_pages_name_only_suites_that_exist(self) -> None:
        text = "".join((REPOSITORY / page).read_text() for page in ["CONTRIBUTING.md", "docs/internals/tests.md"])
        named = " ".join(re.findall(r'SUITES="?([a-z0-9 -]+)', text)).split()
        self.assertGreater(len(named), 5)
        self.assertLessEqual(set(named), {suite.name for suite in self.suites})
