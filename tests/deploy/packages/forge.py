"""A stand-in for GitHub's API of releases, with the calls that `gh release` makes. It has one repository and one tag.

The calls are described at https://docs.github.com/en/rest/releases.
"""

import contextlib
import http.server
import json
import re
import ssl
import threading
import urllib.parse
from pathlib import Path
from typing import Any

REPOSITORY = "Example/oncegate"
API = f"/api/v3/repos/{REPOSITORY}"
TOKEN = "of-the-forge"

Answer = tuple[int, object]
NOT_FOUND: Answer = (404, {"message": "Not Found"})
UNAUTHORIZED: Answer = (401, {"message": "Bad credentials"})


class Forge(http.server.ThreadingHTTPServer):
    # `gh` uploads several files at once.
    request_queue_size = 32

    def __init__(self, certificate_and_key: Path, tag: str) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(certificate_and_key)
        self.socket = context.wrap_socket(self.socket, server_side=True)
        self.url = f"https://127.0.0.1:{self.server_port}"
        self.lock = threading.Lock()
        self.tag = tag
        self.release: dict[str, Any] | None = None
        self.assets: dict[str, bytes] = {}
        # How many calls have changed something.
        self.changes = 0
        # The upload of this file is refused.
        self.refused: str | None = None

    def answer(self, method: str, target: str, body: bytes) -> Answer:
        path, _, query = target.partition("?")
        if path == "/api/graphql":
            return 200, {"data": {"repository": self._query(json.loads(body))}}
        self.changes += method != "GET"
        if (method, path) == ("POST", f"{API}/releases"):
            self.release = json.loads(body)
            return 201, self._described()
        if not self.release:
            return NOT_FOUND
        asset = urllib.parse.unquote(path.removeprefix(f"{API}/releases/assets/"))
        match method, path.removeprefix(f"{API}/releases/"):
            case "GET", found if found == "1" or (found == f"tags/{self.tag}" and not self.release["draft"]):
                return 200, self._described()
            case "PATCH", "1":
                self.release |= json.loads(body)
                return 200, self._described()
            case "POST", "1/assets":
                [name] = urllib.parse.parse_qs(query)["name"]
                if name in self.assets or name == self.refused:
                    return 422, {"message": "Validation Failed"}
                self.assets[name] = body
                return 201, {"name": name}
            case "GET", _ if asset in self.assets:
                return 200, self.assets[asset]
            case "DELETE", _ if asset in self.assets:
                del self.assets[asset]
                return 204, b""
        return NOT_FOUND

    def _query(self, request: dict[str, Any]) -> object:
        """GraphQL finds tags and drafts."""
        if re.search(r"\bref\(", request["query"]):
            return {"ref": {"id": "1"} if request["variables"]["tagName"] == f"refs/tags/{self.tag}" else None}
        return {"release": self.release and {"databaseId": 1, "isDraft": self.release["draft"]}}

    def _described(self) -> object:
        releases = f"{self.url}{API}/releases"
        return (self.release or {}) | {
            "id": 1,
            "url": f"{releases}/1",
            "html_url": f"{self.url}/{REPOSITORY}/releases/tag/{self.tag}",
            "upload_url": f"{releases}/1/assets{{?name,label}}",
            "assets": [{"name": name, "url": f"{releases}/assets/{urllib.parse.quote(name)}"} for name in self.assets],
        }


class Handler(http.server.BaseHTTPRequestHandler):
    server: Forge

    def handle(self) -> None:
        # `gh` looks for a release in two ways at once, and cancels the slower call.
        with contextlib.suppress(ConnectionError, ssl.SSLError):
            super().handle()

    def respond(self) -> None:
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        known = self.headers.get("Authorization", "").endswith(f" {TOKEN}")
        with self.server.lock:
            status, answer = self.server.answer(self.command, self.path, body) if known else UNAUTHORIZED
        content = answer if isinstance(answer, bytes) else json.dumps(answer).encode()
        self.send_response(status)
        self.send_header(
            "Content-Type", "application/octet-stream" if isinstance(answer, bytes) else "application/json"
        )
        self.send_header("Content-Length", str(len(content)))
        self.end_headers()
        self.wfile.write(content)

    do_GET = do_POST = do_PATCH = do_DELETE = respond

    def log_message(self, format: str, *args: object) -> None:
        """Logs nothing: `gh` reports each error."""
