"""Tells the gateway why a plugin fails that implements the raw interface, without the package `oncegate`."""

import sys
import warnings
from collections.abc import Callable
from importlib.machinery import PathFinder

import preload  # noqa: F401
from componentize_py_types import Err
from wit_world.imports import log

# The runtime calls each method on an object of its own. These objects share their attributes here.
_attributes: dict[str, object] = {}


def explained[**P, R](function: Callable[P, R]) -> Callable[P, R]:
    """Logs an uncaught exception. A trap has no message, so the gateway shows the last logged error."""

    def call(*args: P.args, **kwargs: P.kwargs) -> R:
        if args and type(args[0]).__name__ == "WitWorld":
            _attributes.update(vars(args[0]) | _attributes)
            args[0].__dict__ = _attributes
        if PathFinder in sys.meta_path:
            # The build has finished at this point. Looking for a module's file or printing a
            # warning would now trap.
            sys.meta_path.remove(PathFinder)
            warnings.showwarning = lambda message, *_: log.write(log.Level.WARN, str(message))
        try:
            return function(*args, **kwargs)
        except Err:
            raise
        except Exception as error:
            at, place = error.__traceback__, ""
            while at:
                place = f", in {at.tb_frame.f_code.co_name}, line {at.tb_lineno}"
                at = at.tb_next
            if isinstance(error, ModuleNotFoundError):
                place += f"; add `import {error.name}` at the top of plugin.py"
            log.write(log.Level.ERROR, f"{type(error).__name__}: {error}{place}")
            raise

    return call
