#!/usr/bin/env bash
# Prints a directory that holds COMMIT/carillon for every release, or for the releases named. Use it as CARILLON_RELEASED.
# A program is taken from $CARILLON_RELEASED if that has it, and is otherwise built from git history, once.
#
#   scripts/released-programs.sh [COMMIT...]
set -euo pipefail
cd "$(dirname "$0")/.."
# shellcheck source=scripts/env.sh
. scripts/env.sh

programs=${CARILLON_CACHE:-$HOME/.cache/carillon}/released
# Not the usual target directory: cargo could mistake the artifacts of one commit for those of another.
work=$programs/.work

say() { printf 'released-programs: %s\n' "$*" >&2; }

build() {
  git cat-file -e "$1^{commit}" 2>/dev/null || { say "this clone lacks commit $1: run git fetch --unshallow"; exit 1; }
  say "building release $1, once on this machine: this takes half an hour, unless CARILLON_RELEASED provides it"
  git clone --quiet --shared --no-checkout . "$work/$1"
  git -C "$work/$1" checkout --quiet --detach "$1"
  (cd "$work/$1" && CARGO_TARGET_DIR=$work/target cargo build --locked --release --workspace --bin carillon >&2)
  strip -o "$work/carillon" "$work/target/release/carillon"
}

provide() {
  local given=${CARILLON_RELEASED:+$CARILLON_RELEASED/$1/carillon}
  if [ -f "$given" ]; then
    cp "$given" "$work/carillon"
  elif [ -n "$given" ] && [ -f "$given.xz" ]; then
    xz --decompress --stdout "$given.xz" >"$work/carillon"
  else
    build "$1"
  fi
  chmod 755 "$work/carillon"
  "$work/carillon" --version >/dev/null || { say "release $1 does not run on this machine: unset CARILLON_RELEASED to build it"; exit 1; }
  mkdir -p "$programs/$1"
  mv "$work/carillon" "$programs/$1/carillon"
}

mkdir -p "$programs"
exec 9>"$programs/.lock"
flock 9
rm -rf "$work"
mkdir "$work"
trap 'rm -rf "$work"' EXIT

[ $# -gt 0 ] || set -- tests/harness/released/*
for release in "${@##*/}"; do
  [ -x "$programs/$release/carillon" ] || provide "$release"
done
echo "$programs"
