#!/usr/bin/env bash
# Checks the client libraries of every release, taken from git history, against this server. If the libraries have
# changed since, the release's programs must also work with today's, and today's must continue the release's stores.
# `scripts/setup.sh --kotlin --backends` installs the tools.
#
#   CARILLON=PROGRAM scripts/check-released-clients.sh
set -euo pipefail

fail() { printf 'released-clients: %s\n' "$*" >&2; exit 1; }

program=$(command -v "${CARILLON:-}") || fail "set CARILLON to the carillon program, or run 'make check-released-clients'"
CARILLON=$(realpath "$program")
cd "$(dirname "$0")/.."
# shellcheck source=scripts/kotlin-env.sh
. scripts/kotlin-env.sh

# The clusters follow each other, and closed connections keep their ports in use for a minute.
unset SUITE_BASE_PORT BACKENDS_BASE_PORT

files=(clients examples scripts docs/backend/libraries.md)
libraries=(clients/{typescript/src,kotlin/src/main,backend-typescript/src,backend-python/carillon_backend})
# These use only the libraries' public functions. The Kotlin driver is not listed, because its released jar is run.
programs=(
  clients/typescript/test/driver.ts clients/backend-typescript/test/{live,collect}.ts
  clients/backend-python/tests/test_live.py examples/shop docs/backend/libraries.md
)

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
trap 'exit 130' INT TERM

# extract COMMIT TREE PATH...
extract() { git archive "$1" -- "${@:3}" | tar --extract --directory "$2"; }

build() { (cd "$1/clients" && npm ci --silent --ignore-scripts --no-audit && npm run --silent --workspace typescript build); }
kotlin() { make --silent --no-print-directory -C "$1/clients/kotlin" "${@:2}"; }

# driver TREE LANGUAGE
driver() {
  case $2 in
    typescript) echo "node $1/clients/typescript/build/driver.js" ;;
    kotlin) echo "cd $1/clients/kotlin && exec $(kotlin "$1" --old-file build/tests.jar driver)" ;;
  esac
}

# suite TREE [OPTION...]
suite() { (cd "$1/clients" && npm test --silent --workspace suite -- "${@:2}"); }

check_libraries_of_release() {
  extract "$release" "$old" "${files[@]}"
  build "$old"
  kotlin "$old" build/tests.jar
  for language in typescript kotlin; do DRIVER=$(driver "$old" $language) suite "$old"; done
  scripts/check-backends.sh --packages "$old"
}

check_programs_of_release() {
  rsync --archive --relative --exclude={node_modules,build,dist} "${files[@]}" "$new"
  extract "$release" "$new" "${programs[@]}"
  build "$new"
  kotlin "$new" build/carillon.jar
  cp "$old/clients/kotlin/build/tests.jar" "$new/clients/kotlin/build/"
  for language in typescript kotlin; do
    DRIVER=$(driver "$new" $language) suite "$old"
    FIRST_DRIVER=$(driver "$old" $language) DRIVER=$(driver "$new" $language) suite "$new" --testNamePattern 'kill|restart'
  done
  scripts/check-backends.sh --packages "$new"
}

for folder in tests/harness/released/*; do
  release=${folder##*/}
  git cat-file -e "$release^{commit}" 2>/dev/null || fail "this clone lacks commit $release: run git fetch --unshallow"
  # The first two releases had no libraries.
  git cat-file -e "$release:clients" 2>/dev/null || continue
  old=$work/$release/old new=$work/$release/new
  mkdir -p "$old" "$new"
  check_libraries_of_release
  if ! git diff --quiet "$release" -- "${libraries[@]}" 'clients/*/package.json'; then check_programs_of_release; fi
  echo "released-clients: $release passed"
done
