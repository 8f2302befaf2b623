#!/usr/bin/env bash
# Runs a command in the build tree: a copy of this checkout at a fixed path, with its own target directory.
#
#   scripts/cached.sh cargo test --workspace --test mqtt qos2::
#
# Cargo judges sources by path and modification time. In the copy, only files with other contents get a new time, so any
# checkout reuses exactly what is still valid. A lock keeps other checkouts out until the command ends. Source files that
# the command writes are copied back.
set -euo pipefail
[ $# -gt 0 ] || { echo "usage: scripts/cached.sh COMMAND..." >&2; exit 2; }
checkout=$(realpath "$(dirname "$0")/..")
CARILLON_CACHE=$(realpath -m "${CARILLON_CACHE:-$HOME/.cache/carillon}")
tree=$CARILLON_CACHE/src
stamp=$CARILLON_CACHE/src.copied
if [ "$checkout" = "$tree" ]; then exec "$@"; fi

# Relative paths would mean something else in the copy.
if [[ ${CARILLON:-} == */* ]]; then CARILLON=$(realpath -m "$CARILLON"); fi
if [ -n "${CARILLON_RELEASED:-}" ]; then CARILLON_RELEASED=$(realpath -m "$CARILLON_RELEASED"); fi
cd "$checkout"
if [ -z "${CARILLON_COMMIT:-}" ] && [ -e .git ]; then
  CARILLON_COMMIT=$(git rev-parse --short=12 HEAD)
  export CARILLON_COMMIT
fi

copy() { rsync --recursive --links --perms --checksum --exclude /.git --filter ':- .gitignore' "$@"; }

copy_back() {
  local file
  # rsync lists the files that differ and that git does not ignore.
  copy --dry-run --8-bit-output --out-format %n "$tree/" "$checkout/" | while IFS= read -r file; do
    if [ ! -f "$tree/$file" ] || [ ! "$tree/$file" -nt "$stamp" ]; then continue; fi
    if [ "$checkout/$file" -nt "$stamp" ]; then
      echo "cached: $file was edited while the command wrote it; the edit is kept, so run the command again" >&2
    else
      (cd "$tree" && cp --parents "$file" "$checkout")
    fi
  done
}

mkdir -p "$tree"
exec 9>"$CARILLON_CACHE/src.lock"
flock --nonblock 9 || { echo "cached: waiting for another command in $tree" >&2; flock 9; }
copy --delete-after --force "$checkout/" "$tree/"
touch "$stamp"

cd "$tree"
export CARILLON_CACHE CARGO_TARGET_DIR=$CARILLON_CACHE/target
# shellcheck source=scripts/env.sh
. scripts/env.sh
status=0
# With a trap, bash keeps the lock until the command has ended. A process that a test leaves behind must not inherit it.
trap : INT TERM HUP
"$@" 9>&- || status=$?
copy_back
exit $status
