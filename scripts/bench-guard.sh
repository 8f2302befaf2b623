#!/usr/bin/env bash
# Counts the instructions of the hot paths with callgrind and compares them with scripts/bench-guard.txt: a guard against
# regressions that does not depend on how busy the machine is. `--update` stores what it counts instead.
set -euo pipefail
cd "$(dirname "$0")/.."
# shellcheck source=scripts/env.sh
. scripts/env.sh
# Compiled whole: the counts must not depend on earlier builds.
export CARGO_INCREMENTAL=0

stored=scripts/bench-guard.txt
# Percent. Hash seeds and the database's skip lists differ between runs by less; memcpy and its like are chosen by the
# processor's features, so that another kind of machine may come near it.
tolerance=3

say() { printf 'bench-guard: %s\n' "$*" >&2; }

update=
case "${1:-}" in
  '') ;;
  --update) update=yes ;;
  *) say "usage: scripts/bench-guard.sh [--update]"; exit 2 ;;
esac
command -v valgrind >/dev/null || { say "valgrind is missing: scripts/setup.sh --bench installs it"; exit 1; }

# built CARGO-ARGUMENT...: where the binary is that this builds.
built() {
  cargo "$@" --message-format json-render-diagnostics |
    jq -r 'select(.reason == "compiler-artifact" and (.target.name | endswith("guard"))) | .executable // empty'
}

# count BINARY CASE: instructions of guard_CASE and of all it calls. Its closures have names that begin alike, and must not
# match: callgrind would stop counting in them.
count() {
  valgrind --quiet --tool=callgrind --callgrind-out-file="$scratch/callgrind" \
    --collect-atstart=no --toggle-collect="*::guard_$2" "$1" "$2" >&2 &&
    awk '/^totals:/ { print $2 }' "$scratch/callgrind"
}

# percent NOW BEFORE: how much more, as +1.2.
percent() { awk -v now="$1" -v before="$2" 'BEGIN { printf "%+.1f", 100 * (now - before) / before }'; }
above() { awk -v a="$1" -v b="$2" 'BEGIN { exit !(a > b) }'; }

core=$(built bench --profile release-dev --no-run -p fabric-core --bench guard)
store=$(built bench --profile release-dev --no-run -p raft-store --bench guard)
edge=$(built build --profile release-dev -p edge --example guard)
api=$(built build --profile release-dev -p api --example api-guard)

scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT
compiler=$(rustc --version)
worse=() better=() unknown=()
printf '%-14s %14s %14s %11s\n' case instructions stored difference
for binary in "$core" "$store" "$edge" "$api"; do
  for name in $("$binary"); do
    now=$(count "$binary" "$name")
    [ "${now:-0}" -gt 0 ] || { say "callgrind did not find guard_$name in $binary"; exit 1; }
    echo "$name $now" >>"$scratch/counted"
    before=$(awk -v name="$name" '$1 == name { print $2 }' "$stored")
    if [ -z "$before" ]; then
      unknown+=("$name")
      printf '%-14s %14d %14s %11s\n' "$name" "$now" - -
      continue
    fi
    change=$(percent "$now" "$before")
    printf '%-14s %14d %14d %10s%%\n' "$name" "$now" "$before" "$change"
    if above "$change" "$tolerance"; then worse+=("$name"); fi
    if above "-$tolerance" "$change"; then better+=("$name"); fi
  done
done

if [ -n "$update" ]; then
  {
    echo '# Instructions of the hot paths, a case a line: `make bench-guard` compares, `make bench-guard UPDATE=1` writes this.'
    echo '# The benches named guard describe the cases. Release profile.'
    echo "# $compiler"
    cat "$scratch/counted"
  } >"$stored"
  say "stored in $stored; commit it with the change it belongs to"
  exit
fi

how="make bench-guard UPDATE=1 stores what was counted"
if [ ${#better[@]} -gt 0 ]; then say "more than $tolerance % below the baseline: ${better[*]}; to keep the gain, $how"; fi
if [ ${#unknown[@]} -gt 0 ]; then say "nothing is stored for ${unknown[*]}: $how"; fi
if [ ${#worse[@]} -gt 0 ]; then
  say "more than $tolerance % above the baseline: ${worse[*]}; if that is intended, $how"
  grep -qxF "# $compiler" "$stored" || say "the baseline was built with another compiler, which may be the reason"
fi
[ $((${#worse[@]} + ${#unknown[@]})) -eq 0 ]
