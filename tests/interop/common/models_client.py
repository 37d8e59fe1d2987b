"""The SDK of a model API as a client, with its default retries: models_client.py openai|anthropic|ollama"""

import os
import ssl
import sys
from collections.abc import Callable

from lines import Call, Failure, run_client

# The SDKs get an address and a made-up key, and nothing from the environment.
for name in [name for name in os.environ if name.startswith(("OPENAI_", "ANTHROPIC_"))]:
    del os.environ[name]

API_KEY = "customer"

Make = Callable[[Call], str | None]


def question(call: Call) -> dict[str, object]:
    content = f"{call.order} {call.amount}"
    return {"model": "mock", "messages": [{"role": "user", "content": content}]}


def key_header(call: Call) -> dict[str, str]:
    return {"Idempotency-Key": call.header_key} if call.header_key else {}


def use_openai(api_key: str = API_KEY) -> Make:
    import openai

    sdk = openai.OpenAI(api_key=api_key)

    def make(call: Call) -> str | None:
        completions = sdk.with_options(base_url=f"{call.url}/v1").chat.completions.with_raw_response
        is_stream = call.method == "watch"
        try:
            raw = completions.create(**question(call), stream=is_stream, extra_headers=key_header(call))
        except openai.APIStatusError as error:
            raise Failure(error.status_code, error.body["message"]) from error
        if is_stream:
            for chunk in raw.parse():
                call.got(chunk.choices[0].delta.content)
        else:
            call.got(raw.parse().choices[0].message.content)
        return raw.headers.get("idempotency-status", "")

    return make


def use_anthropic(api_key: str = API_KEY) -> Make:
    import anthropic

    sdk = anthropic.Anthropic(api_key=api_key)

    def make(call: Call) -> str | None:
        messages = sdk.with_options(base_url=call.url).messages
        options = question(call) | {"max_tokens": 100, "extra_headers": key_header(call)}
        try:
            if call.method == "watch":
                with messages.stream(**options) as stream:
                    for text in stream.text_stream:
                        call.got(text)
                    return stream.response.headers.get("idempotency-status", "")
            raw = messages.with_raw_response.create(**options)
        except anthropic.APIStatusError as error:
            raise Failure(error.status_code, error.body["error"]["message"]) from error
        call.got(raw.parse().content[0].text)
        return raw.headers.get("idempotency-status", "")

    return make


def use_ollama() -> Make:
    import ollama

    no_authorities = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)

    def make(call: Call) -> None:
        is_stream = call.method == "watch"
        # Only a client takes headers. Without `verify`, each would load the machine's certificates.
        with ollama.Client(call.url, headers=call.headers(), verify=no_authorities) as sdk:
            try:
                answer = sdk.chat(**question(call), stream=is_stream)
                for part in answer if is_stream else [answer]:
                    call.got(part.message.content)
            except ollama.ResponseError as error:
                raise Failure(error.status_code, error.error) from error

    return make


if __name__ == "__main__":
    run_client(sys.argv[1], {"openai": use_openai, "anthropic": use_anthropic, "ollama": use_ollama}[sys.argv[1]]())
