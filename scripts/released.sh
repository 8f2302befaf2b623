#!/usr/bin/env bash
# What a release freezes, written with its own code (docs/internals/testing.md, "What was released"). Run it on the commit that is
# released, and commit what it writes. It only adds: where something that is kept does not hold any more it stops first, and
# names it.
set -euo pipefail
cd "$(dirname "$0")/.."

fail() { printf 'released: %s\n' "$*" >&2; exit 1; }

[ -z "$(git status --porcelain)" ] || fail "commit what is changed first: a release is named after its commit"

# Some of the tests start the program, and `cargo test` does not build it for them.
scripts/build.sh debug carillon
program=${CARILLON:-$PWD/target/debug/carillon}
RELEASE=$("$program" --version | sed -nE 's/.*\(([0-9a-f]{7}).*/\1/p')
export RELEASE CARILLON=$program
git diff --quiet "${RELEASE:?the program names no commit}" HEAD -- ':!tests' ':!scripts' \
  || fail "$program was built from commit $RELEASE; since then, only tests/ and scripts/ may have changed"

# What programs in use rely on, and what is stored, logged and sent. One test at a time, because some write what others read.
released() {
  scripts/cached.sh cargo test --workspace --test released --test node --test e2e -- --test-threads 1 released:: frames_
  scripts/cached.sh cargo test --workspace --lib released -- --test-threads 1
}
released
CARILLON_RECORD=1 released

# Layouts, the API of this level, and logs with the digests that they leave.
scripts/cached.sh cargo test --workspace --lib --test released keep_what_this_release_writes -- --ignored

# The data directory of a node that was killed, and a backup of it.
scripts/cached.sh cargo test --workspace --test e2e compatibility:: -- --ignored

# A fact that was seen once by chance is no promise: all that was written holds once more.
released
scripts/cached.sh cargo test --workspace --test e2e compatibility::

git status --short
echo "released: $RELEASE is kept; look at the difference, and commit it"
