#!/usr/bin/env bash
# Runs the main cases and tests with plugins from files with a gateway for AArch64, under QEMU: `aarch64.sh [PROGRAM]`.
# Without a program, deploy/release.sh builds it. The tests themselves run on this machine's processor.
set -euo pipefail
cd "$(dirname "$0")/.."
[ -n "${1:-}" ] || deploy/release.sh gateway aarch64
program=$(realpath -e "${1:-${CARGO_TARGET_DIR:-target}/aarch64-unknown-linux-musl/dist/oncegate}")

# The Cortex-A53 has ARMv8.0, the oldest version. A newer instruction would end the program.
emulated=("$PWD/target/tools/bin/qemu-aarch64" -cpu cortex-a53 "$program")
"${emulated[@]}" --version
scratch=$(mktemp -d)
trap 'rm -r "$scratch"' EXIT
export ONCEGATE_BIN=$scratch/oncegate
# Emulated, compiling the plugins takes seconds. So the gateways of one run share a cache, as in `make test`.
cat >"$ONCEGATE_BIN" <<WRAPPER
#!/bin/bash
if [ "\${1:-}" = serve ]; then
  export ONCEGATE_PLUGIN_CACHE__DIRECTORY=\${ONCEGATE_PLUGIN_CACHE__DIRECTORY:-${scratch@Q}/compiled-plugins}
  export ONCEGATE_PLUGIN_CACHE__SECRET=\${ONCEGATE_PLUGIN_CACHE__SECRET:-of the tests on this machine}
fi
exec ${emulated[*]@Q} "\$@"
WRAPPER
chmod +x "$ONCEGATE_BIN"

# An emulated gateway computes more than it waits.
ONCEGATE_TESTS_AT_ONCE=1 TESTS_LABEL=aarch64 tests/run.sh --profile aarch64
