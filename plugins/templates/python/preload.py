"""Imports the modules that the standard library would import on first use.

A running plugin has no files, so it can use only the modules that were imported during the build.
"""

import contextlib
import encodings
import importlib
import pkgutil

MODULES = [
    "_strptime",  # datetime.strptime
    "email.parser",  # email.message_from_bytes
    "heapq",  # Counter.most_common
    "xml.dom.expatbuilder",  # minidom.parseString
    "xml.sax.expatreader",  # sax.parseString
]

for name in MODULES:
    importlib.import_module(name)

# bytes.decode, with whichever charset a client names.
for module in pkgutil.iter_modules(encodings.__path__):
    with contextlib.suppress(ImportError):  # Some exist only on Windows.
        importlib.import_module(f"encodings.{module.name}")
