#!/usr/bin/env bash
# A million terminals on this one machine: `make million`. With TERMINALS=20000 a trial.
#
# Three control nodes, and as many edges, each a process, as the limit of open files makes necessary. The harness then
# connects all terminals, pushes to them, kills the leader, and pushes again (load-test/src/scenarios/million.rs).
# The result and a page with plots stay in target/million/; the cluster goes.
set -euo pipefail
cd "$(dirname "$0")/.."

terminals=${TERMINALS:-1000000}
files_per_edge=1000        # beside those of terminals
memory_per_terminal_kib=18 # kernel, edge, leader and harness together

say()  { printf '%s\n' "$*"; }
fail() { printf 'million: %s\n' "$*" >&2; exit 1; }

[[ $terminals =~ ^[1-9][0-9]*$ ]] || fail "TERMINALS is a number, as 20000"
harness=$PWD/target/release/carillon-load
export CARILLON=${CARILLON:-$PWD/target/release/carillon}
[ -x "$harness" ] && [ -x "$CARILLON" ] || fail "not built yet: run 'make million'"

available_kib=$(awk '$1 == "MemAvailable:" { print $2 }' /proc/meminfo)
[ $((terminals * memory_per_terminal_kib)) -lt "$available_kib" ] \
  || fail "$terminals terminals take about $((terminals * memory_per_terminal_kib / 1048576)) GiB of memory, and $((available_kib / 1048576)) GiB are free: try TERMINALS=$((available_kib / memory_per_terminal_kib / 2))"

files=$(ulimit -Hn)
[ "$files" != unlimited ] || files=1048576
[ "$files" -gt $((2 * files_per_edge)) ] || fail "a process may open $files files only (ulimit -Hn): too few to try it"
per_edge=$((files - files_per_edge))
edges=$(((terminals + per_edge - 1) / per_edge))

mkdir -p target/million
dir=$(mktemp -d target/million/cluster.XXXXXX)
clean_up() {
  scripts/cluster.sh down --dir "$dir" >/dev/null || true
  rm -rf "$dir"
}
trap clean_up EXIT
trap 'exit 130' INT TERM

# More edges than cores: one thread of each for terminals is enough.
[ "$edges" -lt "$(nproc)" ] || export CARILLON_MQTT__SHARDS=1
# Dozens of processes on a few cores: a heartbeat of the leader may come later than the usual 300 ms, and an election costs
# each edge its link.
export CARILLON_RAFT__ELECTION_TIMEOUT_MIN=1s CARILLON_RAFT__ELECTION_TIMEOUT_MAX=1300ms
say "Starting three control nodes and $edges edges for $terminals terminals."
scripts/cluster.sh up --dir "$dir" --edges "$edges" >"$dir/up.log" || fail "the cluster does not start; it said:
$(cat "$dir/up.log")"
say "Registering the terminals, and then connecting them."
# With the usual keep alive, there would be over 30,000 pings a second. As after an outage, thousands connect at a time.
"$harness" million --cluster "$dir" --clients "$terminals" --keep-alive 600 --connecting 4000 --out target/million/result.json
"$harness" report target/million/result.json --out target/million/report.html
