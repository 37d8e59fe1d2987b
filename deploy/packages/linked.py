"""Finds what is linked into a released program. The notices and the bill of materials both list that.

It is read from the sources that Cargo builds from. Which licences are allowed, deny.toml says.
"""

import dataclasses
import functools
import json
import platform
import re
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

ROOT = Path(__file__).resolve().parents[2]
PROCESSORS = ("x86_64", "aarch64")
PLUGIN_TARGET = "wasm32-unknown-unknown"
PROGRAMS = ("oncegate", "oncegate-events")


@dataclasses.dataclass(frozen=True, order=True)
class Part:
    """A crate, or a library in another language."""

    name: str
    version: str
    # An SPDX expression.
    license: str
    purl: str
    repository: str | None = None
    authors: tuple[str, ...] = ()
    # Where its licence texts are. None for our own crates, and if another part has the texts.
    folder: Path | None = None


# Each part, with the parts that it uses.
Graph = dict[Part, set[Part]]


@dataclasses.dataclass(frozen=True)
class Vendored:
    """A C library whose source is in a crate."""

    name: str
    license: str
    repository: str
    # A file of the crate, and a pattern whose groups are the numbers of the version.
    file: str
    pattern: str
    base: int = 10

    def part(self, crate: Path) -> Part:
        found = re.search(self.pattern, (crate / self.file).read_text(), re.DOTALL)
        if not found:
            raise SystemExit(f"{crate / self.file} does not give the version of {self.name}: update {__file__}")
        version = ".".join(str(int(number, self.base)) for number in found.groups() if number)
        return library(self.name, version, self.license, self.repository)


DOTTED = r'"(\d+)\.(\d+)(?:\.(\d+))?'
DEFINES = r"_VERSION_MAJOR +(\d+).*?_VERSION_MINOR +(\d+).*?_VERSION_(?:RELEASE|PATCH) +(\d+)"
KAFKA = "librdkafka/src"
VENDORED = {
    "aws-lc-sys": [
        Vendored(
            "AWS-LC",
            "ISC AND Apache-2.0 AND MIT AND BSD-3-Clause",
            "https://github.com/aws/aws-lc",
            "aws-lc/include/openssl/base.h",
            f"AWSLC_VERSION_NUMBER_STRING {DOTTED}",
        )
    ],
    "libmimalloc-sys": [
        Vendored(
            "mimalloc",
            "MIT",
            "https://github.com/microsoft/mimalloc",
            "mimalloc/include/mimalloc.h",
            r"MI_MALLOC_VERSION (\d+)(\d\d)(\d\d)\b",
        )
    ],
    "libz-sys": [
        Vendored("zlib", "Zlib", "https://github.com/madler/zlib", "src/zlib/zlib.h", f"ZLIB_VERSION {DOTTED}")
    ],
    "openssl-src": [
        Vendored(
            "OpenSSL",
            "Apache-2.0",
            "https://github.com/openssl/openssl",
            "openssl/VERSION.dat",
            r"MAJOR=(\d+)\sMINOR=(\d+)\sPATCH=(\d+)",
        )
    ],
    "rdkafka-sys": [
        Vendored(
            "librdkafka",
            "BSD-2-Clause",
            "https://github.com/confluentinc/librdkafka",
            f"{KAFKA}/rdkafka.h",
            r"define RD_KAFKA_VERSION 0x(\w\w)(\w\w)(\w\w)",
            base=16,
        ),
        # librdkafka has its own copies of these.
        Vendored("cJSON", "MIT", "https://github.com/DaveGamble/cJSON", f"{KAFKA}/cJSON.h", DEFINES),
        Vendored("LZ4", "BSD-2-Clause", "https://github.com/lz4/lz4", f"{KAFKA}/lz4.h", DEFINES),
        Vendored("xxHash", "BSD-2-Clause", "https://github.com/Cyan4973/xxHash", f"{KAFKA}/rdxxhash.h", DEFINES),
        Vendored(
            "nanopb", "Zlib", "https://github.com/nanopb/nanopb", f"{KAFKA}/nanopb/pb.h", r'"nanopb-(\d+)\.(\d+)\.(\d+)'
        ),
    ],
    "zstd-sys": [Vendored("zstd", "BSD-3-Clause", "https://github.com/facebook/zstd", "zstd/lib/zstd.h", DEFINES)],
}


def output_of(*command: str | Path) -> str:
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, cwd=ROOT).stdout.decode(errors="replace")


def target_of(processor: str) -> str:
    return f"{processor}-unknown-linux-musl"


def library(name: str, version: str, license: str, repository: str) -> Part:
    return Part(name, version, license, f"pkg:generic/{name.lower()}@{version}", repository)


@functools.cache
def packages() -> dict[tuple[str, str], dict[str, Any]]:
    """What Cargo knows of each crate, by name and version."""
    platforms = [f"--filter-platform={target}" for target in (*map(target_of, PROCESSORS), PLUGIN_TARGET)]
    metadata = json.loads(output_of("cargo", "metadata", "--locked", "--format-version=1", *platforms))
    return {(package["name"], package["version"]): package for package in metadata["packages"]}


def crate(name: str, version: str) -> Part:
    package = packages()[name, version]
    return Part(
        name,
        version,
        # Old crates write a slash for OR.
        re.sub(r" */ *", " OR ", package["license"]),
        f"pkg:{'cargo' if package['source'] else 'generic'}/{name}@{version.replace('+', '%2B')}",
        package["repository"],
        tuple(package["authors"]),
        Path(package["manifest_path"]).parent if package["source"] else None,
    )


def tree(target: str, *options: str) -> Iterator[tuple[Part | None, Part]]:
    """Each crate of `cargo tree`, after its user. `cargo metadata` would add the features that only tests use."""
    path: list[Part] = []
    for line in output_of("cargo", "tree", "--locked", "--prefix=depth", f"--target={target}", *options).splitlines():
        if found := re.match(r"(\d+)(\S+) v(\S+)", line):
            path[int(found[1]) :] = [crate(found[2], found[3])]
            yield path[-2] if len(path) > 1 else None, path[-1]


def uplot() -> Part:
    """The console's chart library. The console's test compares its files with this version."""
    version = json.loads((ROOT / "tests/interop/console/package.json").read_text())["dependencies"]["uplot"]
    folder = ROOT / "gateway/server/src/admin/console/uplot"
    repository = "https://github.com/leeoniya/uPlot"
    return Part("uPlot", version, "MIT", f"pkg:npm/uplot@{version}", repository, ("Leon Sorokin",), folder)


def memory_functions() -> Part:
    """LLVM's C library, from which deploy/release.sh links `memcpy` and its relatives."""
    package = "libllvmlibc-19-dev"
    version = output_of("dpkg-query", "--show", "--showformat=${source:Upstream-Version}", package)
    part = library("llvm-libc", version, "Apache-2.0 WITH LLVM-exception", "https://github.com/llvm/llvm-project")
    return dataclasses.replace(part, folder=Path("/usr/share/doc", package))


def runtime(processor: str) -> list[Part]:
    """What the Rust toolchain links into every static program."""
    rust = output_of("rustc", "--version").split()[1]
    libraries = Path(output_of("rustc", "--print=target-libdir", f"--target={target_of(processor)}").strip())
    musl = re.search(r"\d+\.\d+\.\d+(?=\0)", output_of("ar", "p", libraries / "self-contained/libc.a", "version.lo"))
    if not musl:
        raise SystemExit(f"the musl in {libraries} does not give its version: update {__file__}")
    return [
        library("rust-std", rust, "MIT OR Apache-2.0", "https://github.com/rust-lang/rust"),
        library("musl", musl[0], "MIT", "https://git.musl-libc.org/cgit/musl"),
    ]


def linked(program: str, processor: str) -> Graph:
    """Everything in the program and its built-in plugins, except the `runtime`. The program comes first."""
    graph: Graph = {}

    def add(user: Part | None, part: Part) -> None:
        graph.setdefault(part, set())
        if user:
            graph[user].add(part)

    selection = f"--package={program}"
    # Procedural macros run in the compiler.
    at_run_time = "--edges=normal,no-proc-macro"
    for user, part in tree(target_of(processor), at_run_time, selection):
        add(user, part)
    # By convention, a build dependency `NAME-src` holds the C source that its user compiles and links.
    for user, part in tree(target_of(processor), "--edges=normal,build", selection):
        if user in graph and part.name.endswith("-src"):
            add(user, part)

    for owner in list(graph):
        if owner.name == "oncegate-built-in":
            plugins = [f"--package=oncegate-{file.stem}" for file in (ROOT / "plugins/built-in").glob("*.wasm")]
            for user, part in tree(PLUGIN_TARGET, at_run_time, *plugins):
                add(user or owner, part)
        # Only an x86-64 machine packs for x86-64, and has that library.
        if owner.name == "oncegate" and processor == platform.machine() == "x86_64":
            add(owner, memory_functions())
        if owner.name == "oncegate-server":
            add(owner, uplot())
        if owner.folder:
            for vendored in VENDORED.get(owner.name, []):
                add(owner, vendored.part(owner.folder))
    return graph
