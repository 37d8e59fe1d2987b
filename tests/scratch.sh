# shellcheck shell=bash
# For run.sh and check.sh: makes the directory $scratch for the temporary files of tests, and removes it at the end.

# The tests create thousands of stores, and each of them syncs its files. They kill processes, but cut no power, so they
# need no disk. A container's /dev/shm is usually too small, and runs no programs.
has_room_in_memory() {
  local kib_min=$((4 << 20))
  [ -w /dev/shm ] && [ "$(df --output=avail -k /dev/shm | tail -n 1)" -ge $kib_min ] &&
    [[ $(findmnt --noheadings --output OPTIONS /dev/shm) != *noexec* ]]
}
if [ -z "${TMPDIR:-}" ] && has_room_in_memory; then TMPDIR=/dev/shm; fi
scratch=$(mktemp -d --tmpdir="${TMPDIR:-/tmp}")
trap 'rm -rf "$scratch"' EXIT
# PostgreSQL and nginx run as other users.
chmod 1777 "$scratch"
export TMPDIR=$scratch
