#!/usr/bin/env python3
"""`make full`: runs each suite of suites.toml that has not passed with today's files.

Arguments select suites by name. With --matrix, it prints the jobs of the daily workflow instead. The last line is
`suites: N passed, N failed, N not run`. docs/internals/tests.md explains the results and the exit status.
"""

import json
import os
import signal
import subprocess
import sys
import time
from collections import deque
from pathlib import Path

from inputs import Inputs, environment
from results import Outcome, Result, SavedResults, table
from suites import InvalidListError, Suite, read_suites

LIST = "tests/full/suites.toml"
# Far more than any suite needs, so that it ends only one that hangs.
SUITE_MINUTES_MAX = 300
STOP_SECONDS_MAX = 30
FAILURE_LINES_SHOWN = 40
EXIT_FAILED = 1
EXIT_USAGE = 2
EXIT_STOPPED = 130


class FullRun:
    def __init__(self, repository: Path, suites: list[Suite]) -> None:
        self.repository = repository
        self.suites = suites
        self.directory = Path(os.environ.get("CARGO_TARGET_DIR") or "target", "full")
        self.directory.mkdir(parents=True, exist_ok=True)
        self.saved = SavedResults(self.directory)
        # The suites that this run has reached, each with the note that it gets if it has no result at the end.
        self.reached: dict[str, str] = {}
        # Suites that failed in this run. They stay failures, even if a file has changed since.
        self.failures: dict[str, Result] = {}

    def run_unless_passed(self, suite: Suite) -> None:
        digest = Inputs(self.repository).digest_for(suite)
        earlier = self.saved.find(suite.name, digest)
        self.reached[suite.name] = "files have changed since it started"
        if earlier and earlier.outcome is Outcome.PASSED:
            return
        if reason := suite.why_it_cannot_run():
            self.reached[suite.name] = reason
            print(f"{suite.name}: not run, because {reason}", flush=True)
            return
        try:
            result = self.run(suite)
        except KeyboardInterrupt:
            self.reached[suite.name] = "it was stopped"
            raise
        if result.outcome is Outcome.FAILED:
            self.failures[suite.name] = result
        # If a file has changed meanwhile, the suite may have tested neither the old nor the new state.
        if Inputs(self.repository).digest_for(suite) == digest:
            self.saved.save(suite.name, digest, result)

    def run(self, suite: Suite) -> Result:
        log = self.directory / f"{suite.name}.log"
        print(f"{suite.name}: running `{suite.command}`, with its output in {log}", flush=True)
        started = time.monotonic()
        has_passed = execute(suite.command, environment(self.repository), log)
        minutes = (time.monotonic() - started) / 60
        with log.open(encoding="utf-8", errors="replace") as lines:
            last_lines = deque((line.rstrip() for line in lines if line.strip()), maxlen=FAILURE_LINES_SHOWN)
        if has_passed:
            print(f"{suite.name}: passed after {minutes:.1f} minutes", flush=True)
            return Result(Outcome.PASSED, last_lines[-1] if last_lines else "", minutes)
        print(*last_lines, f"{suite.name}: FAILED after {minutes:.1f} minutes", sep="\n", flush=True)
        return Result(Outcome.FAILED, f"see {log}", minutes)

    def results(self, selected: list[Suite]) -> dict[str, Result]:
        """The result of every suite for the files as they are now, from this run or from an earlier one."""
        inputs = Inputs(self.repository)
        results = {}
        for suite in self.suites:
            result = self.failures.get(suite.name) or self.saved.find(suite.name, inputs.digest_for(suite))
            otherwise = "the run was stopped before it" if suite in selected else "it was not selected"
            results[suite.name] = result or Result(Outcome.NOT_RUN, self.reached.get(suite.name, otherwise))
        return results


def execute(command: str, variables: dict[str, str], log: Path) -> bool:
    """The command stays in the terminal's process group, so that it gets Ctrl-C, and sudo can ask for a password."""
    with log.open("ab", buffering=0) as output:
        output.truncate(0)
        process = subprocess.Popen(
            ["bash", "-c", command], env=variables, stdin=subprocess.DEVNULL, stdout=output, stderr=output
        )
        try:
            return process.wait(SUITE_MINUTES_MAX * 60) == 0
        except subprocess.TimeoutExpired:
            output.write(f"\nThe suite exceeded its limit of {SUITE_MINUTES_MAX} minutes.\n".encode())
            return False
        finally:
            stop(process)


def stop(process: subprocess.Popen[bytes]) -> None:
    """Ends a command that still runs, with its descendants: a shell does not pass a signal on."""
    if process.poll() is not None:
        return
    for process_id in with_descendants(process.pid):
        try:
            os.kill(process_id, signal.SIGTERM)
        except (ProcessLookupError, PermissionError):
            continue
    try:
        process.wait(STOP_SECONDS_MAX)
    except subprocess.TimeoutExpired:
        process.kill()


def with_descendants(root: int) -> list[int]:
    children: dict[int, list[int]] = {}
    for status in Path("/proc").glob("[0-9]*/stat"):
        try:
            # The fields are: id (name) state parent. A name can contain spaces and brackets.
            parent = int(status.read_bytes().rpartition(b")")[2].split()[1])
        except (OSError, IndexError):
            continue
        children.setdefault(parent, []).append(int(status.parent.name))
    found = []
    waiting = deque([root])
    while waiting:
        found.append(waiting.popleft())
        waiting.extend(children.get(found[-1], []))
    return found


def daily_jobs(suites: list[Suite]) -> list[dict[str, str]]:
    return [
        {"suite": suite.name, "options": " ".join(need.container for need in suite.needs if need.container)}
        for suite in suites
    ]


def main(names: list[str]) -> int:
    """Runs in the top directory of the repository, as make does."""
    try:
        suites = read_suites(Path(LIST))
    except (InvalidListError, OSError) as error:
        print(error, file=sys.stderr)
        return EXIT_USAGE
    if names == ["--matrix"]:
        print(json.dumps({"include": daily_jobs(suites)}))
        return 0
    known = [suite.name for suite in suites]
    if unknown := [name for name in names if name not in known]:
        print(f"{LIST} has no suite {', '.join(unknown)}. Choose from: {' '.join(known)}", file=sys.stderr)
        return EXIT_USAGE

    selected = [suite for suite in suites if suite.name in names or not names]
    full_run = FullRun(Path.cwd(), suites)
    was_stopped = False
    for stop_signal in (signal.SIGINT, signal.SIGTERM):
        signal.signal(stop_signal, interrupt_once)
    try:
        for suite in selected:
            full_run.run_unless_passed(suite)
    except KeyboardInterrupt:
        was_stopped = True

    results = full_run.results(selected)
    print(f"\n{table(results)}")
    if was_stopped:
        return EXIT_STOPPED
    has_failure = any(result.outcome is Outcome.FAILED for result in results.values())
    # A suite that was asked for by name must pass. Otherwise a daily job that cannot run would look healthy.
    lacks_named_suite = any(results[name].outcome is not Outcome.PASSED for name in names)
    return EXIT_FAILED if has_failure or lacks_named_suite else 0


def interrupt_once(*_: object) -> None:
    """A signal to the whole process group can arrive twice, because make passes it on."""
    for stop_signal in (signal.SIGINT, signal.SIGTERM):
        signal.signal(stop_signal, signal.SIG_IGN)
    raise KeyboardInterrupt


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
