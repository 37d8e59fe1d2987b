#!/usr/bin/env bash
# The whole test suite. `cargo test` runs one test program after another; most of them wait for timeouts, so
# this runs several at a time. It prints what a program printed when that has ended, and at the end the name
# of each that failed. Last line: `tests: N passed, N failed`.
set -euo pipefail
cd "$(dirname "$0")/.."
at_once=${ONCEGATE_TESTS_AT_ONCE:-3}
# The same inputs in every run, so that a failure can be repeated. `make fuzz` tries new ones.
export PROPTEST_RNG_SEED=${PROPTEST_RNG_SEED:-1}
out=$(mktemp -d)
trap 'rm -rf "$out"' EXIT

# The compiler's messages are for people; the messages that name the programs are for this script.
"${CARGO:-cargo}" test --locked --workspace --no-run --message-format=json-render-diagnostics >"$out/messages"
sed -n 's|^{"reason":"compiler-artifact".*"manifest_path":"\([^"]*\)/Cargo\.toml".*"profile":{[^}]*"test":true}.*"executable":"\([^"]*\)".*|\1 \2|p' \
  "$out/messages" >"$out/programs"
[ -s "$out/programs" ] || { echo "tests: cargo named no test program" >&2; exit 1; }

run() { # folder of the package, program
  local log=$out/${2##*/} code=0
  (cd "$1" && CARGO_MANIFEST_DIR=$1 exec "$2") >"$log" 2>&1 || code=$?
  # A program that ended by a signal has no last line of its own.
  [ "$code" -eq 0 ] || echo "${2##*/} (exit status $code)" >>"$out/failed"
  { echo "     Running $2"; cat "$log"; } | flock "$out/printing" cat
}
export -f run
export out
touch "$out/failed"
xargs --max-procs="$at_once" --max-args=2 bash -c 'run "$@"' run <"$out/programs"

# Examples in the documentation, which cargo compiles anew.
"${CARGO:-cargo}" test --locked --workspace --doc --no-fail-fast 2>&1 | tee "$out/documentation" ||
  echo "examples in the documentation" >>"$out/failed"

grep -h '^test result' "$out"/* | awk '{ passed += $4; failed += $6 } END { printf "tests: %d passed, %d failed\n", passed, failed }' >"$out/sum"
if [ -s "$out/failed" ]; then
  echo "failed:"
  sed 's/^/  /' "$out/failed"
  cat "$out/sum"
  exit 1
fi
cat "$out/sum"
