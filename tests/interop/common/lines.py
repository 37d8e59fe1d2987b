"""The JSON lines between a program and `make clients`. Its `protocols/library.rs` and `server.rs` describe them."""

import itertools
import json
import os
import sys
import threading
from collections.abc import Callable
from concurrent.futures import Future
from importlib.metadata import version
from typing import NamedTuple

PIECES = 3
AUTHORIZATION = "Bearer customer"

printing = threading.Lock()


def say(**line: object) -> None:
    with printing:
        print(json.dumps(line), flush=True)


class Call(NamedTuple):
    """What the driver asks of a client."""

    url: str
    method: str
    order: str
    id: int = 0
    mode: str = ""
    amount: int = 1
    header_key: str = ""
    message_key: str = ""
    attempt: int = 0
    deadline_ms: int = 0
    hedge_url: str = ""
    # If set, it gets the pieces of the answer, and the driver does not.
    collected: list[str] | None = None

    def headers(self) -> dict[str, str]:
        return {"authorization": AUTHORIZATION} | ({"idempotency-key": self.header_key} if self.header_key else {})

    def timeout(self) -> float | None:
        return self.deadline_ms / 1000 or None

    def got(self, piece: str) -> None:
        if self.collected is None:
            say(id=self.id, piece=piece)
        else:
            self.collected.append(piece)

    def text(self, make: Callable[[Call], object]) -> str:
        """Makes the call, and returns its whole answer."""
        pieces: list[str] = []
        make(self._replace(collected=pieces))
        return "".join(pieces)


class Failure(Exception):
    """An error with the code and the message that the library shows."""

    def __init__(self, code: object, message: str | None) -> None:
        self.code, self.message = str(code), message


def run_client(package: str, make: Callable[[Call], str | None]) -> None:
    """Makes each call in a thread. `make` returns the `Idempotency-Status`, if the library shows it."""

    def work(call: Call) -> None:
        try:
            say(id=call.id, outcome=make(call))
        except Failure as failure:
            say(id=call.id, code=failure.code, message=failure.message)
        except Exception as error:  # noqa: BLE001
            say(id=call.id, code=type(error).__name__, message=str(error))

    say(name=f"{package} {version(package)}")
    for line in sys.stdin:
        threading.Thread(target=work, args=[Call(**json.loads(line))]).start()
    os._exit(0)


asked: dict[int, Future[str]] = {}
numbers = itertools.count()


def piece(order: str, number: int) -> Future[str]:
    """Asks the driver for a piece of an answer. Piece 0 counts as an execution."""
    question, text = next(numbers), Future()
    text.set_running_or_notify_cancel()
    asked[question] = text
    say(id=question, order=order, piece=number)
    return text


def run_server(port: int) -> None:
    say(port=port)
    for line in sys.stdin:
        answer = json.loads(line)
        asked.pop(answer["id"]).set_result(answer["text"])
    os._exit(0)
