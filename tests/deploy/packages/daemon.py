"""Runs a server beside the trials."""

import contextlib
import signal
import socket
import subprocess
import time
from pathlib import Path
from typing import Any

from place import Command, Failed


def serve(
    stack: contextlib.ExitStack,
    logs: Path,
    command: Command,
    ready: str | int,
    stop: signal.Signals = signal.SIGKILL,
    **options: Any,
) -> None:
    """Starts a server, and waits for these words in its log, or until this port is open. It ends when `stack` closes."""
    log = logs / f"{Path(command[0]).name}.log"
    with log.open("w") as file:
        server = subprocess.Popen(command, stdout=file, stderr=file, **options)
    stack.callback(server.wait)
    stack.callback(server.send_signal, stop)
    while not (ready in log.read_text() if isinstance(ready, str) else is_open(ready)):
        if server.poll() is not None:
            raise Failed(f"{command[0]} ended: {log.read_text()}")
        time.sleep(0.1)


def is_open(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0
