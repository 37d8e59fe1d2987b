"""Makes a plugin from one function. This package comes with the template, and needs no changes."""

import inspect
import json
import sys
from collections.abc import Callable, Mapping
from typing import Any

import preload  # noqa: F401
from componentize_py_types import Err
from wit_world.imports import types

from . import _runtime
from ._decision import PASS, Bypass, Decision, Key, Reject
from ._request import Refused, Request

__all__ = ["Bypass", "Decision", "Key", "Reject", "Request", "plugin"]


def plugin[F: Callable[..., Decision | None]](
    *,
    config: Callable[..., object] = dict,
    asks_for: str | None = None,
    principal: bool = False,
    attributes: Mapping[str, str] | None = None,
) -> Callable[[F], F]:
    """Makes `derive(request)` or `derive(request, config)` the plugin. It returns None if there is no key.

    Args:
        config: Gets the policy's settings as keyword arguments when the plugin loads. Usually a dataclass.
        asks_for: What clients must send. A request without a key is refused with this text.
        principal: Allows `request.principal`. The route needs `scope.auth`.
        attributes: Further attributes of the manifest.
    """
    declared = {"body": "decoded", **({"asks-for": asks_for} if asks_for else {}), **(attributes or {})}
    needs = types.Needs.BODY | types.Needs.PRINCIPAL if principal else types.Needs.BODY
    manifest = types.Manifest("order-key", "1.0.0", needs, list(declared.items()))

    def export(function: F) -> F:
        takes_config = len(inspect.signature(function).parameters) > 1
        # The runtime calls each method on an object of its own, so the state is not in `self`.
        arguments: tuple[Any, ...] = (Request(principal),)

        class WitWorld:
            def configure(self, text: str) -> types.Manifest:
                nonlocal arguments
                _runtime.start()
                if takes_config:
                    try:
                        arguments = (arguments[0], config(**json.loads(text)))
                    except BaseException as error:
                        raise Err([types.Problem("", _runtime.describe(error, function))]) from error
                elif text != "{}":
                    problem = "unknown setting; the plugin's function has no parameter for its config"
                    raise Err([types.Problem("", problem)])
                return manifest

            def derive(self) -> types.Decision:
                try:
                    decision = function(*arguments)
                    if decision is None:
                        return PASS
                    if isinstance(decision, Decision):
                        return decision.raw
                    raise TypeError(f"the result must be Key, Reject, Bypass or None, not {type(decision).__name__}")
                except Refused as refused:
                    return Reject(str(refused)).raw
                except BaseException as error:
                    raise Err(_runtime.describe(error, function)) from error

        # componentize-py looks for this name in the plugin's module.
        vars(sys.modules[function.__module__])["WitWorld"] = WitWorld
        return function

    return export
