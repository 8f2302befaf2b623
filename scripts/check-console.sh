#!/usr/bin/env bash
# Checks the console: format, types, unit tests, that the committed build is fresh, and a browser against a real cluster.
#
#   CARILLON=PROGRAM scripts/check-console.sh            changes nothing that git knows
#   CARILLON=PROGRAM scripts/check-console.sh --update   first writes console/dist anew
#   CARILLON=PROGRAM scripts/check-console.sh --quick    leaves out the browser
#
# The browser gets the pages that the program serves. With --update, or CONSOLE_FROM_DIST=1, it gets console/dist.
# CONSOLE_BASE_PORT is the first port of the cluster; without it, free ones are found.
set -euo pipefail

fail() { printf 'console: %s\n' "$*" >&2; exit 1; }

case ${1:-} in
  '' | --quick) update=false ;;
  --update) update=true; export CONSOLE_FROM_DIST=1 ;;
  *) sed -n '4,6s/^# *//p' "$0" >&2; exit 2 ;;
esac
if [ -n "${CARILLON:-}" ]; then
  program=$(command -v "$CARILLON") || fail "CARILLON is set to '$CARILLON', which is no program"
  CARILLON=$(realpath "$program")
fi
cd "$(dirname "$0")/../console"
PATH=$PWD/node_modules/.bin:$PATH

work=$(mktemp -d)
clean_up() {
  ../scripts/cluster.sh down --dir "$work/cluster" >/dev/null || true
  rm -rf "$work/cluster" "$work/dist" "$work/openapi.json"
  # What a failed browser test has left stays.
  rmdir "$work" 2>/dev/null || true
}
trap clean_up EXIT
trap 'exit 130' INT TERM

if ! cmp -s package-lock.json node_modules/.installed; then
  npm ci --ignore-scripts --no-audit
  cp package-lock.json node_modules/.installed
fi

# These checks come first, because even an idle cluster uses CPU.
vite build --logLevel warn --outDir "$work/dist" --emptyOutDir
if $update; then cp "$work"/dist/* dist/; fi
diff -rq "$work/dist" dist || fail "console/dist is not what the sources build: run 'npm run build' in console"
prettier --log-level warn --check .
vitest run --reporter dot

../scripts/cluster.sh up --dir "$work/cluster" ${CONSOLE_BASE_PORT:+--base-port "$CONSOLE_BASE_PORT"} >/dev/null
curl -sSf --noproxy '*' --cacert "$work/cluster/certs/ca.pem" --connect-to "carillon:443:$(jq -r '.nodes[0].api' "$work/cluster/cluster.json")" \
  -o "$work/openapi.json" https://carillon/openapi.json
openapi-typescript "$work/openapi.json" >src/api/schema.d.ts
tsc
if [ "${1:-}" = --quick ]; then exit; fi

CONSOLE_CLUSTER=$work/cluster playwright test --output "$work/browser"
../scripts/cluster.sh down --dir "$work/cluster" >/dev/null
# These tests break a cluster of their own.
playwright test --config faults --output "$work/browser"
rm -rf "$work/browser"
echo "console: all is well"
