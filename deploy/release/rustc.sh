#!/usr/bin/env bash
# The compiler as deploy/release.sh calls it: adds flags for each package, which Cargo cannot.
#
#   PROFILED      the packages that get PROFILE_FLAG
#   PROFILE_FLAG  -Cprofile-generate or -Cprofile-use=FILE
set -eu
# Build scripts and macros run on this machine, and have no `--target`.
[[ " $* " == *" --target "* ]] || exec "$@"
# The program that counts is linked without LTO, which saves minutes. That needs machine code for each crate.
if [[ " $PROFILED " != *" ${CARGO_PKG_NAME:-?} "* ]]; then
  exec "$@" -Clinker-plugin-lto=no
elif [ "$PROFILE_FLAG" = -Cprofile-generate ]; then
  exec "$@" -Clinker-plugin-lto=no -Clto=off "$PROFILE_FLAG"
fi
exec "$@" "$PROFILE_FLAG"
