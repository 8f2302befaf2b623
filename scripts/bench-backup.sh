#!/usr/bin/env bash
# What a backup costs. With TERMINALS=100000 a trial.
#
# Three nodes with TERMINALS registered terminals, four tags each, take RATE pushes a second: in turn for LOAD_S seconds
# alone, and for as long beside one backup after the other, ROUNDS times. Then the last backup is restored.
# The programs are $CARILLON and the carillon-load beside it.
set -euo pipefail
cd "$(dirname "$0")/.."

terminals=${TERMINALS:-10000000} rate=${RATE:-500} load_s=${LOAD_S:-20} rounds=${ROUNDS:-3}
export CARILLON=${CARILLON:-$PWD/target/release/carillon}
harness=$(dirname "$CARILLON")/carillon-load

say()  { printf '%s\n' "$*"; }
fail() { printf 'bench-backup: %s\n' "$*" >&2; exit 1; }

[ -x "$harness" ] && [ -x "$CARILLON" ] || fail "not built yet: run 'make build load-test'"
[ -x /usr/bin/time ] || fail "GNU time is missing: apt-get install time"

dir=$(mktemp -d "${TMPDIR:-/tmp}/carillon-backup.XXXXXX")
clean_up() {
  touch "$dir/enough"
  scripts/cluster.sh down --dir "$dir" >/dev/null || true
  wait
  rm -rf "$dir"
}
trap clean_up EXIT
trap 'exit 130' INT TERM

# timed FILE COMMAND...: adds its seconds and peak KiB to FILE.
timed() { /usr/bin/time --append --output "$dir/$1" --format '%e %M' "${@:2}"; }
median() { sort -g | awk '{ all[NR] = $1 } END { print all[int((NR + 1) / 2)] }'; }
most() { sort -g | tail -1; }
column_of() { cut -d' ' -f"$1" "$dir/$2"; }
# kib PID FIELD
kib() { awk -v field="$2:" '$1 == field { print $2 }' "/proc/$1/status"; }

register() {
  awk -v n="$terminals" 'BEGIN {
    split("tv phone watch car", os)
    for (no = 1; no <= n; no++)
      printf "terminal-%08d cell=%d os=%s plan=%s region=%d\n", no, no / 65536, os[no % 4 + 1], no % 10 ? "free" : "paid", no * 7 % 16
  }' >"$dir/terminals"
  "$CARILLON" terminal register --from-file "$dir/terminals" --timeout 10m >/dev/null
  rm "$dir/terminals"
}

# The p99 until a push is accepted, in µs, added to FILE.
push() {
  "$harness" push --cluster "$dir" --clients 100 --rate "$rate" --seconds "$load_s" --out "$dir/load.json" >/dev/null 2>>"$dir/load.log" \
    || fail "the load failed: $(tail -5 "$dir/load.log")"
  jq '.figures[] | select(.name == "push p99") | .value | round' "$dir/load.json" >>"$dir/$1"
}

# With a low priority, as docs/operate/backup-restore.md runs it on a machine that serves.
back_up() { timed "$1" nice "$CARILLON" backup --out "$dir/backup" --recipient "$recipient" >/dev/null; }

push_beside_backups() {
  rm -f "$dir/enough"
  (until [ -e "$dir/enough" ]; do back_up busy; done) &
  push beside
  touch "$dir/enough"
  wait $! || fail "a backup failed"
}

scripts/cluster.sh up --dir "$dir" >"$dir/up.log" || fail "the cluster does not start: $(cat "$dir/up.log")"
CARILLON_API=$(jq -r '[.nodes[].api] | join(",")' "$dir/cluster.json")
export CARILLON_API CARILLON_CA=$dir/certs/ca.pem CARILLON_TOKEN=@$dir/admin.token
recipient=$("$CARILLON" backup key --out "$dir/backup.key")
say "Registering $terminals terminals."
register
# Compactions of the registration end meanwhile.
push warm-up

leader=$("$CARILLON" cluster status --json | jq .leader)
pid=$(jq --argjson id "$leader" '.nodes[] | select(.id == $id) | .pid' "$dir/cluster.json")
before_kib=$(kib "$pid" VmRSS)
# From here on its peak counts anew.
echo 5 >"/proc/$pid/clear_refs"
back_up idle
peak_kib=$(kib "$pid" VmHWM)

for round in $(seq "$rounds"); do
  push alone
  push_beside_backups
  say "Round $round: p99 $(tail -1 "$dir/alone") µs alone, $(tail -1 "$dir/beside") µs beside backups."
done
scripts/cluster.sh down --dir "$dir" >/dev/null
timed restore "$CARILLON" restore --from "$dir/backup" --identity "$dir/backup.key" --data-dir "$dir/restored" >/dev/null 2>&1 \
  || fail "the backup is not restored"

alone=$(median <"$dir/alone") beside=$(median <"$dir/beside")
cat <<TABLE

| $terminals registered terminals | |
| --- | --- |
| backup, idle cluster | $(column_of 1 idle) s |
| backup, beside $rate pushes a second, the longest of $(wc -l <"$dir/busy") | $(column_of 1 busy | most) s |
| file | $(($(stat -c %s "$dir/backup") / 1024 / 1024)) MiB |
| memory of the leader, before and at the peak | $((before_kib / 1024)) MiB, $((peak_kib / 1024)) MiB |
| peak memory of the command | $(($(column_of 2 busy | most) / 1024)) MiB |
| p99 of accepting a push, alone and beside backups, medians of $rounds | $(awk -v a="$alone" -v b="$beside" 'BEGIN { printf "%.2f ms, %.2f ms: %.2f ×", a / 1000, b / 1000, b / a }') |
| restore | $(column_of 1 restore) s, $(($(column_of 2 restore) / 1024)) MiB |
TABLE
