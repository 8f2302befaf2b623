#!/usr/bin/env bash
# Checks the client libraries: format, types, unit tests, and the suite against real nodes. scripts/lint-scripts.sh runs
# ESLint. `scripts/setup.sh --clients --swift` installs the tools.
#
#   CARILLON=PROGRAM scripts/check-clients.sh [--quick] [typescript|kotlin|swift]
#
# --quick leaves out the suite, the package, the browsers, and Swift unless it is named.
# The migration test needs all three libraries, so naming one leaves it out.
# SUITE_BASE_PORT is the first of 400 ports for the suite's clusters; without it, free ones are found.
set -euo pipefail

fail() { printf 'clients: %s\n' "$*" >&2; exit 1; }

quick=false
if [ "${1:-}" = --quick ]; then quick=true; shift; fi
only=${1:-}
[[ $only =~ ^(typescript|kotlin|swift)?$ ]] || fail "unknown library '$only': there are typescript, kotlin and swift"
program=$(command -v "${CARILLON:-}") || fail "set CARILLON to the carillon program, or run 'make check-clients'"
CARILLON=$(realpath "$program")
cd "$(dirname "$0")/../clients"

# run WORKSPACE SCRIPT
run() { npm run --silent --workspace "$1" "$2"; }

typescript_driver='node typescript/build/driver.js'
swift_driver='exec ../scripts/swift.sh swift/.build/debug/Driver'

# run_on_cluster SCRIPT
run_on_cluster() {
  run suite "$1"
  # The last cluster's closed connections keep its ports in use for a minute.
  if [ -n "${SUITE_BASE_PORT:-}" ]; then SUITE_BASE_PORT=$((SUITE_BASE_PORT + 100)); fi
}

check_typescript() {
  local script
  for script in build types test; do run typescript $script; done
  if $quick; then return; fi
  for script in test:package test:firefox test:chromium; do run typescript $script; done
  DRIVER=$typescript_driver run_on_cluster test
}

check_kotlin() {
  # shellcheck source=scripts/kotlin-env.sh
  . ../scripts/kotlin-env.sh
  (cd kotlin && JAVA_TOOL_OPTIONS=-XX:TieredStopAtLevel=1 ktlint --relative 'src/**/*.kt' 'android/src/**/*.kt')
  # The build tree keeps the jars of unchanged sources.
  # shellcheck disable=SC2016
  ../scripts/cached.sh sh -c 'make --silent --no-print-directory -C clients/kotlin test && cp -r clients/kotlin/build "$0"' "$PWD/kotlin"
  if $quick; then return; fi
  kotlin_driver="cd kotlin && exec $(make --silent --no-print-directory -C kotlin --old-file build/tests.jar driver)"
  DRIVER=$kotlin_driver run_on_cluster test
}

# The page's first two listings are all that an app needs for its first notification.
check_swift_listings() {
  local page=../docs/devices/ios.md dir=swift/.build/listings listing
  rm -rf $dir
  mkdir $dir
  awk -v dir=$dir '/^```/ { file = $0 == "```swift" ? dir "/" ++n ".swift" : ""; next } file { print > file }' $page
  [ "$(cat $dir/{1,2}.swift | wc -l)" -le 25 ] || fail "the first two listings of $page have more than 25 lines"
  for listing in "$dir"/*.swift; do
    ../scripts/swift.sh swiftc -typecheck -swift-version 6 -warnings-as-errors -parse-as-library -module-name App \
      -I swift/.build/debug/Modules -I swift/StandIns/COpenSSL "$listing"
  done
}

check_swift() {
  ../scripts/swift.sh swift format lint --strict --recursive swift/{Package.swift,Sources,StandIns,Tests}
  ../scripts/swift.sh swift test --package-path swift -Xswiftc -warnings-as-errors
  check_swift_listings
  if $quick; then return; fi
  DRIVER=$swift_driver run_on_cluster test
}

node_modules/.bin/prettier --log-level warn --config .prettierrc.json --check . ../examples/web
run suite types
if [ -n "$only" ]; then
  "check_$only"
else
  check_typescript
  check_kotlin
  if ! $quick; then
    check_swift
    WEB_DRIVER=$typescript_driver FCM_DRIVER=$kotlin_driver APNS_DRIVER=$swift_driver run_on_cluster test:migration
  fi
fi
echo "clients: all checks passed"
