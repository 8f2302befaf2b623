#!/usr/bin/env bash
# Runs a command in the build tree: a copy of this checkout at a fixed path, with its own target directory.
#
#   scripts/cached.sh cargo check --workspace
#
# Cargo judges sources by path and modification time. In the copy, only files with other contents get a new time, so any
# checkout reuses exactly what is still valid. A lock keeps other checkouts out until the command ends. Source files that
# the command writes are copied back; deletions are not.
#
# A program that an earlier command left in the target directory may be another checkout's. Build it in the same
# command, as scripts/test.sh does, or name this checkout's copy in CARILLON.
set -euo pipefail
[ $# -gt 0 ] || { echo "usage: scripts/cached.sh COMMAND..." >&2; exit 2; }
checkout=$(realpath "$(dirname "$0")/..")
CARILLON_CACHE=$(realpath -m "${CARILLON_CACHE:-$HOME/.cache/carillon}")
# Files in this directory are deleted and overwritten, so nothing else may use its name.
root=$CARILLON_CACHE/carillon-build
tree=$root/src
# The sources as they were before the command.
base=$root/base
if [ "$checkout" = "$tree" ]; then exec "$@"; fi
if [[ $root == "$checkout"/* && $root != "$checkout"/target/* ]]; then
  echo "cached: $CARILLON_CACHE would be copied into itself; set CARILLON_CACHE to a directory in target/ or outside the checkout" >&2
  exit 2
fi

# Relative paths would mean something else in the copy.
if [[ ${CARILLON:-} == */* ]]; then CARILLON=$(realpath -m "$CARILLON"); fi
if [ -n "${CARILLON_RELEASED:-}" ]; then CARILLON_RELEASED=$(realpath -m "$CARILLON_RELEASED"); fi
cd "$checkout"
if [ -z "${CARILLON_COMMIT:-}" ] && [ -e .git ] && commit=$(git rev-parse --verify --short=12 HEAD 2>/dev/null); then
  export CARILLON_COMMIT=$commit
fi

copy() { rsync --recursive --links --perms --checksum "$@" --exclude /.git --filter ':- .gitignore'; }
same() { cmp -s "$1" "$2" || [[ ! -e $1 && ! -e $2 ]]; }

copy_back() {
  local file
  while IFS= read -r file; do
    if [ ! -f "$tree/$file" ]; then continue; fi
    if same "$checkout/$file" "$base/$file"; then
      (cd "$tree" && cp --no-dereference --parents "$file" "$checkout")
    else
      echo "cached: $file was edited while the command wrote it; the edit is kept, so run the command again" >&2
      status=1
    fi
  done < <(copy --dry-run --8-bit-output --out-format %n "$tree/" "$base/")
}

mkdir -p "$tree"
exec 9>"$root/lock"
flock --nonblock 9 || { echo "cached: waiting for another command in $tree" >&2; flock 9; }
copy --delete-excluded --force --filter 'P /target/***' --filter 'P /clients/kotlin/build/***' "$checkout/" "$tree/"
copy --delete-excluded --force "$tree/" "$base/"

cd "$tree"
export CARILLON_CHECKOUT=$checkout GIT_CEILING_DIRECTORIES=$root
export CARILLON_CACHE CARGO_TARGET_DIR=$root/target
# shellcheck source=scripts/env.sh
. scripts/env.sh
status=0
# Bash runs a trap only when the command has ended, and the subshell keeps the lock even if this script is killed. A
# process that a test leaves behind must not inherit the lock.
trap 'exit 130' INT TERM HUP
(trap : INT TERM HUP; "$@" 9>&-; exit $?) || status=$?
# A command that was killed may have written half a file.
if [ $status -lt 128 ]; then copy_back; fi
exit $status
