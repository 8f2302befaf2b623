#!/usr/bin/env bash
# The directions of dependencies between the crates (docs/internals/architecture.md), read from Cargo's own metadata, and within each.
set -euo pipefail
cd "$(dirname "$0")/.."
# shellcheck source=scripts/env.sh
. scripts/env.sh

broken=0
complain() { printf 'layers: %s\n' "$*" >&2; broken=1; }

metadata=$(cargo metadata --format-version 1 --no-deps --locked)

# Direct dependencies (not the ones of tests) of workspace member $1.
direct() { jq -r --arg p "$1" '.packages[] | select(.name == $p) | .dependencies[] | select(.kind == null) | .name' <<<"$metadata"; }

# only PACKAGE HOLDER...: nobody but the holders may name PACKAGE.
only() {
  local package=$1 member; shift
  while read -r member; do
    case " $* " in *" $member "*) ;; *) complain "$member depends on $package; only: $*" ;; esac
  done < <(jq -r --arg d "$package" '.packages[] | select(any(.dependencies[]; .name == $d)) | .name' <<<"$metadata")
}

# ours MEMBER ALLOWED...: of this workspace's crates, MEMBER may depend on these.
ours() {
  local member=$1 dependency; shift
  while read -r dependency; do
    case " $* " in *" $dependency "*) ;; *) complain "$member depends on $dependency; of ours it may see: ${*:-none}" ;; esac
  done < <(direct "$member" | grep -Fxf <(jq -r '.packages[].name' <<<"$metadata") || true)
}

# free MEMBER PACKAGE...: nothing of these anywhere below MEMBER.
free() {
  local member=$1 package tree; shift
  tree=$(cargo tree --locked -p "$member" -e normal --prefix none --format '{p}' | awk '{ print $1 }' | sort -u)
  for package in "$@"; do
    if grep -qx "$package" <<<"$tree"; then complain "$package is in the tree of $member"; fi
  done
}

only openraft raft-store
only rocksdb  raft-store tables load-test
only object_store backups workspace-features
only chaos-sys harness
only wake-mocks wake chaos-tests e2e-tests
ours cluster-proto
ours cluster-grpc
ours fabric-core cluster-proto
ours tables      fabric-core cluster-proto recorded
ours raft-store  tables fabric-core cluster-proto health
ours carillon-allocator
ours carillon-commit
ours carillon-text
ours health
ours net         cluster-proto carillon-text health
ours login       net fabric-core cluster-proto health
ours import      login cluster-proto carillon-text
ours wake        net fabric-core cluster-proto carillon-text health
ours edge        login wake net fabric-core cluster-proto health
ours control     tables wake net raft-store fabric-core cluster-proto health
ours telemetry   control net raft-store tables cluster-grpc cluster-proto carillon-text health
ours outbound    control wake net raft-store tables fabric-core cluster-grpc cluster-proto health
ours backups     net raft-store tables cluster-proto carillon-text health
ours api         backups outbound telemetry tables cluster-grpc control login wake net raft-store fabric-core cluster-proto carillon-text health
ours carillon    backups outbound telemetry tables cluster-grpc api control edge import login wake net raft-store fabric-core cluster-proto carillon-allocator carillon-commit carillon-text health
ours chaos-sys
ours harness     cluster-grpc cluster-proto chaos-sys
ours recorded    cluster-proto
ours wake-mocks
ours bench-report
ours standard-push cluster-grpc
ours chaos-tests cluster-grpc cluster-proto harness standard-push wake-mocks bench-report
ours simulation  tables chaos-tests harness control edge wake net raft-store fabric-core cluster-proto
ours load-test   net fabric-core cluster-grpc cluster-proto carillon-text standard-push bench-report chaos-tests harness tables
ours fuzz-parsers carillon edge cluster-grpc api import login net raft-store fabric-core cluster-proto carillon-text
free fabric-core tokio quinn tonic rustls socket2 rand openraft rocksdb
free tables      openraft quinn tonic
free edge        openraft rocksdb tonic
free control     rumqttd tonic
free api         rumqttd
free raft-store  quinn tonic rustls rumqttd

# `make test CRATE=...` must reuse the dependencies of `make test`.
features() { cargo tree --locked "$@" -e normal,build,dev --prefix none --format '{p} {f}' | sed 's/ (\*)//' | sort -u; }
while read -r package; do
  complain "$package has other features in the workspace: add them in tests/features/Cargo.toml"
done < <(comm -23 <(features -p workspace-features) <(features --workspace))

# These crates log under the targets that released log filters name. Below `info`, other targets would be dropped.
while read -r file; do
  complain "$file logs without \`target:\`: use raft_store::tables::MODULE, api::telemetry::MODULE or api::MODULE"
done < <(grep -rlPz '\b(trace|debug|info|warn|error)!\((?!\s*target:)' crates/{tables,telemetry,outbound}/src)

mapfile -t crates < <(jq -r '.packages[].manifest_path | rtrimstr("/Cargo.toml")' <<<"$metadata")

# A file that no `mod` declares is never compiled, and its tests never run.
while read -r file; do
  complain "$file is in no crate: declare its module"
done < <(comm -23 <(find "${crates[@]}" -name target -prune -o -name '*.rs' -print0 | xargs -0 realpath | sort -u) \
  <(cargo fmt --all -- --check --verbose | sed -n 's/^Formatting //p' | xargs -d '\n' realpath | sort -u))

scripts/check-modules.py "${crates[@]}" || broken=1
scripts/check-health.py || broken=1

[ "$broken" -eq 0 ] || exit 1
echo "layers: as they should be"
