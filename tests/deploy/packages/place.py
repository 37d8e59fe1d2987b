"""An empty place with an installed package, and how programs are started there."""

import configparser
import contextlib
import json
import os
import platform
import shlex
import socket
import subprocess
import tempfile
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any

from emulator import emulator

# The unprivileged user of the services and the containers.
USER = 65532
# What Debian and images call each processor.
ARCHITECTURES = {"x86_64": "amd64", "aarch64": "arm64"}

Command = Sequence[str | Path]


class Failed(Exception):
    """A package is not what it should be."""


def expect(what: str, found: object, wanted: object) -> None:
    if found != wanted:
        raise Failed(f"{what}: {found!r} instead of {wanted!r}")


def output_of(command: Command, **options: Any) -> str:
    done = subprocess.run(command, capture_output=True, text=True, check=False, **options)
    if done.returncode:
        raise Failed(f"{command[0]}: {done.stdout}{done.stderr}")
    return str(done.stdout).strip()


def free_ports(count: int) -> list[int]:
    with contextlib.ExitStack() as stack:
        sockets = [stack.enter_context(socket.create_server(("127.0.0.1", 0))) for _ in range(count)]
        return [each.getsockname()[1] for each in sockets]


class Place:
    """Where a package is installed, and how a program is started there."""

    def __init__(
        self,
        root: Path | None = None,
        directory: str | Path = "/",
        environment: dict[str, str] | None = None,
        processor: str = platform.machine(),
    ) -> None:
        self.root, self.directory, self.environment = root, directory, environment or {}
        self.emulator = emulator(processor, root)

    def _enter(self) -> None:
        if self.root:
            os.chroot(self.root)
            os.setgroups([])
            os.setgid(USER)
            os.setuid(USER)
        os.chdir(self.directory)
        os.umask(0o077)

    def attempt(self, *command: str | Path) -> subprocess.CompletedProcess[str]:
        """Runs a program to its end. Both outputs are in `stdout`."""
        return subprocess.run(
            [*self.emulator, *command],
            preexec_fn=self._enter,
            env=self.environment,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            check=False,
        )

    def run(self, *command: str | Path) -> None:
        """Runs a program, which must succeed."""
        done = self.attempt(*command)
        if done.returncode:
            raise Failed(f"{shlex.join(map(str, command))}: {done.stdout}")

    @contextlib.contextmanager
    def running(self, command: Command, *announced: str) -> Iterator[list[str]]:
        """Starts a program, waits for these words on its output, and gives the address after each."""
        with tempfile.TemporaryFile("w+") as errors:
            program = subprocess.Popen(
                [*self.emulator, *command],
                preexec_fn=self._enter,  # noqa: PLW1509 (it only makes system calls)
                env=self.environment,
                stdout=subprocess.PIPE,
                stderr=errors,
                text=True,
            )
            try:
                addresses = []
                for words in announced:
                    line = next((line for line in program.stdout or () if words in line), None)
                    if line is None:
                        raise Failed("it ended")
                    addresses.append(line.split()[-1])
                yield addresses
                program.terminate()
                expect("its exit code after SIGTERM", program.wait(), 0)
            except Failed as failure:
                errors.seek(0)
                raise Failed(f"{failure}\n--- {shlex.join(map(str, command))}\n{errors.read()}") from None
            finally:
                program.kill()
                program.wait()

    def gateway(self, command: Command) -> contextlib.AbstractContextManager[list[str]]:
        return self.running(command, "listening on ", "admin on ")

    @contextlib.contextmanager
    def payments(self, program: str) -> Iterator[str]:
        with self.running([program, "demo", "--payments-only", "127.0.0.1:0"], "payments on ") as [address]:
            yield address


def unpack(archive: Path, empty: Path) -> Path:
    """Unpacks an archive, and returns its folder."""
    subprocess.run(["tar", "--extract", "--file", archive, "--directory", empty], check=True)
    [folder] = empty.iterdir()
    return folder


class Debian:
    """A Debian package that is installed below a root, and what the service manager does with its unit."""

    def __init__(self, file: Path, root: Path, name: str, processor: str) -> None:
        self.root, self.name, self.processor = root, name, processor
        expect("its architecture", output_of(["dpkg-deb", "--field", file, "Architecture"]), ARCHITECTURES[processor])
        self._dpkg("--force-architecture", "--install", file)
        unit = configparser.ConfigParser(strict=False, interpolation=None)
        unit.read(root / f"usr/lib/systemd/system/{name}.service")
        self.service = unit["Service"]
        self.command = shlex.split(self.service["ExecStart"])

    def _dpkg(self, *arguments: str | Path) -> None:
        dpkg = ["dpkg", f"--root={self.root}", "--force-script-chrootless"]
        output_of([*dpkg, *arguments])

    def place(self, environment: dict[str, str]) -> Place:
        """The variables go through the unit's environment file."""
        settings = self.root / self.service["EnvironmentFile"].removeprefix("-/")
        settings.parent.mkdir(exist_ok=True)
        settings.write_text("".join(f"{name}={value}\n" for name, value in environment.items()))
        read = dict(line.split("=", 1) for line in settings.read_text().splitlines())
        return Place(self.root, self.service.get("WorkingDirectory", "/"), read, self.processor)

    def purge(self) -> None:
        self._dpkg("--purge", self.name)


class Image:
    """A container's files, as `podman load` unpacks them, and how it is started."""

    def __init__(self, file: Path, scratch: Path, processor: str) -> None:
        self.processor = processor
        self.buildah = ["buildah", "--storage-driver=vfs", f"--root={scratch}/images", f"--runroot={scratch}/running"]
        container = self._buildah("from", f"docker-archive:{file}")
        self.root = Path(self._buildah("mount", container))
        image = json.loads(self._buildah("inspect", container))["OCIv1"]
        expect("its platform", (image["os"], image["architecture"]), ("linux", ARCHITECTURES[processor]))
        config = image["config"]
        self.command = config["Entrypoint"] + config["Cmd"]
        self.environment = dict(variable.split("=", 1) for variable in config["Env"])
        expect("the user of the image", config["User"], f"{USER}:{USER}")

    def _buildah(self, *arguments: str) -> str:
        return output_of([*self.buildah, *arguments])

    def place(self, environment: dict[str, str]) -> Place:
        return Place(self.root, "/", self.environment | environment, self.processor)

    def mount(self, path: str) -> Path:
        """A volume, as an empty directory."""
        volume = self.root / path.lstrip("/")
        volume.mkdir(parents=True)
        return volume
