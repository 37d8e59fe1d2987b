"""MCP's SDK for Python as a server. For `make recipes` it is behind OAuth, and issues tokens for client credentials."""

import asyncio
import logging
import socket
import threading
from typing import Annotated, Any

import driver
import recipe
import uvicorn
from admission import counting
from lines import PIECES, piece
from mcp.server.auth.provider import AccessToken
from mcp.server.auth.settings import AuthSettings
from mcp.server.mcpserver import Context, Elicit, MCPServer, Resolve
from mcp.server.mcpserver.exceptions import ToolError
from pydantic import BaseModel
from starlette.applications import Starlette
from starlette.requests import Request
from starlette.responses import JSONResponse
from starlette.types import Receive, Scope, Send

TOKEN = "made-up"


class Agreement(BaseModel):
    agreed: bool


def ask() -> Elicit[Agreement]:
    return Elicit("Do you agree?", Agreement)


async def pay(order: str, amount: int = 1, idempotency_key: str = "") -> str:
    if not driver.IS_RECIPE:
        return await asyncio.wrap_future(piece(order, 0))
    # `counting` has counted it: a tool cannot answer with the HTTP status of an overload.
    if order.startswith("busy") and recipe.count(order) == 1:
        raise ToolError("the calendar is busy, try again")
    return f"done {recipe.count(order)}"


async def watch(order: str, amount: int, context: Context) -> str:
    for number in range(PIECES - 1):
        await context.report_progress(number, PIECES, await asyncio.wrap_future(piece(order, number)))
    return await asyncio.wrap_future(piece(order, PIECES - 1))


async def confirm(order: str, amount: int, idempotency_key: str, answer: Annotated[Agreement, Resolve(ask)]) -> str:
    return await pay(order, amount, idempotency_key)


def shop(**settings: Any) -> MCPServer:
    server = MCPServer("shop", **settings)
    for name in ("pay", "look", "book_room", "cancel_room"):
        server.add_tool(pay, name=name)
    server.add_tool(watch)
    server.add_tool(confirm)
    return server


class Tokens:
    async def verify_token(self, token: str) -> AccessToken | None:
        return AccessToken(token=token, client_id="agent", scopes=[]) if token == TOKEN else None


def application(url: str) -> Starlette:
    """The server for clients that know it under this URL, which its OAuth metadata must name."""
    auth = AuthSettings(issuer_url=url, resource_server_url=f"{url}/mcp")
    server = shop(token_verifier=Tokens(), auth=auth)

    @server.custom_route("/.well-known/oauth-authorization-server", ["GET"])
    async def metadata(_: Request) -> JSONResponse:
        endpoints = {"authorization_endpoint": f"{url}/authorize", "token_endpoint": f"{url}/token"}
        return JSONResponse({"issuer": url, "response_types_supported": ["code"], **endpoints})

    @server.custom_route("/token", ["POST"])
    async def token(_: Request) -> JSONResponse:
        return JSONResponse({"access_token": TOKEN, "token_type": "Bearer"})

    return server.streamable_http_app()


applications: dict[str, asyncio.Future[Starlette]] = {}
running: list[asyncio.Task[None]] = []


async def run(host: str) -> None:
    app = application(f"http://{host}")
    async with app.router.lifespan_context(app):
        applications[host].set_result(app)
        await asyncio.Future()


async def by_host(scope: Scope, receive: Receive, send: Send) -> None:
    """Clients come directly and through the gateway, so the server has two URLs."""
    host = Request(scope).headers["Host"]
    if host not in applications:
        applications[host] = asyncio.Future()
        running.append(asyncio.create_task(run(host)))
    await (await applications[host])(scope, receive, send)


def item_of(request: Request, params: dict[str, Any]) -> str | None:
    is_signed_in = request.headers.get("Authorization") == f"Bearer {TOKEN}"
    return params.get("arguments", {}).get("order") if is_signed_in else None


if driver.IS_RECIPE:
    config = uvicorn.Config(counting(by_host, "/mcp", item_of), lifespan="off")
else:
    # The SDK logs every connection that is cut.
    logging.disable()
    config = uvicorn.Config(shop().streamable_http_app())
listener = socket.create_server(driver.ADDRESS)
threading.Thread(target=uvicorn.Server(config).run, args=[[listener]], daemon=True).start()
driver.serve_until_ended(listener.getsockname()[1])
