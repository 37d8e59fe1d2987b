#!/usr/bin/env python3
"""Compares what the crates in gateway/ and plugins/ export with the last release: `make api-check`.

cargo-semver-checks finds most breaks, and exports.py adds what it does not look for. The tool is given
finished rustdoc JSON, because it would compile the dependencies of each crate in a folder of its own.
"""

import json
import os
import shutil
import subprocess
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import exports

ROOT = Path(__file__).resolve().parents[2]
TARGET = ROOT / os.environ.get("CARGO_TARGET_DIR", "target")
CARGO = os.environ.get("CARGO", "cargo")
# The one crate that is meant for others.
MAY_GROW = "oncegate-plugin-sdk"


def run(*command, **options):
    return subprocess.run(command, cwd=ROOT, check=True, stdout=subprocess.PIPE, **options).stdout


def document(source, into, incremental):
    """Writes PACKAGE.json for each library of a workspace, and the product's packages to products.txt."""
    workspace = ["--locked", "--no-deps", "--manifest-path", source / "Cargo.toml"]
    environment = {"RUSTDOC": ROOT / "tests/api/rustdoc.sh", "CARGO_TARGET_DIR": TARGET, "CARGO_INCREMENTAL": incremental}
    run(CARGO, "doc", "--quiet", "--workspace", "--lib", *workspace, env=os.environ | environment)
    shutil.rmtree(into, ignore_errors=True)
    into.mkdir(parents=True)
    products = []
    for package in json.loads(run(CARGO, "metadata", "--format-version=1", *workspace))["packages"]:
        for target in package["targets"]:
            if {"lib", "rlib"} & set(target["kind"]):
                # Moved, so that the other side cannot find it there.
                (TARGET / "doc" / f"{target['name']}.json").rename(into / f"{package['name']}.json")
                if Path(package["manifest_path"]).relative_to(source).parts[0] in ("gateway", "plugins"):
                    products.append(package["name"])
    (into / "products.txt").write_text("\n".join(products))


def document_release():
    """Returns the folder with the JSON of the last release. It is made once for each compiler."""
    lines = (ROOT / "tests/interop/upgrades/releases.txt").read_text().splitlines()
    version, commit, *_ = [line for line in lines if line[:1].isdigit()][-1].split()
    folder = TARGET / "api" / f"{commit}-{run('rustc', '--version', text=True).split()[1]}"
    if not (folder / "products.txt").exists():
        if subprocess.run(["git", "cat-file", "-e", commit], cwd=ROOT).returncode:
            sys.exit(f"api: this checkout lacks release {version}, commit {commit}. Run: git fetch --unshallow")
        print(f"api: documenting release {version}; this takes some minutes, once", file=sys.stderr)
        with tempfile.TemporaryDirectory() as source:
            run("tar", "-xm", "-C", source, input=run("git", "archive", commit))
            # Today's versions of the dependencies, so that they are compiled only once.
            shutil.copy(ROOT / "Cargo.lock", source)
            run(CARGO, "update", "--quiet", "--workspace", "--manifest-path", Path(source) / "Cargo.toml")
            # Another profile than today's. With equal versions, cargo would take one side's crates for the
            # other's. Dependencies are never incremental, so they are shared.
            document(Path(source).resolve(), folder, incremental="0")
    return folder


def read(folder):
    """The exports of each library in the folder, and the packages that belong to the product."""
    crates = {file.stem: exports.Crate(json.loads(file.read_text())) for file in folder.glob("*.json")}
    return crates, set((folder / "products.txt").read_text().split())


def semver_breaks(released, current):
    # As a minor release, whatever the versions say: from 0.3 to 0.4 the tool would allow everything.
    command = ["cargo-semver-checks", "semver-checks", "--release-type", "minor"]
    command += ["--baseline-rustdoc", released, "--current-rustdoc", current]
    result = subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
    return [result.stdout] if result.returncode else []


def main():
    release, today = document_release(), TARGET / "api/today"
    document(ROOT, today, incremental="1")
    (old, promised), (new, products) = read(release), read(today)
    renames = {pair for crate in new.values() for pair in crate.renames}

    def findings(name):
        if name not in new:
            return ["the release has this library, and today's workspace does not"]
        found = []
        if name in promised:
            found += semver_breaks(release / f"{name}.json", today / f"{name}.json")
            found += exports.changed(old[name], new[name], renames)
        if name != MAY_GROW:
            found += exports.added(old.get(name), new[name])
        return found

    names, broken = sorted(promised | products), 0
    with ThreadPoolExecutor(os.cpu_count()) as pool:
        for name, found in zip(names, pool.map(findings, names)):
            print(f"{name}: {'BROKEN' if found else 'ok'}", *found, sep="\n  ", flush=True)
            broken += bool(found)
    print(f"api: {len(names)} crates, {broken} broken")
    return 1 if broken else 0


if __name__ == "__main__":
    try:
        sys.exit(main())
    except subprocess.CalledProcessError as error:
        sys.exit(f"api: `{error.cmd[0]} {error.cmd[1]}` failed, so nothing was compared")
