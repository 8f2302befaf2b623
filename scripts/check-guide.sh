#!/usr/bin/env bash
# The commands of docs/start/quickstart.md, and of every section "Try it" in docs/, work as printed. Each section runs after the
# quickstart, in one shell and an empty directory, with carillon from target/ (debug, or PROFILE=release) first in the path.
# The first command that fails ends the check with the line of its block. Where the kernel allows, each run has a network of
# its own, so that the ports of the guide are free; otherwise they must be, and those that are taken are named.
set -euo pipefail
cd "$(dirname "$0")/.."
pages=$(grep -rlx --include='*.md' '## Try it' docs | sort)
limit_s=${LIMIT_S:-300}

# Which of these ports something listens on. (In /proc/net 0A is a TCP socket that listens, 07 any UDP socket.)
taken() {
  local port
  for port in "$@"; do
    # Without IPv6, two of them are not there.
    if { cat /proc/net/{tcp,tcp6,udp,udp6} 2>/dev/null || true; } | awk -v port="$(printf ':%04X' "$port")" '
      ($4 == "0A" || $4 == "07") && substr($2, length($2) - 4) == port { found = 1 }
      END { exit !found }'; then echo "$port"; fi
  done
}

carillon=$PWD/target/${PROFILE:-debug}/carillon
[ -x "$carillon" ] || { echo "guide: there is no $carillon: cargo build --workspace --bin carillon" >&2; exit 1; }
for needed in curl jq mosquitto_sub mosquitto_pub; do
  command -v "$needed" >/dev/null || { echo "guide: $needed is not installed" >&2; exit 1; }
done

work=$(mktemp -d "${TMPDIR:-/tmp}/carillon-guide.XXXXXX")
mkdir "$work/bin"
ln -s "$carillon" "$work/bin/carillon"

run=(env "PATH=$work/bin:$PATH" bash guide.sh)
if unshare --user --map-root-user --net --pid --fork --kill-child sh -c 'ip link set lo up' 2>/dev/null; then
  run=(unshare --user --map-root-user --net --pid --fork --kill-child sh -c 'ip link set lo up && exec "$@"' sh "${run[@]}")
else
  # Those of `carillon dev`: MQTT, API, link, HTTP, WebSocket.
  mapfile -t busy < <(taken 1883 7400 7401 7480 8083)
  if [ "${#busy[@]}" -gt 0 ]; then
    rm -rf "$work"
    echo "guide: the guide needs port ${busy[*]}, and something listens there: stop it, then try again. (It is tried in a" \
      "network of its own where there are user namespaces, unshare and ip; here that did not work.)" >&2
    exit 1
  fi
fi
for page in $pages; do
  mkdir -p "$work/$page"
  scripts/as-printed.sh docs/start/quickstart.md "$page" >"$work/$page/guide.sh"
  # A shell without the settings of whoever runs this.
  env -C "$work/$page" -u CARILLON_API -u CARILLON_TOKEN -u CARILLON_APP -u CARILLON_CA -u CARILLON_CONTEXT CARILLON_CONTEXTS= \
    timeout "$limit_s" "${run[@]}" || { echo "guide: failed; everything is kept in $work/$page" >&2; exit 1; }
done
rm -rf "$work"
echo "guide: every command works as printed"
