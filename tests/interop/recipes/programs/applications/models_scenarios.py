"""The scenarios for the SDK of a model API: models_scenarios.py openai|anthropic whole|stream"""

import importlib
import re
import sys
import uuid
from pathlib import Path
from typing import Any

import recipe
from lines import Call, Failure
from models_client import API_KEY, question, use_anthropic, use_openai

IS_OPENAI, STREAMS = sys.argv[1] == "openai", sys.argv[2] == "stream"
sdk = importlib.import_module(sys.argv[1])


def connect(url: str) -> Any:
    if IS_OPENAI:
        return sdk.OpenAI(base_url=f"{url}/v1", api_key=API_KEY)
    return sdk.Anthropic(base_url=url, api_key=API_KEY)


def call(url: str, item: str, intent: str = "") -> Call:
    return Call(url, "watch" if STREAMS else "pay", item, header_key=intent)


def send(url: str, item: str, intent: str, api_key: str = API_KEY) -> str:
    return call(url, item, intent).text(use_openai(api_key) if IS_OPENAI else use_anthropic(api_key))


def refusal(url: str, item: str, intent: str, api_key: str = API_KEY) -> tuple[str, str]:
    try:
        answer = send(url, item, intent, api_key)
    except Failure as failure:
        return failure.code, failure.message or ""
    raise AssertionError(f"not refused: {answer}")


def ordinary(url: str) -> Any:
    client = connect(url)
    seen = [model.id for model in client.models.list()]
    seen += [send(url, "hello", intent) for intent in ("", "", str(uuid.uuid4()))]
    if not IS_OPENAI:
        seen.append(client.messages.count_tokens(**question(call(url, "hello"))).input_tokens)
    return seen, refusal(url, "hello", str(uuid.uuid4()), "wrong")


def key_reused(url: str, **_: str) -> None:
    """The SDK reads the gateway's error as one of its API."""
    send(url, "first question", "reused")
    status, message = refusal(url, "second question", "reused")
    assert status == "422" and "key" in message, (status, message)
    recipe.expect("first question", 1)
    recipe.expect("second question", 0)


def upload_again(url: str, **_: str) -> None:
    """Each call of the SDK has another multipart boundary."""
    for _attempt in range(2):
        options = {"model": "mock", "file": ("talk.wav", bytes(2_000_000))}
        text = connect(url).audio.transcriptions.create(**options, extra_headers={"Idempotency-Key": "talk"}).text
        assert text == "answer 1", text
    recipe.expect("talk.wav", 1)


def every_path(url: str, **_: str) -> None:
    """Each method and path with which the SDK's source writes is guarded."""
    source = "".join(file.read_text() for file in Path(sdk.__path__[0], "resources").rglob("*.py"))
    found = re.findall(r'self\._(post|put|patch|delete)\(\s*(?:path_template\(\s*)?f?"(/[^"]*)"', source)
    writes = {(method, re.sub(r"{\w+}", "1", path)) for method, path in found}
    assert len(writes) > 50, f"the SDK's source has changed its form: {writes}"
    client = connect(url)
    for method, path in sorted(writes):
        item = f"{method} {path}"
        options = {"headers": {"Idempotency-Key": str(uuid.uuid4()), "X-Item": item}}
        for _attempt in range(2):
            getattr(client, method)(path, cast_to=object, options=options)
        recipe.expect(item, 1)


def two_accounts(url: str, **_: str) -> None:
    """One API key and one idempotency key, for two projects or workspaces."""
    options = question(call(url, "accounts")) | {"extra_headers": {"Idempotency-Key": "accounts"}}
    for account in ("one", "two", "one"):
        if IS_OPENAI:
            connect(url).with_options(project=account).chat.completions.create(**options)
        else:
            connect(url).messages.create(**options, max_tokens=100, workspace_id=account)
    recipe.expect("accounts", 2)


recipe.client(ordinary, send, key_reused, upload_again, every_path, two_accounts)
