#!/usr/bin/env python3
"""Prints how the files of a folder were made: `provenance.py FOLDER [NAME=PROGRAM]…`.

The output is an in-toto statement with the predicate of SLSA 1. It is not signed. Each NAME=PROGRAM is a program that
was given to deploy/packages.sh, and so was not built in this run. docs/operations/downloads.md describes the fields.
"""

import hashlib
import json
import os
import subprocess
import sys
from pathlib import Path

from linked import ROOT, output_of


def resource(name: str, file: Path) -> dict[str, object]:
    return {"name": name, "digest": {"sha256": hashlib.sha256(file.read_bytes()).hexdigest()}}


def source() -> list[dict[str, object]]:
    """The commit. A copy of the source without Git's files has none."""
    try:
        commit = output_of("git", "rev-parse", "HEAD").strip()
    except subprocess.CalledProcessError:
        return []
    changed = bool(output_of("git", "status", "--porcelain"))
    return [{"name": "source", "digest": {"gitCommit": commit}, "annotations": {"uncommittedChanges": changed}}]


def run_details() -> dict[str, object]:
    if "GITHUB_ACTIONS" not in os.environ:
        return {"builder": {"id": "urn:oncegate:builder:local"}}
    run = "{GITHUB_SERVER_URL}/{GITHUB_REPOSITORY}/actions/runs/{GITHUB_RUN_ID}/attempts/{GITHUB_RUN_ATTEMPT}"
    return {
        "builder": {"id": "{GITHUB_SERVER_URL}/{GITHUB_WORKFLOW_REF}".format_map(os.environ)},
        "metadata": {"invocationId": run.format_map(os.environ)},
    }


def statement(folder: Path, given: dict[str, str]) -> dict[str, object]:
    programs = [resource(name, Path(file)) for name, file in given.items()]
    return {
        "_type": "https://in-toto.io/Statement/v1",
        "subject": [resource(file.name, file) for file in sorted(folder.iterdir())],
        "predicateType": "https://slsa.dev/provenance/v1",
        "predicate": {
            "buildDefinition": {
                "buildType": "urn:oncegate:make-packages:v1",
                "externalParameters": {"givenPrograms": list(given)},
                "internalParameters": {"rustc": output_of("rustc", "--version").strip()},
                "resolvedDependencies": [*source(), resource("Cargo.lock", ROOT / "Cargo.lock"), *programs],
            },
            "runDetails": run_details(),
        },
    }


if len(sys.argv) < 2 or not all("=" in argument for argument in sys.argv[2:]):
    sys.exit("usage: provenance.py FOLDER [NAME=PROGRAM]…")
print(json.dumps(statement(Path(sys.argv[1]), dict(argument.split("=", 1) for argument in sys.argv[2:])), indent=1))
