"""The last line of a batch file is the key."""

import wit_world
from componentize_py_types import Err
from explain import explained
from wit_world.imports import body, types


class WitWorld(wit_world.WitWorld):
    @explained
    def configure(self, config: str) -> types.Manifest:
        if config != "{}":
            raise Err([types.Problem("", "unknown setting; there are none")])
        attributes = [("asks-for", "a batch file")]
        return types.Manifest("order-key", "1.0.0", types.Needs.BODY, attributes)

    @explained
    def derive(self) -> types.Decision:
        content: bytes = body.read_all()
        last = content.rpartition(b"\n")[2]
        key = types.KeySource_Derived([types.Part_Bytes(last)])
        tracking = types.Tracking(key, fingerprint=[], scope=[], retention_ms=None, attributes=[])
        return types.Decision_Track(tracking)
