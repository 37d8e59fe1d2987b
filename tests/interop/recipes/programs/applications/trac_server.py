"""Trac, unchanged, with an administrator `ana` who signs in by HTTP Basic.

Each form of the permissions page is one execution: a grant has its subject as the item, and a revocation
the item `revoke`.
"""

import io
import sqlite3
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Any
from urllib.parse import parse_qs

import recipe

# Trac 1.6 reads this attribute while it is imported. Python has removed it.
sqlite3.version_info = (2, 6, 0)  # type: ignore[attr-defined]

from trac.env import Environment
from trac.perm import PermissionSystem
from trac.web.main import dispatch_request
from trac.web.standalone import TracHTTPServer
from werkzeug.datastructures import Authorization

PROJECT = Path("project").absolute()


def item_of(environ: dict[str, Any]) -> str | None:
    if environ["REQUEST_METHOD"] != "POST" or environ["PATH_INFO"] != "/admin/general/perm":
        return None
    body = environ["wsgi.input"].read(int(environ["CONTENT_LENGTH"]))
    environ["wsgi.input"] = io.BytesIO(body)
    form = parse_qs(body.decode())
    return form["subject"][0] if "add" in form else "revoke"


def application(environ: dict[str, Any], start_response: Callable[..., Any]) -> Iterable[bytes]:
    if environ["PATH_INFO"] == "/login":
        user = Authorization.from_header(environ.get("HTTP_AUTHORIZATION"))
        if not user or (user.username, user.password) != ("ana", "made-up"):
            start_response("401 Unauthorized", [("WWW-Authenticate", 'Basic realm="trac"'), ("Content-Length", "0")])
            return []
        environ["REMOTE_USER"] = user.username
    if (item := item_of(environ)) and not recipe.work(item):
        start_response("503 Service Unavailable", [("Retry-After", "0"), ("Content-Length", "10")])
        return [b"overloaded"]
    environ["trac.env_path"] = str(PROJECT)
    return dispatch_request(environ, start_response)


if not PROJECT.exists():
    PermissionSystem(Environment(str(PROJECT), create=True, options=[("logging", "log_type", "stderr")])).grant_permission("ana", "TRAC_ADMIN")
TracHTTPServer(("127.0.0.1", recipe.PORT), application, None, [str(PROJECT)], use_http_11=True).serve_forever()
