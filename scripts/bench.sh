#!/usr/bin/env bash
# `carillon-load bench` with the released Carillon and with every other broker that is installed.
#
#   scripts/bench.sh [--only ROW,ROW] [--with released,mosquitto] [--rounds N] [--seconds S] ...
#
# The programs are $CARILLON and $CARILLON_LOAD, or else those that `make bench` builds; the released one comes from
# scripts/released-programs.sh. Other brokers are looked for in peers/bin of the cache, then on the PATH.
set -euo pipefail
cd "$(dirname "$0")/.."
. scripts/env.sh

release=231269f # 0.3.0; the aims in load-test/src/bench/rows.rs are multiples of this one
kept=$PWD/target/released
PATH=${CARILLON_CACHE:-$HOME/.cache/carillon}/peers/bin:$PATH:/usr/sbin

say() { printf 'bench: %s\n' "$*" >&2; }

# keep FILE COMMAND...: what the command prints, as a program; once, and never half of it.
keep() {
  [ -x "$1" ] && return
  mkdir -p "$kept"
  "${@:2}" >"$1.$$" && chmod +x "$1.$$" && mv "$1.$$" "$1" && return
  rm -f "$1.$$"
  return 1
}

contestants=(--carillon "${CARILLON:-$PWD/target/dist/carillon}")

# Its clusters are started by its own script, because today's may use options that it does not have.
if ! keep "$kept/cluster-$release.sh" git show "$release:scripts/cluster.sh"; then
  say "without the released Carillon: this checkout lacks commit $release (git fetch --unshallow)"
elif ! programs=$(scripts/released-programs.sh $release); then
  say "without the released Carillon, which could not be built"
else
  contestants+=(--released "$programs/$release/carillon" --released-cluster "$kept/cluster-$release.sh")
fi

for peer in mosquitto flashmq rumqttd nats-server; do
  if program=$(command -v $peer); then contestants+=("--${peer%-server}" "$program"); fi
done

exec "${CARILLON_LOAD:-$PWD/target/release/carillon-load}" bench "${contestants[@]}" "$@"
