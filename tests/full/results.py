"""The results of the suites: how they are kept between two runs, and the table at the end of a run."""

import json
from dataclasses import dataclass
from enum import Enum
from pathlib import Path


class Outcome(Enum):
    PASSED = "passed"
    FAILED = "failed"
    NOT_RUN = "not run"


@dataclass(frozen=True)
class Result:
    outcome: Outcome
    # The last line of a suite that passed, the log of one that failed, or why a suite did not run.
    note: str
    minutes: float | None = None


class SavedResults:
    """One file for each suite, with its latest result and the digest of the inputs that gave it."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory

    def find(self, suite: str, digest: str) -> Result | None:
        try:
            saved = json.loads(self.file(suite).read_text(encoding="utf-8"))
            if saved["digest"] != digest:
                return None
            return Result(Outcome(saved["outcome"]), saved["note"], saved["minutes"])
        except (OSError, ValueError, KeyError, TypeError):
            # The file is missing, or a crash has cut it short. The suite then runs again.
            return None

    def save(self, suite: str, digest: str, result: Result) -> None:
        saved = {"digest": digest, "outcome": result.outcome.value, "note": result.note, "minutes": result.minutes}
        self.file(suite).write_text(json.dumps(saved), encoding="utf-8")

    def file(self, suite: str) -> Path:
        return self.directory / f"{suite}.json"


def table(results: dict[str, Result]) -> str:
    width = max(len(name) for name in [*results, "suite"])
    lines = [f"{'suite':<{width}}  {'result':<7}  minutes"]
    for name, result in results.items():
        minutes = "" if result.minutes is None else f"{result.minutes:.1f}"
        lines.append(f"{name:<{width}}  {result.outcome.value:<7}  {minutes:>7}  {result.note}".rstrip())
    outcomes = [result.outcome for result in results.values()]
    totals = ", ".join(f"{outcomes.count(outcome)} {outcome.value}" for outcome in Outcome)
    return "\n".join([*lines, f"suites: {totals}"])
