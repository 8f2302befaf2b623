#!/usr/bin/env bash
# Fuzzes one target for some time: scripts/fuzz.sh TARGET SECONDS. The targets are the directories of tests/fuzz/corpus.
# Starts from the corpus that is kept in tests/fuzz/corpus/TARGET, and from what earlier runs on this machine found. A crash
# leaves its input in tests/fuzz/artifacts/TARGET and ends with an error; then the input belongs into the corpus, with the fix.
#
# Nothing is built with a sanitizer, so a stable compiler will do: the fuzzed code has no `unsafe`, and a sanitizer would find
# nothing that assertions do not.
set -euo pipefail
cd "$(dirname "$0")/.."
target=${1:?usage: scripts/fuzz.sh TARGET SECONDS}
seconds=${2:?usage: scripts/fuzz.sh TARGET SECONDS}
cache=${CARILLON_CACHE:-$HOME/.cache/carillon}

[ -d "tests/fuzz/corpus/$target" ] || { echo "fuzz: there is no target $target: name a directory of tests/fuzz/corpus" >&2; exit 2; }

# All targets share one program. It needs most of the workspace, so it reuses the dependencies of `make test`.
scripts/setup.sh --quiet
scripts/build.sh fuzz libfuzzer
program=target/fuzz/libfuzzer

found=$cache/fuzz-corpus/$target
mkdir -p "$found" "tests/fuzz/artifacts/$target"
FUZZ_TARGET=$target exec "$program" "$found" "tests/fuzz/corpus/$target" \
  -artifact_prefix="tests/fuzz/artifacts/$target/" -max_total_time="$seconds" -timeout=10 -rss_limit_mb=2048 \
  -max_len=4096 -print_final_stats=1 -verbosity="${FUZZ_VERBOSITY:-1}"
