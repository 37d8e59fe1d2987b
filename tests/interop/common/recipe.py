"""The Python side of `make recipes`: the journal's commands, and the loop of a client program."""

import json
import os
import socket
import sys
import threading
import traceback
from collections.abc import Callable
from typing import Any

PORT = int(os.environ["PORT"]) if "JOURNAL" in os.environ else 0


def _ask(line: str) -> int:
    with socket.create_connection(("127.0.0.1", int(os.environ["JOURNAL"]))) as journal:
        journal.sendall(f"{line}\n".encode())
        return int(journal.makefile().readline())


def work(item: str) -> int:
    """An upstream does its work. Returns the item's executions so far, or 0 if it is overloaded. May block."""
    return _ask(f"work {item}")


def count(item: str) -> int:
    return _ask(f"count {item}")


def expect(item: str, executions: int) -> None:
    """Says how often the item must have run when this scenario ends."""
    _ask(f"expect {executions} {item}")


def overload(item: str) -> None:
    """The upstream refuses the next request for this item."""
    _ask(f"overload {item}")


def hold(item: str) -> None:
    """The upstream does the next work for this item, and answers only after `release`."""
    _ask(f"hold {item}")


def reached(item: str) -> None:
    """Waits until a request has met `hold` or `overload`."""
    _ask(f"reached {item}")


def release(item: str) -> None:
    _ask(f"release {item}")


def cut() -> None:
    """Resets every connection between the client and the gateway."""
    _ask("cut")


def client(*functions: Callable[..., Any]) -> None:
    """Runs each call of the suite in a thread. An exception is an error that the client's user would see."""
    by_name = {function.__name__.replace("_", "-"): function for function in functions}
    printing = threading.Lock()

    def run(call: dict[str, Any]) -> None:
        try:
            line = json.dumps({"id": call["id"], "ok": by_name[call["call"]](**call["arguments"])})
        except Exception as error:  # noqa: BLE001
            traceback.print_exc()
            line = json.dumps({"id": call["id"], "error": repr(error)})
        with printing:
            print(line, flush=True)

    for line in sys.stdin:
        threading.Thread(target=run, args=[json.loads(line)], daemon=True).start()
