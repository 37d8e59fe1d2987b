#!/usr/bin/env bash
# Builds the programs that are both released and measured, each together with its baselines, and copies
# them to `release` in the target directory: `release.sh [gateway|events] [aarch64]`.
#
# With `aarch64`, a machine with another processor cross-compiles the program. It cannot measure that program,
# so it builds it once, alone and without a profile, and leaves it in aarch64-unknown-linux-musl/dist.
#
# They are static. On musl a static program resolves names by itself; with glibc it would need that
# library's files.
#
# The gateway is built twice. The first build collects a profile under the loads of `make bench`, and the
# second is optimised with it. A profile refers to symbol names, which change with every dependency. So it is
# collected locally, once for each state of the lock file, and is not committed.
set -euo pipefail
cd "$(dirname "$0")/.."
target=$(realpath -m "${CARGO_TARGET_DIR:-target}")
processor=${2:-$(uname -m)}
musl=$processor-unknown-linux-musl
for_release=(--profile dist --locked --target "$musl")

publish() { # target directory, programs…
  local program
  for program in "${@:2}"; do install -D "$1/$musl/dist/$program" "$target/release/$program"; done
}

# A static binary needs an OpenSSL that is built for musl, not the machine's.
export OPENSSL_NO_VENDOR=0

events() {
  # librdkafka's `configure` ignores Cargo's target and takes its compiler from CC.
  CC=musl-gcc HOST_CC=cc cargo build "${for_release[@]}" --package oncegate-events --package oncegate-events-yardstick
  publish "$target" oncegate-events byhand effect
}

tree() { cargo tree --locked --target "$musl" --edges normal,no-proc-macro --prefix none "$@"; }
names() { tree "$@" | cut -d' ' -f1 | sort -u; }

# Prints NAME@VERSION, for a package of which the lock file has several versions.
used_by_gateway() { tree --package oncegate | sed -n "s/^$1 v\([^ ]*\).*/$1@\1/p" | sort -u; }

# On x86-64, musl's `memcpy` and its relatives are slow for short data. Prints an object file with those of LLVM.
memory_functions() {
  [ "$processor" = x86_64 ] || return 0
  mkdir -p "$built"
  ld --relocatable --require-defined={bcmp,memcmp,memcpy,memmove,memset} -o "$built/memory.o" \
    /usr/lib/llvm-19/lib/libllvmlibc.a && echo "$built/memory.o"
}

build() { # the compiler's flag for the profile
  local selected=(--package oncegate --package oncegate-yardsticks) compilers profiled linked
  linked=$(memory_functions)
  # The compilers of plugins serve no request. They get no profile, and so are built only once.
  compilers=$(names --package=wasmtime-internal-{cranelift,winch} --package "$(used_by_gateway wit-component)")
  profiled=$(comm -23 <(names "${selected[@]}") <(echo "$compilers"))
  RUSTC_WRAPPER=$PWD/deploy/release/rustc.sh PROFILED=${profiled//$'\n'/ } PROFILE_FLAG=$1 LINKED=$linked \
    cargo build "${for_release[@]}" --target-dir "$built" "${selected[@]}" --bins
  publish "$built" oncegate gwfloor hproxy
}

gateway() {
  built=$target/profiled
  counts=$built/$(cat Cargo.lock Cargo.toml rust-toolchain.toml | sha256sum | head -c 16).profdata
  if [ ! -f "$counts" ]; then
    cargo build --release --locked --package oncegate-bench
    build -Cprofile-generate
    scratch=$(mktemp -d "$built/counting.XXXXXX")
    trap 'rm -rf "$scratch"' EXIT
    echo "release: counting under load" >&2
    env -u ONCEGATE_BIN LLVM_PROFILE_FILE="$scratch/%m.profraw" \
      "$target/release/bench" --quick --rounds 2 --only P1,P2,P3,P5,P9,P11,P12,P13,P14,P17,P19,P22,P25 >"$scratch/said"
    "$(rustc --print target-libdir)/../bin/llvm-profdata" merge --sparse -o "$scratch/counts" "$scratch"/*.profraw
    mv "$scratch/counts" "$counts"
  fi
  build "-Cprofile-use=$counts"
}

for_aarch64() { # options of cargo…
  # The C libraries are compiled with the headers of Debian's musl. Rust links its own copy of musl.
  CC=aarch64-linux-musl-gcc HOST_CC=cc CARGO_TARGET_AARCH64_UNKNOWN_LINUX_MUSL_LINKER=aarch64-linux-gnu-gcc \
    cargo build "${for_release[@]}" "$@"
}

case "${1:-gateway} $processor" in
  "gateway $(uname -m)") gateway ;;
  "events $(uname -m)") events ;;
  "gateway aarch64") for_aarch64 --package oncegate ;;
  # The tests of librdkafka's `configure` cannot link GCC's outline atomics with Debian's musl. It would use locks.
  "events aarch64") CFLAGS=-mno-outline-atomics for_aarch64 --package oncegate-events ;;
  *) echo "usage: release.sh [gateway|events] [aarch64]" >&2 && exit 2 ;;
esac
