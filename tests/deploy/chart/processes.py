"""Starts and stops the programs of a trial, and waits for conditions. Everything listens on 127.0.0.1."""

import contextlib
import http.client
import pathlib
import socket
import subprocess
import time
from collections.abc import Callable, Iterator, Sequence
from typing import Any, NamedTuple

REPOSITORY = pathlib.Path(__file__).resolve().parents[3]
TOOLS = REPOSITORY / "target/deploy-check/bin"
# The timeout of each wait.
PATIENCE_SECONDS = 120
# What has gone wrong in the threads of pods. It ends every wait.
FAULTS: list[str] = []

_ports_given: set[int] = set()


class Answer(NamedTuple):
    status: int
    outcome: str | None
    body: str


def free_port() -> int:
    while True:
        with socket.socket() as probe:
            probe.bind(("127.0.0.1", 0))
            port = probe.getsockname()[1]
        if port not in _ports_given:
            _ports_given.add(port)
            return port


def until[T](what: str, attempt: Callable[[], T | None]) -> T:
    """The first result of `attempt` that is true. A connection that fails counts as "not yet"."""
    deadline = time.monotonic() + PATIENCE_SECONDS
    while time.monotonic() < deadline:
        assert not FAULTS, "\n".join(FAULTS)
        with contextlib.suppress(OSError):
            if result := attempt():
                return result
        time.sleep(0.2)
    raise AssertionError(f"waited in vain for {what}")


def ask(
    port: int, path: str, headers: dict[str, str] | None = None, body: str | None = None, timeout: float = 90
) -> Answer:
    """One request on a new connection: a POST if it has a body."""
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port, timeout=timeout)) as connection:
        connection.request("POST" if body else "GET", path, body, headers or {})
        response = connection.getresponse()
        return Answer(response.status, response.getheader("Idempotency-Status"), response.read().decode())


def run(*command: object, **options: Any) -> str:
    """The output of a command that must succeed."""
    done = subprocess.run([str(word) for word in command], capture_output=True, text=True, check=False, **options)
    assert done.returncode == 0, f"{command}: {done.stdout}{done.stderr}"
    return done.stdout


@contextlib.contextmanager
def running(command: Sequence[object], log: pathlib.Path, **options: Any) -> Iterator[subprocess.Popen[bytes]]:
    with log.open("ab") as output:
        process = subprocess.Popen([str(word) for word in command], stdout=output, stderr=output, **options)
    try:
        yield process
    finally:
        process.kill()
        process.wait()
