"""A shop with FastAPI and SQLAlchemy on PostgreSQL, around the example in deploy/receipts.

src/shop.rs describes its commands and answers.
"""

import asyncio
import os
import sys
import time
from collections.abc import Iterator
from typing import Annotated, Any

import sqlalchemy as sa
import uvicorn
from fastapi import APIRouter, Depends, FastAPI, HTTPException, Request, Response
from fastapi.responses import JSONResponse
from pydantic import BaseModel, Field, PositiveInt
from receipts_fastapi import (
    delete_old_receipts,
    erase_receipts,
    receipt_route,
    receipts,
)
from sqlalchemy.ext.asyncio import AsyncSession, async_sessionmaker, create_async_engine
from sqlalchemy.orm import DeclarativeBase, Mapped, Session, mapped_column, sessionmaker

STOCK = 100
URL = f"postgresql+psycopg://shop@127.0.0.1:{os.environ['DATABASE']}/postgres"
engine = sa.create_engine(URL)
sessions = sessionmaker(engine)
async_sessions = async_sessionmaker(create_async_engine(URL), expire_on_commit=False)


class Base(DeclarativeBase):
    metadata = receipts.metadata


class Order(Base):
    """The reference is not unique, so a second execution leaves a second row."""

    __tablename__ = "orders"
    id: Mapped[int] = mapped_column(primary_key=True)
    caller: Mapped[str]
    reference: Mapped[str] = mapped_column(index=True)
    amount: Mapped[int]


class Asked(BaseModel):
    reference: str
    amount: PositiveInt
    delay_ms: int = Field(0, exclude=True)
    pause_after_rollback_ms: int = Field(0, exclude=True)


class Placed(BaseModel):
    id: int = Field(serialization_alias="order")


async def sign_in(request: Request) -> str:
    caller = request.state.caller = request.headers["Authorization"]
    return caller


async def throttle() -> None:
    if os.path.exists(os.environ["BUSY"]):
        raise HTTPException(429, "busy")


async def get_session(request: Request) -> Any:
    return request.state.session


def committing_session(request: Request) -> Iterator[Session]:
    """FastAPI runs the code after `yield` when it has sent the answer."""
    with request.state.session as session:
        yield session
        session.commit()


Caller = Annotated[str, Depends(sign_in)]
router = APIRouter(route_class=receipt_route(sessions))
async_router = APIRouter(route_class=receipt_route(async_sessions))


@router.post("/commits/", status_code=201, response_model=Placed)
def commits(asked: Asked, caller: Caller, db: Annotated[Session, Depends(get_session)], response: Response) -> Order:
    order = Order(caller=caller, **asked.model_dump())
    db.add(order)
    db.commit()
    db.refresh(order)
    time.sleep(asked.delay_ms / 1000)
    if order.amount > STOCK:
        raise HTTPException(409, "sold out")
    response.headers["Location"] = f"/orders/{order.id}"
    return order


@router.post("/dependency/")
def only_flushes(asked: Asked, caller: Caller, db: Annotated[Session, Depends(committing_session)]) -> Response:
    # This ends only a savepoint, so every order must succeed in spite of it.
    db.execute(sa.select(1))
    db.rollback()
    if asked.pause_after_rollback_ms and isinstance(db.bind, sa.Connection):
        db.bind.rollback()
        print("rolled back", asked.reference, file=sys.stderr, flush=True)
        time.sleep(asked.pause_after_rollback_ms / 1000)
    order = Order(caller=caller, **asked.model_dump())
    db.add(order)
    db.flush()
    time.sleep(asked.delay_ms / 1000)
    if order.amount > STOCK:
        return JSONResponse({"error": "sold out"}, 409)
    return JSONResponse({"order": order.id}, 201, {"Location": f"/orders/{order.id}"})


@async_router.post("/async/", status_code=201)
async def awaits(
    asked: Asked, caller: Caller, db: Annotated[AsyncSession, Depends(get_session)], response: Response
) -> dict[str, int]:
    order = Order(caller=caller, **asked.model_dump())
    async with db.begin():
        db.add(order)
    await asyncio.sleep(asked.delay_ms / 1000)
    if order.amount > STOCK:
        raise HTTPException(409, "sold out")
    response.headers["Location"] = f"/orders/{order.id}"
    return {"order": order.id}


app = FastAPI()
for orders in (router, async_router):
    app.include_router(orders, prefix="/orders", dependencies=[Depends(throttle)])


@app.get("/count")
def count(reference: str, caller: Caller) -> int | None:
    with sessions() as db:
        return db.scalar(sa.select(sa.func.count()).where(Order.caller == caller, Order.reference == reference))


if sys.argv[1] == "serve":
    Base.metadata.create_all(engine)
    uvicorn.run(app, host="127.0.0.1", port=int(os.environ["PORT"]), access_log=False)
else:
    with engine.begin() as connection:
        if sys.argv[1] == "erase":
            print(erase_receipts(connection, sys.argv[2]))
        else:
            delete_old_receipts(connection)
