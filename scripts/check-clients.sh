#!/usr/bin/env bash
# Checks the client libraries: format, types, unit tests, and the suite against real nodes. scripts/lint-scripts.sh runs
# ESLint. `scripts/setup.sh --clients` installs the tools.
#
#   CARILLON=PROGRAM scripts/check-clients.sh [--quick] [typescript|kotlin]
#
# --quick leaves out the suite, the package and the browsers.
# SUITE_BASE_PORT is the first of 200 ports for the suite's clusters; without it, free ones are found.
set -euo pipefail

fail() { printf 'clients: %s\n' "$*" >&2; exit 1; }

quick=false
if [ "${1:-}" = --quick ]; then quick=true; shift; fi
only=${1:-}
[[ $only =~ ^(typescript|kotlin)?$ ]] || fail "unknown library '$only': there are typescript and kotlin"
program=$(command -v "${CARILLON:-}") || fail "set CARILLON to the carillon program, or run 'make check-clients'"
CARILLON=$(realpath "$program")
cd "$(dirname "$0")/../clients"

# run WORKSPACE SCRIPT
run() { npm run --silent --workspace "$1" "$2"; }

check_typescript() {
  local script
  for script in build types test; do run typescript $script; done
  if $quick; then return; fi
  for script in test:package test:firefox test:chromium; do run typescript $script; done
  DRIVER='node typescript/build/driver.js' run suite test
}

check_kotlin() {
  local driver
  # shellcheck source=scripts/kotlin-env.sh
  . ../scripts/kotlin-env.sh
  (cd kotlin && JAVA_TOOL_OPTIONS=-XX:TieredStopAtLevel=1 ktlint --relative 'src/**/*.kt')
  # The build tree keeps the jars of unchanged sources.
  # shellcheck disable=SC2016
  ../scripts/cached.sh sh -c 'make --silent --no-print-directory -C clients/kotlin test && cp -r clients/kotlin/build "$0"' "$PWD/kotlin"
  if $quick; then return; fi
  driver=$(make --silent --no-print-directory -C kotlin --old-file build/tests.jar driver)
  # The last cluster's closed connections keep its ports in use for a minute.
  if [ -n "${SUITE_BASE_PORT:-}" ]; then SUITE_BASE_PORT=$((SUITE_BASE_PORT + 100)); fi
  DRIVER="cd kotlin && exec $driver" run suite test
}

node_modules/.bin/prettier --log-level warn --config .prettierrc.json --check . ../examples/web
run suite types
if [ "$only" != kotlin ]; then check_typescript; fi
if [ "$only" != typescript ]; then check_kotlin; fi
echo "clients: all checks passed"
