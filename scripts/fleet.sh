#!/usr/bin/env bash
# Runs `carillon-load fleet` against three new control nodes on this machine: `make fleet`.
#
#   scripts/fleet.sh --terminals 10000000 --edges 100   # takes the options of `carillon-load fleet`
#   scripts/fleet.sh compare                            # the control nodes' cost with real and with synthetic edges
#
# CARILLON and CARILLON_LOAD name the programs, and OUT the directory for the results and the nodes' logs.
set -euo pipefail
cd "$(dirname "$0")/.."

fail() { printf 'fleet: %s\n' "$*" >&2; exit 1; }

harness=${CARILLON_LOAD:-$PWD/target/release/carillon-load}
export CARILLON=${CARILLON:-$PWD/target/release/carillon}
[[ -x $harness && -x $CARILLON ]] || fail "the programs are not built yet: run 'make fleet'"
out=${OUT:-target/fleet}
mkdir -p "$out"

dir=''
stop_cluster() {
  local node
  [ -n "$dir" ] || return 0
  scripts/cluster.sh down --dir "$dir" >/dev/null || true
  for node in "$dir"/node-*; do cp "$node/log" "$out/${node##*/}.log" || true; done
  rm -rf "$dir"
  dir=''
}
trap stop_cluster EXIT
trap 'exit 130' INT TERM

# run EDGES SCENARIO OPTION...: runs a scenario on a new cluster with that many real edges.
run() {
  dir=$(mktemp -d "$out/cluster.XXXXXX")
  scripts/cluster.sh up --dir "$dir" --edges "$1" >/dev/null
  "$harness" "$2" --cluster "$dir" --out "$out/$2.json" "${@:3}"
  stop_cluster
}

if [ "${1:-}" != compare ]; then
  run 0 fleet "$@"
  exit
fi

terminals=${TERMINALS:-15000}
# The cost of a connect depends on the size of the batches, so both runs connect at the same rate.
rate=${CONNECT_RATE:-2000}
run 2 million --clients "$terminals" --connect-rate "$rate" --keep-alive 600 --connecting 4000 >/dev/null
run 0 fleet --terminals "$terminals" --connect-rate "$rate" --edges 2 --subscribe 'load/run/{n}' --steps push,kill-leader >/dev/null
printf '%-64s %10s %10s\n' "µs, with $terminals terminals" real synthetic
jq --raw-output --slurp '(.[1].figures | INDEX(.name)) as $synthetic | .[0].figures[]
  | select(.name | test("CPU per terminal, (leader|each follower)$"))
  | [.name, .value, $synthetic[.name].value] | @tsv' "$out/million.json" "$out/fleet.json" \
  | awk -F '\t' '{ printf "%-63s %10.1f %10.1f\n", $1, $2, $3 }'
