"""The MCP SDK for Python as a client."""

import asyncio
import logging
import threading

import httpx2
from lines import AUTHORIZATION, Call, Failure, run_client
from mcp import Client, MCPError
from mcp.client.streamable_http import streamable_http_client
from mcp.types import ElicitResult

# That of the client that the SDK makes if it needs no header.
TIMEOUT = httpx2.Timeout(30, read=300)


async def agree(*_: object) -> ElicitResult:
    return ElicitResult(action="accept", content={"agreed": True})


def session(http: httpx2.AsyncClient, url: str, mode: str) -> Client:
    # To end a session would cancel its running tools.
    transport = streamable_http_client(f"{url}/mcp", http_client=http, terminate_on_close=False)
    return Client(transport, mode=mode, elicitation_callback=agree)


async def call_tool(http: httpx2.AsyncClient, call: Call) -> None:
    async def progress(_done: float, _total: float | None, message: str | None) -> None:
        call.got(message)

    async with session(http, call.url, "legacy" if call.mode < "2026" else "auto") as client:
        if client.protocol_version != call.mode:
            raise Failure("revision", client.protocol_version)
        # Gives each attempt another `id`.
        for _ in range(call.attempt + 1):
            await client.list_tools(cache_mode="bypass")
        arguments, meta = {"order": call.order, "amount": call.amount}, None
        if call.method == "watch":
            meta = {"idempotency-key": call.message_key}
        else:
            arguments["idempotency_key"] = call.message_key
        result = await client.call_tool(call.method, arguments, call.timeout(), progress, meta=meta)
        if result.is_error:
            raise Failure("isError", result.content[0].text)
        call.got(result.content[0].text)


def main() -> None:
    # The SDK logs every connection that is cut.
    logging.disable()
    loop = asyncio.new_event_loop()
    threading.Thread(target=loop.run_forever, daemon=True).start()
    http = httpx2.AsyncClient(headers={"Authorization": AUTHORIZATION}, timeout=TIMEOUT)

    def make(call: Call) -> None:
        try:
            asyncio.run_coroutine_threadsafe(call_tool(http, call), loop).result()
        except Exception as error:  # noqa: BLE001
            while isinstance(error, ExceptionGroup):
                error = error.exceptions[0]
            raise Failure(error.code, error.message) if isinstance(error, MCPError) else error

    run_client("mcp", make)


if __name__ == "__main__":
    main()
