"""Tries every file of a release: `try.py FOLDER`. Called by deploy/packages.sh, as root or in a namespace where it is.

Each package is installed into an empty place, and does its main job there. A file counts as tried if it has a trial
and passes all of them.
"""

import contextlib
import os
import platform
import signal
import subprocess
import sys
import tempfile
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path

import documents
import events
import newcomer
from place import ARCHITECTURES, Failed, expect
from publishing import Publisher
from servers import Servers

import gateway

# The timeout for one trial.
SECONDS_MAX = 300

# The name of a file, what is tried, and the trial, which gets the file and an empty folder.
Trial = tuple[str, str, Callable[[Path, Path], None]]


def trials(packages: Path, stack: contextlib.ExitStack) -> Iterator[Trial]:
    """The servers that a trial needs are started just before it."""
    [chart] = packages.glob("*.tgz")
    version = chart.stem.removeprefix("oncegate-")
    machine = platform.machine()
    archives = {processor: f"oncegate-{version}-{processor}-linux.tar.gz" for processor in (machine, "aarch64")}

    for processor, archive in archives.items():
        yield archive, "its README", partial(newcomer.try_readme, processor)
        yield archive, "oncegate", partial(gateway.try_archive, processor)
        yield f"oncegate_{version}_{ARCHITECTURES[processor]}.deb", "oncegate", partial(gateway.try_debian, processor)
        yield f"oncegate-{version}-{processor}-image.tar", "oncegate", partial(gateway.try_image, processor)
        for name in ("oncegate", "oncegate-events"):
            bill = partial(documents.try_bill, name, processor, packages / archive)
            yield f"{name}-{version}-{processor}.cdx.json", "the bill of materials", bill
    yield chart.name, "oncegate", partial(gateway.try_chart, packages / f"oncegate-{version}-{machine}-image.tar")
    yield f"oncegate-{version}-site.tar.gz", "the site", documents.try_site
    yield f"oncegate-{version}.intoto.json", "the provenance", documents.try_provenance

    signal.alarm(SECONDS_MAX)
    empty = Path(stack.enter_context(tempfile.TemporaryDirectory()))
    address, payments = stack.enter_context(gateway.from_archive(machine, packages / archives[machine], empty))
    shop = events.Shop(Servers(stack), address, lambda: gateway.charges(payments))
    for processor, archive in archives.items():
        name = "oncegate-events"
        yield archive, name, partial(events.try_archive, shop, processor)
        yield f"{name}_{version}_{ARCHITECTURES[processor]}.deb", name, partial(events.try_debian, shop, processor)
        yield f"{name}-{version}-{processor}-image.tar", name, partial(events.try_image, shop, processor)

    signal.alarm(SECONDS_MAX)
    publisher = Publisher(stack, packages, version)
    yield "SHA256SUMS", "publishing", publisher.try_first_run
    yield "SHA256SUMS", "publishing again", publisher.try_later_runs
    yield chart.name, "from the registry", publisher.try_chart
    for processor in archives:
        of_image = {
            "oncegate": partial(gateway.try_image, processor),
            "oncegate-events": partial(events.try_image, shop, processor),
        }
        for name, trial in of_image.items():
            pulled = partial(publisher.try_image, name, processor, trial)
            yield f"{name}-{version}-oci.tar", f"from the registry, on {processor}", pulled


def too_late(*_: object) -> None:
    raise Failed(f"not ready after {SECONDS_MAX} s")


def passes(name: str, file: Path, trial: Callable[[Path, Path], None]) -> bool:
    signal.alarm(SECONDS_MAX)
    with tempfile.TemporaryDirectory() as empty:
        # Programs of other users must be able to enter this directory.
        os.chmod(empty, 0o755)
        try:
            trial(file, Path(empty))
        except (Failed, subprocess.CalledProcessError) as failure:
            print(f"failed: {file.name}: {name}: {failure}", flush=True)
            return False
        finally:
            signal.alarm(0)
    print(f"ok: {file.name}: {name}", flush=True)
    return True


def main(packages: Path) -> int:
    signal.signal(signal.SIGALRM, too_late)
    # The programs run as another user, and read the files that the trials write.
    os.umask(0o022)
    built = {file.name for file in packages.iterdir()}
    sums = {line.split()[1]: line.split()[0] for line in (packages / "SHA256SUMS").read_text().splitlines()}
    expect("SHA256SUMS", sums, {name: documents.sha256(packages / name) for name in built - {"SHA256SUMS"}})
    with contextlib.ExitStack() as stack:
        results = [(file, passes(name, packages / file, trial)) for file, name, trial in trials(packages, stack)]
    tried = {file for file, _ in results} - {file for file, passed in results if not passed}
    print(f"packages: {len(built)} built, {len(tried)} installed and tried")
    return 0 if tried == built else 1


if __name__ == "__main__":
    sys.exit(main(Path(sys.argv[1]).absolute()))
