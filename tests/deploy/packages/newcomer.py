"""A new user with an archive: reads its README up to the first replay, and types the commands there."""

import re
import shlex
from pathlib import Path

from place import Failed, Place, expect, output_of, unpack

from gateway import variables

WORDS_MAX = 400
COMMANDS = 3
REPLAYED = "idempotency-status: replayed"


def try_readme(processor: str, file: Path, empty: Path) -> None:
    folder = unpack(file, empty)
    readme = (folder / "README.md").read_text()
    read = readme[: readme.index("\n\n", readme.index(REPLAYED))]
    if len(read.split()) > WORDS_MAX:
        raise Failed(f"{len(read.split())} words until the first replay, instead of at most {WORDS_MAX}")
    commands = [line for block in re.findall(r"```sh\n(.*?)```", read, re.DOTALL) for line in block.splitlines()]
    expect("commands until the first replay", len(commands), COMMANDS)
    init, serve, curl = commands

    # Unlike in the README, the ports are free ones.
    place = Place(directory=folder, environment=variables(processor), processor=processor)
    with place.payments("./oncegate") as api:
        place.run(*shlex.split(init.replace("127.0.0.1:9001", api.removeprefix("http://"))))
        with place.gateway(shlex.split(serve)) as [gateway, _]:
            request = [*shlex.split(curl.replace("http://127.0.0.1:8080", gateway)), "--noproxy", "*"]
            said = [re.findall("idempotency-status: .*", output_of(request)) for _ in range(2)]
    expect("the two answers", said, [["idempotency-status: fresh"], [REPLAYED]])
