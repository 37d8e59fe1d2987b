#!/usr/bin/env bash
# Instructions for one call of each part that `benches/parts.rs` measures without running a plugin, and
# for whole requests in the gateway of `make build`, beside the numbers that are kept in `instructions.txt`.
# A request has two more numbers there: its allocations, and its clock reads.
# Fails when a number is over a tenth higher than that, or when a receipt adds over 10 % to a first execution.
# `instructions.sh keep` writes the numbers anew.
#
# For a part, two runs with different numbers of calls are subtracted, so that the start does not count.
# Parts vary by up to 3 %, since maps have other seeds in every process.
# valgrind shows every program the same processor, so the model hardly matters; the compiler does, and
# rust-toolchain.toml pins it.
set -euo pipefail
cd "$(dirname "$0")/../.."

parts=(transition_to_a_replay record_encode record_decode fingerprint plain_key route::100)
kept=tests/bench/instructions.txt
few=1000 many=5000 tolerance_percent=10 receipt_percent_max=10

if [ "$(uname -m)" != x86_64 ]; then
  echo "instructions: skipped, the kept numbers are for x86_64 and this is $(uname -m)"
  exit 0
fi

# The dependencies of `make test`; only what is measured, and what measures, is compiled anew. Below
# level 2 the compiler would take generic functions from dependencies that are not optimised. With
# several codegen units, what it inlines would depend on unrelated code in the same crate.
optimised=()
for crate in divan oncegate-{core,store,policy,plugin-host,bench}; do
  optimised+=(--config "profile.dev.package.$crate.opt-level=2")
  optimised+=(--config "profile.dev.package.$crate.codegen-units=1")
done
build() {
  CARGO_INCREMENTAL=0 \
    cargo bench --locked --workspace --bench parts --profile dev --no-run "${optimised[@]}"
}
build
program=$(build 2>&1 | sed -n 's/^ *Executable .*(\(.*\))$/\1/p')

counted() { # part, calls
  valgrind --tool=callgrind --callgrind-out-file=/dev/null \
    "$program" --bench --sample-count 1 --sample-size "$2" "$1\$" 2>&1 |
    sed -n 's/.*Collected : \([0-9]*\).*/\1/p'
}

measured=$(for part in "${parts[@]}"; do
  echo "$part $((($(counted "$part" $many) - $(counted "$part" $few)) / (many - few)))"
done)
measured+=$'\n'$("${CARGO_TARGET_DIR:-target}/debug/bench" --instructions)

if [ "${1:-}" = keep ]; then
  echo "$measured" >"$kept"
  echo "instructions: kept in $kept"
fi
echo "$measured" | awk -v tolerance=$tolerance_percent -v receipt_max=$receipt_percent_max '
  BEGIN { split("instructions,allocations,clock reads", counted, ",") }
  NR == FNR { for (n = 2; n <= NF; n++) kept[$1, n] = $n; next }
  {
    now[$1] = $2
    for (n = 2; n <= NF; n++) {
      what = counted[n - 1]
      printf "%-24s %7d %-12s ", (n == 2 ? $1 : ""), $n, what
      if (!kept[$1, n]) {
        print "none kept"
        new = new " " $1 " (" what ")"
        continue
      }
      more = 100 * ($n / kept[$1, n] - 1)
      printf "kept %7d, %+.1f %%\n", kept[$1, n], more
      if (more > tolerance) costly = costly " " $1 " (" what ")"
      if (more < -tolerance) cheap = cheap " " $1 " (" what ")"
    }
  }
  END {
    renew = "`make bench-instructions KEEP=keep`"
    receipt = 100 * (now["request::with_receipt"] / now["request::first"] - 1)
    printf "instructions: a receipt adds %+.1f %% to a first execution, at most %d %%\n", receipt, receipt_max
    if (new) print "instructions: nothing is kept for:" new ". Keep that by " renew
    if (cheap) print "instructions: cheaper than what is kept:" cheap ". Keep that by " renew
    if (costly) {
      print "instructions: more than " tolerance " % dearer than what is kept:" costly \
        ". If it is worth that, " renew
    }
    if (receipt > receipt_max) print "instructions: a receipt is too dear"
    if (costly || receipt > receipt_max) exit 1
  }' "$kept" -
