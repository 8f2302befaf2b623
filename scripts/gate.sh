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

# Prints the name of the file that records a pass of the stage with today's inputs.
record() {
  local excluded hash
  read -r -d '' -a excluded < <(unread "$1") || true
  hash=$({
    rustc --version
    echo "$(id -u) ${CARILLON_RELEASED:+released} ${SEED:-} ${ONLY:-} ${UPDATE:-} ${SCRIPTS:-}"
    [ -z "${CARILLON:-}" ] || sha256sum "$(command -v "$CARILLON")"
    # A file that is deleted but still in git's index is hashed as its error message.
    git ls-files -z --cached --others --exclude-standard -- . "${excluded[@]/#/:!}" | sort -z \
      | xargs -0 sh -c 'sha256sum -- "$@"; find "$@" -perm -u+x' sh 2>&1 || true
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
  before=$([ ! -e .git ] || record "$stage") started=$SECONDS
  if $resume && [ -e "$before" ]; then
    result='passed earlier with the same inputs'
  elif make --no-print-directory "$stage"; then
    result=passed
    # A file that was edited meanwhile may or may not have been tested.
    if [ -n "$before" ] && [ "$(record "$stage")" = "$before" ]; then touch "$before"; fi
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
