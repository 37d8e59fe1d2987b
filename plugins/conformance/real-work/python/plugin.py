"""A summary of a payroll in CSV or XML is the key."""

import csv
import io
from datetime import datetime

import wit_world
from defusedxml import ElementTree
from explain import explained
from wit_world.imports import body, request, types


class WitWorld(wit_world.WitWorld):
    @explained
    def configure(self, config: str) -> types.Manifest:
        return types.Manifest("order-key", "1.0.0", types.Needs.BODY, [])

    @explained
    def derive(self) -> types.Decision:
        if request.header("X-Import"):
            import fractions  # noqa: F401
        content = body.read_all()
        if body.content_type() == "text/csv":
            rows = list(csv.reader(io.StringIO(content.decode("utf-8-sig"))))[1:]
        elif body.content_type() == "text/xml":
            rows = [[row.get(name) for name in ("name", "day", "amount")] for row in ElementTree.fromstring(content)]
        else:
            return types.Decision_Pass()
        name, day, _ = rows[-1]
        # Both import a module on first use.
        datetime.strptime(day, "%Y-%m-%d")
        name = name.encode("cp1252").decode("cp1252")
        key = types.KeySource_Client(f"{len(rows)}-{sum(int(row[2]) for row in rows)}-{len(name)}")
        tracking = types.Tracking(key, fingerprint=[], scope=[], retention_ms=None, attributes=[])
        return types.Decision_Track(tracking)
