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

# A target of MQTT is an optimised program of its own, built as by `cargo fuzz`.
build_mqtt() {
  export RUSTFLAGS="-Cpasses=sancov-module -Cllvm-args=-sanitizer-coverage-level=4 \
-Cllvm-args=-sanitizer-coverage-inline-8bit-counters -Cllvm-args=-sanitizer-coverage-pc-table \
-Cllvm-args=-sanitizer-coverage-trace-compares -Ccodegen-units=1 --cfg fuzzing"
  export CARGO_TARGET_DIR=$cache/fuzz-target
  # With an explicit target, build scripts and macros are not instrumented.
  local host
  host=$(rustc -vV | awk '/^host:/ { print $2 }')
  cargo build --quiet --release --manifest-path tests/fuzz/Cargo.toml --target "$host" --bin "$target"
  program=$CARGO_TARGET_DIR/$host/release/$target
}

# The other targets share one program. It needs most of the workspace, so it reuses the dependencies of `make test`.
build_parsers() {
  scripts/setup.sh --quiet
  # shellcheck source=scripts/env.sh
  . scripts/env.sh
  RUSTC_WORKSPACE_WRAPPER=$PWD/scripts/fuzz-rustc.sh CARGO_INCREMENTAL=0 \
    cargo build --quiet --workspace --example libfuzzer --features fuzz-parsers/libfuzzer \
    --config profile.dev.package.libfuzzer-sys.opt-level=2 --config profile.dev.package.libfuzzer-sys.debug=false
  program=$CARGO_TARGET_DIR/debug/examples/libfuzzer
}

[ -d "tests/fuzz/corpus/$target" ] || { echo "fuzz: there is no target $target: name a directory of tests/fuzz/corpus" >&2; exit 2; }
if [ -f "tests/fuzz/fuzz_targets/$target.rs" ]; then build_mqtt; else build_parsers; fi

found=$cache/fuzz-corpus/$target
mkdir -p "$found" "tests/fuzz/artifacts/$target"
FUZZ_TARGET=$target exec "$program" "$found" "tests/fuzz/corpus/$target" \
  -artifact_prefix="tests/fuzz/artifacts/$target/" -max_total_time="$seconds" -timeout=10 -rss_limit_mb=2048 \
  -max_len=4096 -print_final_stats=1 -verbosity="${FUZZ_VERBOSITY:-1}"
