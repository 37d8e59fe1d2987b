"""Reads suites.toml, the one list of the suites that `make full` and the daily workflow run."""

import subprocess
import tomllib
from dataclasses import dataclass
from pathlib import Path

CHECK_SECONDS_MAX = 30


class InvalidListError(Exception):
    """The list cannot be used. The message names the file and the entry."""


@dataclass(frozen=True)
class Condition:
    """Something that a suite needs of the machine."""

    check: str
    reason: str
    container: str = ""

    def is_met(self) -> bool:
        try:
            checked = subprocess.run(
                ["bash", "-c", self.check],
                stdin=subprocess.DEVNULL,
                capture_output=True,
                timeout=CHECK_SECONDS_MAX,
                check=False,
            )
        except subprocess.TimeoutExpired:
            return False
        return checked.returncode == 0


@dataclass(frozen=True)
class Suite:
    name: str
    command: str
    needs: list[Condition]
    reads_pages: bool = False

    def why_it_cannot_run(self) -> str | None:
        return next((condition.reason for condition in self.needs if not condition.is_met()), None)


def read_suites(file: Path) -> list[Suite]:
    try:
        tables = tomllib.loads(file.read_text(encoding="utf-8-sig"))
    except tomllib.TOMLDecodeError as error:
        raise InvalidListError(f"{file}: {error}") from error

    conditions = {}
    for name, fields in tables.get("conditions", {}).items():
        try:
            conditions[name] = Condition(**fields)
        except TypeError as error:
            raise InvalidListError(f"{file}: conditions.{name}: {error}") from error

    suites = []
    for name, fields in tables.get("suites", {}).items():
        try:
            needs = [conditions[need] for need in fields.get("needs", [])]
            suites.append(Suite(name, **{"command": f"make {name}", **fields, "needs": needs}))
        except KeyError as error:
            raise InvalidListError(f"{file}: suites.{name}.needs: there is no condition {error}") from error
        except TypeError as error:
            raise InvalidListError(f"{file}: suites.{name}: {error}") from error
    if not suites:
        raise InvalidListError(f"{file}: the table `suites` is missing or empty")
    return suites
