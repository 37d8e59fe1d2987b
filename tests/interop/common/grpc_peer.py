"""grpcio as a client or a server of `shop.proto`: grpc_peer.py client|server"""

import os
import queue
import sys
import uuid
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

# The C core logs every connection that is cut.
os.environ["GRPC_VERBOSITY"] = "NONE"

import driver
import grpc
import recipe
from grpc_reflection.v1alpha import reflection
from grpc_reflection.v1alpha.proto_reflection_descriptor_database import (
    ProtoReflectionDescriptorDatabase,
)
from lines import PIECES, Call, Failure, run_client

messages, services = grpc.protos_and_services("shop.proto")

# A channel retries only with a policy.
OPTIONS = [("grpc.service_config", Path(__file__).with_name("grpc.json").read_text())]

# More than the calls that the driver holds at a time.
THREADS = 64


def connect(url: str) -> grpc.Channel:
    return grpc.insecure_channel(url.removeprefix("http://"), OPTIONS)


def make(call: Call) -> str | None:
    order = messages.Order(name=call.order, amount=call.amount, request_id=call.message_key)
    options = {"metadata": list(call.headers().items()), "timeout": call.timeout()}
    with connect(call.url) as channel:
        shop = services.ShopStub(channel)
        turns = queue.SimpleQueue()
        try:
            if call.method == "pay":
                answer, rpc = shop.Pay.with_call(order, **options)
                call.got(answer.text)
            else:
                turns.put(order)
                is_chat = call.method == "chat"
                rpc = shop.Chat(iter(turns.get, None), **options) if is_chat else shop.Watch(order, **options)
                for count, answer in enumerate(rpc, 1):
                    call.got(answer.text)
                    turns.put(order if count < PIECES else None)
        except grpc.RpcError as error:
            raise Failure(error.code().name, error.details()) from error
        finally:
            turns.put(None)
        if dict(rpc.trailing_metadata()).get("x-order") != call.order:
            raise Failure("trailer", f"x-order is not in {rpc.trailing_metadata()}")
        return dict(rpc.initial_metadata()).get("idempotency-status")


def send(url: str, item: str, intent: str, method: str = "pay") -> str:
    return Call(url, method, item, header_key=intent).text(make)


def ordinary(url: str) -> list[str | None]:
    seen: list[str | None] = [send(url, "book", intent) for intent in ("", "", str(uuid.uuid4()))]
    try:
        send(url, "", str(uuid.uuid4()))
    except Failure as failure:
        seen += [failure.code, failure.message]
    with connect(url) as channel:
        seen += ProtoReflectionDescriptorDatabase(channel).get_services()
    return [*seen, send(url, "pen", str(uuid.uuid4()), "watch"), send(url, "ink", "", "chat")]


class Shop(services.ShopServicer):
    def Pay(self, order: messages.Order, context: grpc.ServicerContext) -> messages.Piece:
        return next(self.Watch(order, context))

    def Watch(self, order: messages.Order, context: grpc.ServicerContext) -> Iterator[messages.Piece]:
        if not order.name:
            context.abort(grpc.StatusCode.INVALID_ARGUMENT, "no name")
        context.set_trailing_metadata([("x-order", order.name)])
        try:
            yield from (messages.Piece(text=text) for text in driver.execute(order.name))
        except driver.Overloaded:
            context.abort(grpc.StatusCode.RESOURCE_EXHAUSTED, "overloaded")

    def Chat(self, orders: Iterator[messages.Order], context: grpc.ServicerContext) -> Iterator[messages.Piece]:
        pieces = None
        for order in orders:
            pieces = pieces or self.Watch(order, context)
            yield next(pieces)


if sys.argv[1] == "server":
    server = grpc.server(ThreadPoolExecutor(THREADS))
    services.add_ShopServicer_to_server(Shop(), server)
    reflection.enable_server_reflection(["shop.Shop"], server)
    port = server.add_insecure_port("{}:{}".format(*driver.ADDRESS))
    server.start()
    driver.serve_until_ended(port)
elif driver.IS_RECIPE:
    recipe.client(ordinary, send)
else:
    run_client("grpcio", make)
