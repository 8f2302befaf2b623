# shellcheck shell=sh
# Sourced before cargo: `. scripts/env.sh`. Where builds go, and the RocksDB that is linked instead of compiled.
# Works in bash and in plain sh. Prints nothing; sets nothing that is already set.

carillon_cache=${CARILLON_CACHE:-$HOME/.cache/carillon}

# Where plain cargo builds. Make ignores it: see scripts/cached.sh.
# The default is not exported, so that it does not follow the shell into another checkout.
CARGO_TARGET_DIR=$(printenv CARGO_TARGET_DIR || echo "$PWD/target")

# Without the kept library nothing is set, and cargo compiles RocksDB itself: slower, same result.
if [ -z "${ROCKSDB_LIB_DIR:-}" ] && [ -f Cargo.lock ]; then
  carillon_rocksdb=$carillon_cache/rocksdb-$(awk '/^name = "rocksdb"$/ { getline; gsub(/"/, "", $3); print $3; exit }' Cargo.lock)
  if [ -f "$carillon_rocksdb/librocksdb.a" ]; then
    export ROCKSDB_LIB_DIR="$carillon_rocksdb" ROCKSDB_STATIC=1
  fi
  unset carillon_rocksdb
fi
unset carillon_cache
