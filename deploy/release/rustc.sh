#!/usr/bin/env bash
# The compiler as deploy/release.sh calls it: adds flags for each package, which Cargo cannot.
#
#   PROFILED      the packages that get PROFILE_FLAG
#   PROFILE_FLAG  -Cprofile-generate or -Cprofile-use=FILE
#   LINKED        an object file for each program, or nothing
set -eu
# Build scripts and macros run on this machine, and have no `--target`. Probes have no output folder.
[[ " $* " == *" --target "* && " $* " == *" --out-dir "* ]] || exec "$@"

# The program that counts is linked without LTO, which saves minutes. That needs machine code for each crate.
[[ " $PROFILED " == *" $CARGO_PKG_NAME "* ]] || exec "$@" -Clinker-plugin-lto=no
flags=("$PROFILE_FLAG")
# As a library, it comes before musl on the linker's command line.
[[ -z $LINKED || -z ${CARGO_BIN_NAME:-} ]] || flags+=("-Lnative=${LINKED%/*}" "-lstatic:+verbatim=${LINKED##*/}")
[ "$PROFILE_FLAG" != -Cprofile-generate ] || flags+=(-Clinker-plugin-lto=no -Clto=off)
"$@" "${flags[@]}"

# With this line in the crate's list of dependencies, Cargo compiles it again when the flag changes.
for word; do
  [ "${previous:-}" != --out-dir ] || folder=$word
  [[ $word != extra-filename=* ]] || suffix=${word#*=}
  previous=$word
done
echo "# env-dep:PROFILE_FLAG=$PROFILE_FLAG" >>"$folder/$CARGO_CRATE_NAME${suffix:-}.d"
