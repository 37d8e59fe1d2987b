#!/usr/bin/env bash
# Measures PostgreSQL beside Redis as if each sync took longer, as on a network disk: `slow-disk.sh MILLISECONDS`.
# Run `make bench` first. The delay does not reach a static program, and so not the embedded store.
set -euo pipefail
cd "$(dirname "$0")/../.."
[[ ${1:-} =~ ^[1-9][0-9]?$ ]] || { echo "usage: slow-disk.sh MILLISECONDS (1 to 99) [options of bench]" >&2 && exit 2; }
scratch=$(mktemp -d)
trap 'rm -r "$scratch"' EXIT
cc -shared -fPIC -DDELAY_MS="$1" -o "$scratch/slow.so" tests/interop/neighbours/programs/slow-disk.c -ldl
# PostgreSQL may run as another user. If it could not read the library, only Redis would be slowed.
chmod -R a+rX "$scratch"
LD_PRELOAD=$scratch/slow.so "${CARGO_TARGET_DIR:-target}/release/bench" --only P19,P20,P21 "${@:2}"
