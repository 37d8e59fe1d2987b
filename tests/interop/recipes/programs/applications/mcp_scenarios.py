"""The scenarios for an MCP client that signs in by OAuth. Each attempt has a new connection and session.

mcp_scenarios.py key|no-key auto|legacy
"""

import asyncio
import contextlib
import sys
import uuid
from collections.abc import AsyncIterator
from typing import Any

import httpx2
import recipe
from mcp import Client
from mcp.client.auth.extensions.client_credentials import ClientCredentialsOAuthProvider
from mcp_client import TIMEOUT, session

SENDS_KEYS, MODE = sys.argv[1] == "key", sys.argv[2]


class NoStorage:
    """Keeps no token, so that each connection goes through discovery and sign-in."""

    async def get_tokens(self, *_: object) -> None:
        return None

    set_tokens = get_client_info = set_client_info = get_tokens


@contextlib.asynccontextmanager
async def connect(url: str) -> AsyncIterator[Client]:
    auth = ClientCredentialsOAuthProvider(f"{url}/mcp", NoStorage(), "agent", "made-up", issuer=url)
    async with httpx2.AsyncClient(auth=auth, timeout=TIMEOUT) as http, session(http, url, MODE) as client:
        yield client


async def call(client: Client, tool: str, item: str, intent: str | None = None) -> tuple[bool, str]:
    meta = {"idempotency-key": intent or str(uuid.uuid4())} if SENDS_KEYS else None
    result = await client.call_tool(tool, {"order": item}, meta=meta)
    return result.is_error, result.content[0].text


def in_one_session(url: str, *calls: tuple[str, ...]) -> list[tuple[bool, str]]:
    async def run() -> list[tuple[bool, str]]:
        async with connect(url) as client:
            assert "book_room" in [tool.name for tool in (await client.list_tools()).tools]
            return [await call(client, *each) for each in calls]

    return asyncio.run(run())


def send(url: str, item: str, intent: str) -> str:
    # The recipe names only `book_room`.
    tool = "pay" if SENDS_KEYS else "cancel_room" if item == "undo" else "book_room"
    [(is_error, text)] = in_one_session(url, (tool, item, intent))
    assert not is_error, text
    return text


def ordinary(url: str) -> Any:
    return in_one_session(url, ("book_room", "a"), ("pay", "b"), ("pay", "b"), ("book_room", "a"), ("unknown", ""))


def tool_is_busy(url: str, **_: str) -> None:
    """The agent's second try reaches the tool."""
    results = in_one_session(url, ("book_room", "busy"), ("book_room", "busy"))
    assert results[0][0] and results[1] == (False, "done 2"), results
    recipe.expect("busy", 2)


recipe.client(ordinary, send, tool_is_busy)
