#!/usr/bin/env bash
# Builds programs in the build tree (scripts/cached.sh), and copies them to this checkout's target/KIND/, where another
# checkout's build cannot replace them.
#
#   scripts/build.sh debug|release PROGRAM...
#   scripts/build.sh demo|dist carillon
#   scripts/build.sh fuzz libfuzzer
#   scripts/build.sh simulation carillon-simulate
set -euo pipefail
cd "$(dirname "$0")/.."
if [ -z "${CARILLON_CHECKOUT:-}" ]; then exec scripts/cached.sh scripts/build.sh "$@"; fi

kind=${1:-} programs=("${@:2}")
case $kind in
  release) built=$CARGO_TARGET_DIR/release-dev ;;
  simulation) built=$CARGO_TARGET_DIR/debug ;;
  fuzz) built=$CARGO_TARGET_DIR/debug/examples ;;
  *) built=$CARGO_TARGET_DIR/$kind ;;
esac
# Cargo links these again. If a setting such as build.target sends them elsewhere, no older program is copied instead.
rm -f "${programs[@]/#/$built/}"

# Without a compiled RocksDB, the demo links the shared library that `scripts/setup.sh --demo` has installed.
build_demo() {
  local link=() prebuilt=$CARILLON_CACHE/rocksdb-prebuilt/lib
  if [ -z "${ROCKSDB_LIB_DIR:-}" ] && [ -f "$prebuilt/../.installed" ]; then
    export ROCKSDB_LIB_DIR=$prebuilt
    link=("-Clink-arg=-Wl,-rpath,$prebuilt")
  fi
  cargo rustc --profile demo --package carillon --bin carillon -- "${link[@]}"
}

build_fuzzer() {
  local wrapper
  # Cargo tracks the wrapper's path, not its contents.
  wrapper=$CARGO_TARGET_DIR/fuzz-rustc-$(sha256sum scripts/fuzz-rustc.sh | cut -c-16)
  install -D scripts/fuzz-rustc.sh "$wrapper"
  RUSTC_WORKSPACE_WRAPPER=$wrapper CARGO_INCREMENTAL=0 \
    cargo build --quiet --workspace --example libfuzzer --features fuzz-parsers/libfuzzer \
    --config profile.dev.package.libfuzzer-sys.opt-level=2 --config profile.dev.package.libfuzzer-sys.debug=false
}

case $kind in
  # The selected packages and targets decide the features of dependencies. These give those of `make test`.
  debug) cargo build --workspace --test node "${programs[@]/#/--bin=}" ;;
  release) cargo build --profile release-dev --workspace "${programs[@]/#/--bin=}" ;;
  dist) cargo build --profile dist --package carillon ;;
  demo) build_demo ;;
  simulation) cargo build --config .cargo/simulation.toml --workspace --test simulation --bin carillon-simulate ;;
  fuzz) build_fuzzer ;;
  *) sed -n '5,8s/^# */usage: /p' "$0" >&2; exit 2 ;;
esac

mkdir -p "$CARILLON_CHECKOUT/target/$kind"
for program in "${programs[@]}"; do
  [ -f "$built/$program" ] || { echo "build: cargo wrote no $built/$program; unset CARGO_BUILD_TARGET and build.target" >&2; exit 1; }
  # rsync renames the finished copy, so a running program is not disturbed.
  rsync --perms --times --modify-window=-1 "$built/$program" "$CARILLON_CHECKOUT/target/$kind/"
done
