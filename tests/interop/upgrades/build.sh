#!/usr/bin/env bash
# Builds each `both-ways` release of releases.txt from its commit, as target/releases/COMMIT/oncegate. With versions
# as arguments, it builds those instead. A binary that is there is not built again.
# RELEASE_PROGRAM=oncegate-events builds that binary instead.
set -euo pipefail
cd "$(dirname "$0")/../../.."
target=$(realpath -m "${CARGO_TARGET_DIR:-target}")
work=$target/releases/work
program=${RELEASE_PROGRAM:-oncegate}

build() { # version, commit
  local built=$target/releases/$2/$program
  if ! git cat-file -e "$2^{commit}" 2>/dev/null; then
    echo "upgrades: release $1 is built from commit $2, which this checkout does not have." >&2
    echo "Use a git clone with its history. In a shallow clone, run: git fetch --unshallow" >&2
    exit 2
  fi
  echo "upgrades: building release $1; this takes some minutes, once" >&2
  # The dependencies of the release before stay, because this one shares most of them.
  rm -rf "$work/source" "$work"/target/debug/build/oncegate*
  mkdir -p "$work/source" "$work/target/debug/build" "$target/releases/$2"
  git archive "$2" | tar -x -C "$work/source"

  # Today's profile and a copy of today's compiled dependencies: cargo compiles only those that differ.
  # The workspace's own crates are not copied, because cargo could take them for the release's.
  sed -n '/^\[profile\.dev[].]/,/^$/p' Cargo.toml | grep -v oncegate >"$work/profile.toml"
  if [ -d "$target/debug/build" ]; then
    find "$target/debug/build" -mindepth 1 -maxdepth 1 ! -name 'oncegate*' \
      -exec cp -a --update --reflink=auto -t "$work/target/debug/build" {} +
  fi

  # Cargo runs outside the release's source, so it uses today's toolchain.
  CARGO_TARGET_DIR=$work/target CARGO_INCREMENTAL=0 "${CARGO:-cargo}" build --locked --workspace --bin "$program" \
    --manifest-path "$work/source/Cargo.toml" --config "$work/profile.toml"
  mv "$work/target/debug/$program" "$built"
}

while read -r version commit promise <&3; do
  case $version in '#'* | '') continue ;; esac
  if [[ ($# -eq 0 && $promise == both-ways) || " $* " == *" $version "* ]]; then
    [ -x "$target/releases/$commit/$program" ] || build "$version" "$commit"
  fi
done 3<tests/interop/upgrades/releases.txt
rm -rf "$work"
