"""The shop of docs/tutorial.md. Start it with: python3 shop.py PORT

POST /orders places an order, and GET /orders lists all orders. They are kept in shop.db, in the current folder.
The header X-Crash kills the shop after it has saved a new order, and before it answers.
The header X-Lose closes the connection: with `request` before a new order is saved, and with `answer` after that.
The shop serves one request at a time and checks no credentials: it is only for the tutorial.
"""

import json
import os
import signal
import sqlite3
import sys
from contextlib import suppress
from http.server import BaseHTTPRequestHandler, HTTPServer

database = sqlite3.connect("shop.db")
database.executescript("""
    CREATE TABLE IF NOT EXISTS orders (id INTEGER PRIMARY KEY, item TEXT NOT NULL, key TEXT);
    CREATE TABLE IF NOT EXISTS receipt (id TEXT PRIMARY KEY, digest TEXT NOT NULL, answer TEXT);
""")


def place_order(item: str, key: str | None) -> str:
    order = database.execute("INSERT INTO orders (item, key) VALUES (?, ?)", (item, key)).lastrowid
    return json.dumps({"order": order, "item": item})


def place_order_once(item: str, key: str | None, header: str) -> tuple[str, str]:
    """Returns the answer, and the receipts that confirm it. `header` is the request's Idempotency-Receipt."""
    receipts = [receipt.split(".") for receipt in header.replace(",", " ").split()]
    with database:  # one transaction for the receipt and the order
        for id, digest in receipts:
            database.execute("INSERT OR IGNORE INTO receipt (id, digest) VALUES (?, ?)", (id, digest))
            digest, answer = database.execute("SELECT digest, answer FROM receipt WHERE id = ?", (id,)).fetchone()
            if answer:  # this request has run before
                database.rollback()
                return answer, f"{id}.{digest}"
        answer = place_order(item, key)
        for id, _ in receipts:
            stored = database.execute("UPDATE receipt SET answer = ? WHERE id = ? AND answer IS NULL", (answer, id))
            if stored.rowcount != 1:
                raise RuntimeError("the receipt is gone: place_order must not roll back")
    return answer, header


def orders() -> list[tuple[int, str, str | None]]:
    return database.execute("SELECT id, item, key FROM orders ORDER BY id").fetchall()


class Shop(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        if self.path != "/orders":
            return self.answer(404, '{"error": "not found"}')
        self.answer(200, "\n".join(json.dumps({"order": id, "item": item, "key": key}) for id, item, key in orders()))

    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        if self.path != "/orders":
            return self.answer(404, '{"error": "not found"}')
        try:
            item = str(json.loads(body)["item"])
        except (ValueError, KeyError, TypeError):
            return self.answer(400, '{"error": "the body must be a JSON object with an item"}')
        if self.headers.get("X-Lose") == "request":
            return
        before = orders()
        key, header = self.headers.get("Idempotency-Key"), self.headers.get("Idempotency-Receipt", "")
        answer, receipts = place_order_once(item, key, header)
        if "X-Crash" in self.headers and orders() != before:
            os.kill(os.getpid(), signal.SIGKILL)
        if self.headers.get("X-Lose") != "answer" or orders() == before:
            self.answer(201, answer, receipts)

    def answer(self, status: int, text: str, receipts: str = "") -> None:
        body = f"{text}\n".encode()
        self.send_response_only(status)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(body)))
        if receipts:
            self.send_header("Idempotency-Receipt", receipts)
        self.end_headers()
        self.wfile.write(body)


if __name__ == "__main__":
    if len(sys.argv) != 2 or not sys.argv[1].isdecimal():
        sys.exit("usage: python3 shop.py PORT")
    with HTTPServer(("127.0.0.1", int(sys.argv[1])), Shop) as server, suppress(KeyboardInterrupt):
        print(f"The shop listens on http://127.0.0.1:{server.server_port}", flush=True)
        server.serve_forever()
