#!/usr/bin/env bash
# Checks the back-end libraries: that their generated types are current, their unit tests, and their built packages
# outside the checkout against three nodes, also in examples/shop. scripts/lint-scripts.sh runs ESLint, Ruff and mypy.
# `scripts/setup.sh --backends` installs the tools.
#
#   CARILLON=PROGRAM scripts/check-backends.sh [--update | --quick | --packages TREE]
#
# --update regenerates the types first. --quick leaves out the packages. --packages checks only those, of another tree.
# BACKENDS_BASE_PORT is the first of 30 ports; without it, free ones are found.
set -euo pipefail

fail() { printf 'backends: %s\n' "$*" >&2; exit 1; }

mode=${1:-}
[[ $mode =~ ^(--update|--quick|--packages)?$ ]] || fail "unknown option '$mode': there are --update, --quick and --packages"
program=$(command -v "${CARILLON:-}") || fail "set CARILLON to the carillon program, or run 'make check-backends'"
CARILLON=$(realpath "$program")
root=$(realpath "${2:-$(dirname "$0")/..}")
typescript=$root/clients/backend-typescript
python=$root/clients/backend-python
shop=$root/examples/shop
export PATH=${CARILLON_CACHE:-$HOME/.cache/carillon}/backends/bin:$root/clients/node_modules/.bin:$root/console/node_modules/.bin:$PATH
export PIP_DISABLE_PIP_VERSION_CHECK=1 npm_config_loglevel=error
hang_limit_s=300

work=$(mktemp -d)
cd "$work"
cluster() { "$root/scripts/cluster.sh" "$@" --dir "$work/cluster" >/dev/null; }
trap 'cluster down || true; rm -rf "$work"' EXIT
trap 'exit 130' INT TERM

get() {
  curl -sSf --noproxy '*' --cacert cluster/certs/ca.pem -H "authorization: Bearer $(<cluster/admin.token)" \
    "https://$(jq -r '.nodes[0].api' cluster/cluster.json)$1"
}

# Runs a command against the cluster. The leader is listed first, so that killing it also forces a failover.
with_cluster() {
  local nodes
  nodes=$(jq --argjson leader "$(get /v1/cluster | jq -r .leader)" '.nodes | sort_by(.id != $leader)' cluster/cluster.json)
  CARILLON_API=$(jq -r 'map(.api) | join(",")' <<<"$nodes") LEADER_PID=$(jq '.[0].pid' <<<"$nodes") \
    CARILLON_CA=$work/cluster/certs/ca.pem CARILLON_TOKEN=@$work/cluster/admin.token CARILLON_APP=default \
    timeout $hang_limit_s "$@"
}

# Prints the manual's first listing in a language.
listing() { awk -v fence="\`\`\`$1" 'inside && /^```/ { exit } inside; $0 == fence { inside = 1 }' "$root/docs/backend/libraries.md"; }

# compare FRESH COMMITTED
compare() {
  if [ "$mode" = --update ]; then cp "$1"/* "$2"; fi
  diff --brief --exclude __pycache__ "$1" "$2" || fail "the generated types are out of date: run 'make check-backends UPDATE=1'"
}

check_generated() {
  get /openapi.json >openapi.json
  python "$root/clients/generate.py" openapi.json generated/typescript generated/python
  compare generated/typescript "$typescript/src/generated"
  compare generated/python "$python/carillon_backend/generated"
}

check_sources() {
  (cd "$typescript" && npm run --silent types && npm run --silent test)
  prettier --log-level warn --config "$root/clients/.prettierrc.json" --check "$shop"/*.{ts,json,md}
  [ "$(wc -l <"$shop/backend.ts")" -le 40 ] || fail "examples/shop/backend.ts has over 40 lines: move the work into the library"
  ruff format --quiet --no-cache --diff --line-length 130 "$python" "$root/clients/generate.py"
  PYTHONPATH=$python pytest --quiet -p no:cacheprovider "$python/tests" --ignore "$python/tests/test_live.py"
}

check_typescript() {
  echo '{"type": "module"}' >package.json
  npm pack "$typescript" >/dev/null
  npm install --prefer-offline --ignore-scripts --no-audit --no-fund ./carillon-backend-*.tgz >/dev/null
  cp "$typescript"/test/{live,collect}.ts .
  listing ts >manual.ts
  tsc --strict --skipLibCheck --module nodenext --lib es2023 --typeRoots "$root/clients/node_modules/@types" --types node live.ts manual.ts
  with_cluster node manual.js >/dev/null
  with_cluster node --test-reporter spec live.js
}

# Uses the package that check_typescript has built.
check_shop() {
  local terminal=$root/clients/typescript
  # Built here, because check-clients.sh may be writing to the library's own dist.
  tsc --project "$terminal/tsconfig.build.json" --outDir terminal/dist
  cp "$terminal/package.json" terminal
  npm pack ./terminal >/dev/null
  mkdir shop
  cp "$shop"/*.{ts,json} shop
  (cd shop && npm install --prefer-offline --ignore-scripts --no-audit --no-fund ../carillon-*.tgz >/dev/null)
  with_cluster npm test --silent --prefix shop
}

check_python() {
  pip wheel --quiet --no-index --no-deps --no-build-isolation "$python"
  pip install --quiet --no-index --prefix installed ./carillon_backend-*.whl
  PYTHONPATH=$(echo "$work"/installed/lib/*/site-packages)
  export PYTHONPATH
  cp -r "$python/tests" .
  listing python >manual.py
  # The other listing has used the same keys in the default app.
  with_cluster "$CARILLON" app create manual >/dev/null
  with_cluster env CARILLON_APP=manual python manual.py >/dev/null
  with_cluster pytest --quiet tests
}

cluster up ${BACKENDS_BASE_PORT:+--base-port "$BACKENDS_BASE_PORT"}
if [ "$mode" != --packages ]; then
  check_generated
  check_sources
fi
if [ "$mode" != --quick ]; then
  check_typescript
  # Brings back the node that the tests have killed.
  cluster down
  cluster up
  check_shop
  check_python
fi
echo "backends: all checks passed"
