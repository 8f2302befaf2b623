#!/usr/bin/env bash
# Runs examples/web against a temporary node, until Ctrl-C. `make demo-web` installs and builds what it needs.
#
#   CARILLON   the program (default: carillon)
#   PORT       the page's port (default: 8470); the node takes the next five
#   BROWSER    the command that opens the page, or `none`
set -euo pipefail

fail() { printf 'demo-web: %s\n' "$*" >&2; exit 1; }

root=$(cd "$(dirname "$0")/.." && pwd)
carillon=$(command -v "${CARILLON:-carillon}") || fail "cannot find ${CARILLON:-carillon}: run 'make demo-web'"
esbuild=$root/clients/node_modules/.bin/esbuild
[ -x "$esbuild" ] || fail "cannot find esbuild: run 'scripts/setup.sh --web'"
export PORT=${PORT:-8470}
[[ $PORT =~ ^[1-9][0-9]*$ ]] || fail "PORT is '$PORT', which is not a port number"
page=http://localhost:$PORT
address() { echo "127.0.0.1:$((PORT + $1))"; }

for port in $(seq "$PORT" $((PORT + 4))); do
  if (: <>"/dev/tcp/127.0.0.1/$port") 2>/dev/null; then fail "port $port is in use: set PORT to the first of six free ports"; fi
done

work=$(mktemp -d "${TMPDIR:-/tmp}/carillon-demo-web.XXXXXX")
pids=()
clean_up() {
  trap '' INT TERM HUP
  for pid in "${pids[@]}"; do
    kill "$pid" 2>/dev/null || true
    wait "$pid" 2>/dev/null || true
  done
  rm -rf "$work"
}
trap clean_up EXIT
trap 'trap "" INT TERM HUP; exit 0' INT TERM HUP

# await URL: waits until the process that was started last serves it.
await() {
  local deadline=$((SECONDS + 120))
  until curl -sf --noproxy '*' --max-time 10 -o /dev/null "$1"; do
    kill -0 "${pids[-1]}" 2>/dev/null && [ "$SECONDS" -lt "$deadline" ] || return 1
    sleep 0.1
  done
}

# The tsconfig resolves `carillon-client` to the library's sources.
bundle() { "$esbuild" --bundle --log-level=warning --tsconfig="$root/clients/typescript/tsconfig.json" "$@"; }
cp -r "$root/examples/web/public" "$work/public"
bundle "$root"/examples/web/{page,worker}.ts --outdir="$work/public"
bundle "$root/examples/web/backend.ts" --platform=node --format=esm --outfile="$work/backend.mjs"

# The shell may be set up for a real cluster.
unset CARILLON_API CARILLON_TOKEN CARILLON_CA CARILLON_CERT CARILLON_KEY CARILLON_APP
"$carillon" dev --data-dir "$work/data" --api "$(address 1)" --mqtt "$(address 2)" --ws "$(address 3)" \
  --http "$(address 4)" --link "$(address 5)" >"$work/node.log" 2>&1 &
pids+=($!)
await "http://$(address 4)/readyz" || fail "the node did not start: $(tail -n 5 "$work/node.log")"

cli() { CARILLON_API=$(address 1) CARILLON_TOKEN=@$work/data/admin.token "$carillon" "$@"; }
cli wake set webpush --subject mailto:demo@example.com >/dev/null
cli wake origins "$page" >/dev/null
token=$(cli token example --scope send --scope terminals --scope read 2>"$work/token.log") || fail "$(cat "$work/token.log")"

API_URL=http://$(address 1) API_TOKEN=$token node "$work/backend.mjs" <&0 &
pids+=($!)
await "$page/icon.svg" || fail "the example's backend did not start"

cat <<EOF
To use the command line with this node:
  export CARILLON_API=$(address 1) CARILLON_TOKEN=@$work/data/admin.token

1. Open $page and allow notifications.
2. Close the tab, but leave the browser running.
3. Press Enter here to push, and watch the status. Ctrl-C stops the demo.

EOF
if [ "${BROWSER:-}" != none ]; then "${BROWSER:-xdg-open}" "$page" >/dev/null 2>&1 & fi
wait "${pids[-1]}"
