"""ASGI middleware that counts a JSON-RPC call, or refuses it as an overloaded server does: by its HTTP status."""

import asyncio
import json
from collections.abc import Callable
from typing import Any

import recipe
from starlette.requests import Request
from starlette.responses import Response
from starlette.types import ASGIApp, Message, Receive, Scope, Send


def counting(app: ASGIApp, path: str, item_of: Callable[[Request, dict[str, Any]], str | None]) -> ASGIApp:
    """`item_of` gets a request and its `params`, and names its work if it has any."""

    async def admit(scope: Scope, receive: Receive, send: Send) -> None:
        if scope["type"] != "http" or (scope["method"], scope["path"]) != ("POST", path):
            return await app(scope, receive, send)
        request = Request(scope, receive)
        body = await request.body()
        item = item_of(request, json.loads(body).get("params") or {})
        if item and not await asyncio.to_thread(recipe.work, item):
            return await Response("overloaded", 503, {"Retry-After": "0"})(scope, receive, send)
        unread: list[Message] = [{"type": "http.request", "body": body}]

        async def receive_again() -> Message:
            return unread.pop() if unread else await receive()

        await app(scope, receive_again, send)

    return admit
