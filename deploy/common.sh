# shellcheck shell=bash
# Sourced by the scripts that make and check what is published, from the top of the checkout.

# shellcheck source=scripts/env.sh
. scripts/env.sh

# Nothing of the day, the user or the locale gets into what is made.
export SOURCE_DATE_EPOCH=${SOURCE_DATE_EPOCH:-$(git log -1 --format=%ct)} LC_ALL=C.UTF-8 TZ=UTC
umask 022

work=$(mktemp -d "${TMPDIR:-/tmp}/carillon-deploy.XXXXXX")
trap 'rm -rf --one-file-system "$work"' EXIT

fail() { printf '%s: %s\n' "${0##*/}" "$*" >&2; exit 1; }

# tar, with the same bytes for the same files.
pack() { tar --format=gnu --sort=name --mtime="@$SOURCE_DATE_EPOCH" --numeric-owner --owner=0 --group=0 "$@"; }

# Compiles from nothing but the sources: no path of this machine, and nothing kept of a build of other sources.
build() {
  local target=$PWD/target/published crates=${CARGO_HOME:-$HOME/.cargo}/registry/src from maps=()
  cargo fetch --locked --quiet
  for from in "$crates"/*; do maps+=("$from=/crates"); done
  maps+=("$PWD=." "$target=/target")
  # mimalloc notes when it was compiled, and is not compiled again for a later commit.
  SOURCE_DATE_EPOCH=0 CARGO_INCREMENTAL=0 CARGO_PROFILE_DIST_DEBUG=false CFLAGS="${maps[*]/#/-ffile-prefix-map=}" \
    RUSTFLAGS="${maps[*]/#/--remap-path-prefix=}" cargo build --locked --profile dist -p carillon --target-dir "$target"
  CARILLON=$target/dist/carillon
}

# Puts the stripped program at $1, and sets `version`. CARILLON names one that is built already.
place_program() {
  [ -n "${CARILLON:-}" ] || build
  install -D --strip "$CARILLON" "$1"
  # shellcheck disable=SC2034
  read -r _ version _ < <("$1" --version)
}

# The tree $1 has the notices of crates, native libraries, the standard library and the console's packages.
check_notices() {
  local file=$1/share/doc/carillon/THIRD-PARTY-NOTICES name
  for name in tokio openraft RocksDB LZ4 BoringSSL mimalloc 'The Rust standard' 'Unicode CLDR' preact uplot; do
    grep -q "^Package: ${name}[ ,]" "$file" || fail "$file has no notice of $name"
  done
}

# Runs the script $1 into $work/dist, and once more as somebody with other habits would.
make_twice() {
  "$1" "$work/dist" >/dev/null
  (umask 077 && TZ=Asia/Tokyo "$1" "$work/again" >/dev/null)
  diff -r "$work/dist" "$work/again" || fail "what $1 makes is not reproducible"
}

# Starts the calling script anew in namespaces of its own, where whatever it starts ends with it. There is a bridge, 10.0.0.100.
# The arguments are a command that needs the network, and runs first.
set_apart() {
  if [ "$(id -u)" -ne 0 ]; then
    echo "${0##*/}: NOT TRIED: it starts containers, which needs root" >&2
    exit 0
  elif [ $$ -ne 1 ]; then
    "$@" >/dev/null
    timeout --signal KILL 900 unshare --net --mount --cgroup --pid --fork --mount-proc --kill-child "deploy/${0##*/}"
    exit
  fi
  mount -t tmpfs none /run
  mount -t cgroup2 none /sys/fs/cgroup
  ip link set lo up
  ip link add switch up type bridge
  ip address add 10.0.0.100/24 dev switch
}

# Repeats a command until it succeeds, for a minute at most.
eventually() {
  local end=$((SECONDS + 60))
  until "$@" >/dev/null 2>&1; do
    [ $SECONDS -lt $end ] || fail "not in time: $*"
    sleep 0.2
  done
}
