#!/usr/bin/env bash
# Wraps rustc for the crates of the workspace, and adds libFuzzer's coverage counters to those that have parsers.
# Unlike RUSTFLAGS, a wrapper leaves the builds of all dependencies as they are. Called through scripts/fuzz.sh.
case ${CARGO_CRATE_NAME:-} in
  cluster_proto | edge | fabric_core) set -- "$@" -Copt-level=2 -Cdebug-assertions=on ;;
esac
case ${CARGO_CRATE_NAME:-} in
  api | carillon | carillon_text | cluster_proto | edge | fabric_core | fuzz_parsers | import | libfuzzer | login | raft_store | tables)
    exec "$@" -Cpasses=sancov-module -Cllvm-args=-sanitizer-coverage-level=4 \
      -Cllvm-args=-sanitizer-coverage-inline-8bit-counters -Cllvm-args=-sanitizer-coverage-pc-table \
      -Cllvm-args=-sanitizer-coverage-trace-compares ;;
  *) exec "$@" ;;
esac
