#!/usr/bin/env bash
# Builds the gateway with profile-guided optimisation, which saves a sixth of the CPU time of a
# request. The first build collects a profile under the loads of `make bench`, and the second uses it.
# The result is `release/oncegate` in the target directory.
#
# A profile refers to symbol names, which change with every dependency. So it is collected locally,
# once for each state of the lock file, and is not committed.
set -euo pipefail
cd "$(dirname "$0")/.."
target=$(realpath -m "${CARGO_TARGET_DIR:-target}")
built=$target/profiled
host=$(rustc -vV | sed -n 's/^host: //p')
state=$(cat Cargo.lock Cargo.toml rust-toolchain.toml | sha256sum | head -c 16)
counts=$built/$state.profdata
program=$built/$host/release/oncegate

# Symbol names must be equal in both builds. So neither has LTO in its cargo profile, and the second gets
# it by a flag. Naming the host as the target keeps build scripts from being instrumented.
build() { # compiler flags for everything, and for the program alone
  CARGO_TARGET_DIR=$built CARGO_PROFILE_RELEASE_LTO=off RUSTFLAGS=$1 \
    cargo rustc --release --locked --target "$host" --package oncegate --features aws-lc --bin oncegate -- "${@:2}"
}

if [ ! -f "$counts" ]; then
  build -Cprofile-generate
  scratch=$(mktemp -d "$built/counting.XXXXXX")
  trap 'rm -rf "$scratch"' EXIT
  echo "release: counting under load" >&2
  ONCEGATE_BIN=$program LLVM_PROFILE_FILE=$scratch/%m.profraw \
    "$target/release/bench" --quick --rounds 2 --only P1,P2,P3,P5,P9,P11,P12,P13,P14 >"$scratch/said"
  "$(rustc --print sysroot)/lib/rustlib/$host/bin/llvm-profdata" merge --sparse \
    -o "$scratch/counts" "$scratch"/*.profraw
  mv "$scratch/counts" "$counts"
fi
build "-Cprofile-use=$counts -Cembed-bitcode=yes" -Clto=fat
cp "$program" "$target/release/oncegate"
