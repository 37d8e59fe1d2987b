"""What a server needs of the suite that has started it: `make recipes` (recipe.py) or `make clients` (lines.py)."""

import itertools
import threading
from collections.abc import Iterator

import lines
import recipe

# `make clients` lets the server choose its port.
IS_RECIPE = recipe.PORT != 0
ADDRESS = ("127.0.0.1", recipe.PORT)


class Overloaded(Exception):
    """The server must refuse the request, which has not run."""


def execute(order: str) -> Iterator[str]:
    """Counts an execution, and returns the pieces of its answer. The suite may hold back each of them."""
    if IS_RECIPE:
        if not (number := recipe.work(order)):
            raise Overloaded
        return iter([f"answer {number}"] + [", and more"] * (lines.PIECES - 1))
    pieces = (lines.piece(order, number).result() for number in range(lines.PIECES))
    return itertools.chain([next(pieces)], pieces)


def serve_until_ended(port: int) -> None:
    if IS_RECIPE:
        threading.Event().wait()
    lines.run_server(port)
