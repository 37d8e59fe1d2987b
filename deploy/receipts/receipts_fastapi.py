"""Receipts for FastAPI with sqlalchemy[asyncio] on PostgreSQL, for Session and AsyncSession.

Make a router with `APIRouter(route_class=receipt_route(sessions))`. Its handlers must write through
`request.state.session`. They may commit it or roll it back: that ends only a savepoint.
"""
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine
from contextlib import asynccontextmanager
from datetime import timedelta
from functools import partial
from typing import Any

import sqlalchemy as sa
from anyio import CancelScope, CapacityLimiter, to_thread
from fastapi import Request, Response
from fastapi.routing import APIRoute
from sqlalchemy.dialects.postgresql import insert
from sqlalchemy.ext.asyncio import async_sessionmaker
from sqlalchemy.orm import Session, sessionmaker

Sessions = sessionmaker[Any] | async_sessionmaker[Any]
STORED_HEADERS = ("Content-Type", "Content-Encoding", "Location", "ETag")
# Requests wait in separate threads. In FastAPI's thread pool, they would block the handlers that they wait for.
CONNECTING = CapacityLimiter(40)

receipts = sa.Table(
    "receipt",
    sa.MetaData(),  # use your models' metadata, so that your migrations see the table
    sa.Column("id", sa.String(64), primary_key=True),
    sa.Column("digest", sa.String(64), nullable=False),
    sa.Column("caller", sa.Text, index=True),
    sa.Column("status", sa.SmallInteger),
    sa.Column("headers", sa.JSON),
    sa.Column("body", sa.LargeBinary),
    sa.Column("created", sa.DateTime(timezone=True), nullable=False, server_default=sa.func.now(), index=True),
)


def receipt_route(sessions: Sessions) -> type[APIRoute]:
    """Commits a handler's work together with its response. If it raises or refuses, everything is rolled back."""

    class ReceiptRoute(APIRoute):
        def get_route_handler(self) -> Callable[[Request], Coroutine[Any, Any, Response]]:
            handle = super().get_route_handler()

            async def once(request: Request) -> Response:
                header = request.headers.get("Idempotency-Receipt", "")
                sent = dict(receipt.split(".") for receipt in header.replace(",", " ").split())
                async with _open_session(sessions, request) as run:
                    found: Response | None = await run(_begin, sent)
                    if found:
                        return found
                    response = await handle(request)
                    if response.status_code < 400 and response.status_code not in (307, 308):
                        await run(_commit, sent, response, getattr(request.state, "caller", None))
                        if sent:
                            response.headers["Idempotency-Receipt"] = header
                    return response

            return once

    return ReceiptRoute


def erase_receipts(db: sa.Connection, caller: object) -> int:
    """Erases the stored responses of one `request.state.caller`. The rows stay, so that no request runs again."""
    own = receipts.update().where(receipts.c.caller == str(caller))
    return db.execute(own.values(caller=None, headers={}, body=b"")).rowcount


def delete_old_receipts(db: sa.Connection) -> None:
    """Run this daily. Keep receipts for longer than the route's records can live: 8 days by default."""
    db.execute(receipts.delete().where(receipts.c.created < sa.func.now() - timedelta(days=10)))


@asynccontextmanager
async def _open_session(sessions: Sessions, request: Request) -> AsyncIterator[Callable[..., Awaitable[Any]]]:
    """Yields a function that runs `_begin` or `_commit`. Closing the connection rolls back."""
    engine = sessions.kw["bind"]
    if isinstance(sessions, async_sessionmaker):
        async with engine.connect() as db, sessions(bind=db, join_transaction_mode="create_savepoint") as session:
            request.state.session = session
            yield lambda step, *args: db.run_sync(step, session.sync_session, *args)
        return
    in_thread = partial(to_thread.run_sync, limiter=CapacityLimiter(1))
    db = await to_thread.run_sync(engine.connect, limiter=CONNECTING)
    session = request.state.session = sessions(bind=db, join_transaction_mode="create_savepoint")
    try:
        yield lambda step, *args: in_thread(step, db, session, *args)
    finally:
        with CancelScope(shield=True):
            try:
                await in_thread(session.close)
            finally:
                await in_thread(db.close)


def _begin(db: sa.Connection, _: Session, sent: dict[str, str]) -> Response | None:
    db.begin()
    for id, digest in sent.items():
        claim = insert(receipts).values(id=id, digest=digest)
        claim = claim.on_conflict_do_update(index_elements=["id"], set_={"id": id})
        row = db.execute(claim.returning(receipts)).one()  # a duplicate waits here
        if row.status:
            return Response(row.body, row.status, {**(row.headers or {}), "Idempotency-Receipt": f"{id}.{row.digest}"})
    return None


def _commit(db: sa.Connection, session: Session, sent: dict[str, str], response: Response, caller: object) -> None:
    session.flush()
    if sent:
        stored = db.execute(receipts.update().where(receipts.c.id.in_(list(sent)), receipts.c.status.is_(None)).values(
            caller=None if caller is None else str(caller),
            status=response.status_code,
            headers={name: response.headers[name] for name in STORED_HEADERS if name in response.headers},
            body=response.body,
        ))
        if stored.rowcount != len(sent):
            raise RuntimeError("the receipt is gone: the handler must not roll back the session's connection")
    session.commit()  # only after the check: if the receipt's transaction has ended, this is a real commit
    db.commit()
