#!/usr/bin/env bash
# What terminals feel of a drain: the longest wait for the next connection, and the longest delay of a push.
#
#   [TERMINALS=100000] [CARILLON=PROGRAM] [CARILLON_LOAD=PROGRAM] scripts/drain.sh [OPTIONS of carillon-load drain]
#
# The terminals begin on one edge; or, if a process may not open so many files, on as few as hold them, which are drained
# together. As many other edges take them, and at least two (load-test/src/scenarios/drain.rs).
# The result stays in target/drain/; the cluster goes.
set -euo pipefail
cd "$(dirname "$0")/.."

terminals=${TERMINALS:-100000}
files_per_edge=1000 # beside those of terminals

fail() { printf 'drain: %s\n' "$*" >&2; exit 1; }

[[ $terminals =~ ^[1-9][0-9]*$ ]] || fail "TERMINALS is a number, as 20000"
harness=${CARILLON_LOAD:-$PWD/target/release/carillon-load}
export CARILLON=${CARILLON:-$PWD/target/release/carillon}
[ -x "$harness" ] && [ -x "$CARILLON" ] || fail "not built yet: run 'make build load-test', or set CARILLON and CARILLON_LOAD"

files=$(ulimit -Hn)
[ "$files" != unlimited ] || files=1048576
[ "$files" -gt $((2 * files_per_edge)) ] || fail "a process may open $files files only (ulimit -Hn): too few to try it"
per_edge=$((files - files_per_edge))
drained=$(((terminals + per_edge - 1) / per_edge))
edges=$((drained + (drained > 2 ? drained : 2)))

mkdir -p target/drain
dir=$(mktemp -d target/drain/cluster.XXXXXX)
clean_up() {
  scripts/cluster.sh down --dir "$dir" >/dev/null || true
  rm -rf "$dir"
}
trap clean_up EXIT
trap 'exit 130' INT TERM

# As in million.sh: many processes share a few cores.
[ "$edges" -lt "$(nproc)" ] || export CARILLON_MQTT__SHARDS=1
export CARILLON_RAFT__ELECTION_TIMEOUT_MIN=1s CARILLON_RAFT__ELECTION_TIMEOUT_MAX=1300ms
echo "Starting three control nodes and $edges edges; $terminals terminals begin on $drained of these."
scripts/cluster.sh up --dir "$dir" --edges "$edges" >"$dir/up.log" || fail "the cluster does not start; it said:
$(cat "$dir/up.log")"
"$harness" drain --cluster "$dir" --clients "$terminals" --edges "$drained" --keep-alive 600 --out target/drain/result.json "$@"
