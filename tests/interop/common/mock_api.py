"""An HTTP server for the APIs that have no server library here."""

import threading
from collections.abc import Callable, Iterator
from contextlib import suppress
from email.message import Message
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import NamedTuple

import driver


class Request(NamedTuple):
    path: str
    headers: Message
    body: bytes


class Answer(NamedTuple):
    media_type: str
    # A whole body, or its chunks.
    body: str | Iterator[str]
    status: int = 200


def serve(api: Callable[[Request], Answer]) -> None:
    class Handler(BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"
        disable_nagle_algorithm = True

        def handle(self) -> None:
            # Gateways are killed.
            with suppress(ConnectionError):
                super().handle()

        def do_POST(self) -> None:
            sent = self.rfile.read(int(self.headers.get("Content-Length", 0)))
            media_type, body, status = api(Request(self.path, self.headers, sent))
            self.send_response_only(status)
            self.send_header("Content-Type", media_type)
            if isinstance(body, str):
                self.send_header("Content-Length", str(len(body.encode())))
                self.end_headers()
                self.wfile.write(body.encode())
                return
            self.send_header("Transfer-Encoding", "chunked")
            self.end_headers()
            for chunk in map(str.encode, body):
                self.wfile.write(b"%x\r\n%s\r\n" % (len(chunk), chunk))
            self.wfile.write(b"0\r\n\r\n")

        do_GET = do_PUT = do_PATCH = do_DELETE = do_POST

    class Server(ThreadingHTTPServer):
        request_queue_size = 128

    server = Server(driver.ADDRESS, Handler)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    driver.serve_until_ended(server.server_port)
