"""Runs programs for AArch64 on another processor, with QEMU. The kernel needs no `binfmt_misc` for that."""

import platform
import re
import shutil
import subprocess
from pathlib import Path

QEMU = Path("target/tools/bin/qemu-aarch64").resolve()
# The processor of Graviton 2. tests/aarch64.sh uses an older one.
OPTIONS = ["-cpu", "neoverse-n1"]
FOLDER = ".emulator"


def emulator(processor: str, root: Path | None) -> list[str]:
    """What comes before a command. Below a root, QEMU gets a folder with its libraries, which the program cannot use."""
    if processor == platform.machine():
        return []
    if not root:
        return [str(QEMU), *OPTIONS]
    needed = subprocess.run(["ldd", QEMU], check=True, stdout=subprocess.PIPE, text=True).stdout
    libraries = [Path(path) for path in re.findall(r"(/.*) \(0x", needed)]
    # glibc loads this one later, when a thread ends.
    libraries.append(QEMU.parents[1] / "lib/libgcc_s.so.1")
    [loader] = [library.name for library in libraries if library.name.startswith("ld-")]
    if not (root / FOLDER).exists():
        (root / FOLDER).mkdir()
        for file in (QEMU, *libraries):
            shutil.copy(file, root / FOLDER)
    return [f"/{FOLDER}/{loader}", "--library-path", f"/{FOLDER}", f"/{FOLDER}/{QEMU.name}", *OPTIONS]
