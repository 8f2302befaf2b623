#!/usr/bin/env bash
# Tests the simulation: it must find each bug of tests/simulation/bugs.patch within a minute.
#
#   scripts/simulate-bugs.sh [--check]
#
# The patch is applied to the sources only while the simulator compiles, and CARILLON_BUG switches one of its bugs on.
# --check only verifies that the patch still applies.
set -euo pipefail
cd "$(dirname "$0")/.."
# shellcheck source=scripts/env.sh
. scripts/env.sh

patch=tests/simulation/bugs.patch
say() { printf 'simulate-bugs: %s\n' "$*" >&2; }

git apply --check "$patch" || { say "$patch does not apply any more; move its bugs to where the code is now"; exit 1; }
case "${1:-}" in
  '') ;;
  --check) exit 0 ;;
  *) say "usage: scripts/simulate-bugs.sh [--check]"; exit 2 ;;
esac

scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT
(
  git apply "$patch"
  trap 'git apply --reverse "$patch"' EXIT
  cargo build --config .cargo/simulation.toml --workspace --test simulation --bin carillon-simulate
  mv "$CARGO_TARGET_DIR/debug/carillon-simulate" "$scratch"
)

missed=()
mapfile -t bugs < <(sed -nE 's/^\+.*"CARILLON_BUG".* == "([^"]+)".*/\1/p' "$patch" | sort -uV)
for bug in "${bugs[@]}"; do
  SECONDS=0
  # A minute covers a few hundred seeds, and too few of the first ones have phones or people.
  case $bug in
    wakes-* | fallback-*) from=2000000 ;;
    people-*) from=3000000 ;;
    exact-*) from=10000000 ;;
    *) from=0 ;;
  esac
  found=$(CARILLON_BUG=$bug "$scratch/carillon-simulate" search --minutes 1 --from "$from" --no-shrink 2>/dev/null |
    grep '^seed .* fails' || true)
  # The seed counts only if it passes without the bug.
  read -r _ seed _ <<<"$found"
  [ -z "$found" ] || "$scratch/carillon-simulate" replay "$seed" >/dev/null || found=
  [ -n "$found" ] || missed+=("$bug")
  printf '%-36s %2d s  %s\n' "$bug" "$SECONDS" "$(head -n 1 <<<"${found:-not found}")"
done
[ ${#missed[@]} -eq 0 ] || { say "the simulation missed: ${missed[*]}"; exit 1; }
