#!/usr/bin/env bash
# Runs make targets as stages, and prints the time of each. Every pass is recorded with a hash of the stage's inputs.
#
#   scripts/gate.sh STAGE...            stops at the first failure
#   scripts/gate.sh --resume STAGE...   skips what has passed with the same inputs, and continues after a failure
set -euo pipefail
cd "$(dirname "$0")/.."
cache=${CARILLON_CACHE:-$HOME/.cache/carillon}

resume=false
if [ "${1:-}" = --resume ]; then resume=true; shift; fi
[ $# -gt 0 ] || { sed -n '4,5s/^# */usage: /p' "$0" >&2; exit 2; }
for stage in "$@"; do
  # Make would find nothing to do for the name of a file, and succeed.
  if [ -e "$stage" ]; then echo "gate: $stage is a path, not a stage" >&2; exit 2; fi
done

# Either would record passes that did not happen: a make that ignores errors or runs nothing, or a git that lists no file.
if [[ ${MAKEFLAGS:-} =~ ^[A-Za-z]*[intq] ]]; then echo "gate: run make without -i, -n, -t and -q" >&2; exit 2; fi
[ ! -e .git ] || git ls-files >/dev/null

# Prints the paths that a stage does not read. Every other file that git does not ignore is an input.
unread() {
  case $1 in fmt-check | links | layers | deny | lint-scripts) return ;; esac
  echo CONTRIBUTING.md scripts/README.md
  [ "$1" = check-deploy ] || echo README.md CHANGELOG.md docs/internals docs/start/install.md
  case $1 in
    check-*) echo chaos-tests/tests tests/{e2e,mqtt,simulation}/tests ;;
    test-chaos | test-chaos-quick | fuzz-smoke | doc) echo clients examples tests/{e2e,mqtt}/tests ;;
    test-e2e* | test-mqtt* | test-crates*) echo clients examples chaos-tests/tests ;;
  esac
}

# with_inputs STAGE COMMAND...: a file that is deleted but still in git's index counts as its error message.
with_inputs() {
  local excluded
  read -r -d '' -a excluded < <(unread "$1") || true
  git ls-files -z --cached --others --exclude-standard -- . "${excluded[@]/#/:!}" | sort -z | xargs -0 "${@:2}" 2>&1 || true
}

change_times() { with_inputs "$1" stat --format '%z %n'; }

# Prints the name of the file that records a pass of the stage with today's inputs.
record() {
  local hash
  hash=$({
    rustc --version
    id -u
    # Tests are skipped without the released programs, and without the ntfy that micromamba installs.
    if [ "$1" = test-chaos-quick ]; then echo "${CARILLON_RELEASED:+released}"; fi
    if [ "$1" = test-crates ]; then command -v micromamba || true; fi
    if [[ $1 == check-* ]]; then node --version 2>/dev/null || true; fi
    env | grep -E '^(SEED|ONLY|SCRIPTS|PROFILE|RUSTFLAGS|CARILLON_RECORD|(UPDATE|CARILLON_TEST|PROPTEST|WORST)\w*)=' | sort || true
    [ -z "${CARILLON:-}" ] || sha256sum "$(command -v "$CARILLON")"
    with_inputs "$1" sha256sum
    with_inputs "$1" stat --format '%a %N'
  } | sha256sum)
  echo "$cache/passed/$1-${hash%% *}"
}

summary=()
report() { summary+=("$(printf 'gate: %-24s %3d:%02d  %s' "$1" $(($2 / 60)) $(($2 % 60)) "$3")"); }

mkdir -p "$cache/passed"
find "$cache/passed" -type f -mtime +30 -delete
trap 'exit 130' INT TERM
verdict=passed
for stage in "$@"; do
  # Without git, nothing is recorded.
  before='' times='' started=$SECONDS
  if [ -e .git ]; then times=$(change_times "$stage") before=$(record "$stage"); fi
  if $resume && [ -e "$before" ]; then
    result='passed earlier with the same inputs'
  elif make --no-print-directory "$stage"; then
    result=passed
    if [ "$stage" = test-chaos-quick ] && [ -z "${CARILLON_RELEASED:-}" ]; then
      result='passed WITHOUT the rolling upgrade, which needs scripts/released-programs.sh once'
    fi
    # A file that was edited meanwhile may or may not have been tested.
    if [ -n "$before" ] && [ "$(change_times "$stage")" = "$times" ]; then touch "$before"; fi
  else
    result=FAILED verdict=FAILED
    rm -f "$before"
  fi
  report "$stage" $((SECONDS - started)) "$result"
  echo "${summary[-1]}"
  if [ $verdict = FAILED ] && ! $resume; then break; fi
done
report total $SECONDS $verdict
printf '\n'
printf '%s\n' "${summary[@]}"
[ $verdict = passed ]
