"""A mock of the chat APIs of OpenAI, Anthropic and Ollama, with their documented answers to overload."""

import json
import re
from collections.abc import Iterator

import driver
from lines import AUTHORIZATION, PIECES
from mock_api import Answer, Request, serve

JSON = "application/json"
EVENTS = "text/event-stream; charset=utf-8"


def openai_completion(kind: str, **choice: object) -> str:
    return json.dumps({"id": "c", "object": kind, "created": 1, "model": "mock", "choices": [{"index": 0, **choice}]})


def openai_whole(text: str) -> str:
    return openai_completion("chat.completion", message={"role": "assistant", "content": text}, finish_reason="stop")


def openai_stream(texts: Iterator[str]) -> Iterator[str]:
    for text in texts:
        yield f"data: {openai_completion('chat.completion.chunk', delta={'content': text})}\n\n"
    yield "data: [DONE]\n\n"


def anthropic_message(*content: object) -> dict[str, object]:
    usage = {"input_tokens": 1, "output_tokens": 1}
    return {"id": "m", "type": "message", "role": "assistant", "model": "mock", "content": content, "usage": usage}


def anthropic_whole(text: str) -> str:
    return json.dumps(anthropic_message({"type": "text", "text": text}))


def anthropic_stream(texts: Iterator[str]) -> Iterator[str]:
    def event(kind: str, **members: object) -> str:
        return f"event: {kind}\ndata: {json.dumps({'type': kind, **members})}\n\n"

    yield event("message_start", message=anthropic_message())
    yield event("content_block_start", index=0, content_block={"type": "text", "text": ""})
    yield event("ping")
    for text in texts:
        yield event("content_block_delta", index=0, delta={"type": "text_delta", "text": text})
    yield event("content_block_stop", index=0)
    yield event("message_delta", delta={"stop_reason": "end_turn"}, usage={"output_tokens": PIECES})
    yield event("message_stop")


def ollama_whole(text: str, done: bool = True) -> str:
    return json.dumps({"model": "mock", "message": {"role": "assistant", "content": text}, "done": done})


def ollama_stream(texts: Iterator[str]) -> Iterator[str]:
    return (ollama_whole(text, count == PIECES) + "\n" for count, text in enumerate(texts, 1))


APIS = {
    "/v1/chat/completions": (openai_whole, EVENTS, openai_stream),
    "/v1/messages": (anthropic_whole, EVENTS, anthropic_stream),
    "/api/chat": (ollama_whole, "application/x-ndjson", ollama_stream),
}


def json_answer(value: object, status: int = 200) -> Answer:
    return Answer(JSON, json.dumps(value), status)


def error(status: int, kind: str, message: str) -> Answer:
    return json_answer({"type": "error", "error": {"type": kind, "message": message}}, status)


def chat(request: Request) -> Answer:
    whole, media_type, stream = APIS[request.path]
    question = json.loads(request.body)
    try:
        # The head of the answer waits for the first piece. The last word of a question is its amount.
        pieces = driver.execute(question["messages"][0]["content"].rsplit(maxsplit=1)[0])
    except driver.Overloaded:
        return error(529 if request.path == "/v1/messages" else 503, "overloaded_error", "Overloaded")
    return Answer(media_type, stream(pieces)) if question.get("stream") else Answer(JSON, whole(next(pieces)))


def api(request: Request) -> Answer:
    if request.headers["Authorization"] != AUTHORIZATION:
        return error(401, "authentication_error", "invalid API key")
    # With this header, every path is a write.
    if item := request.headers["X-Item"]:
        return json_answer({"id": next(driver.execute(item))})
    match request.path:
        case "/v1/models":
            return json_answer({"object": "list", "data": [{"id": "mock"}], "has_more": False})
        case "/v1/messages/count_tokens":
            return json_answer({"input_tokens": 1})
        case "/v1/audio/transcriptions":
            [name] = re.findall(rb'filename="(.*?)"', request.body)
            return json_answer({"text": next(driver.execute(name.decode()))})
        case _:
            return chat(request)


serve(api)
