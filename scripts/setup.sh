#!/usr/bin/env bash
# Prepares a machine to build and try Carillon: system packages, and RocksDB compiled once for all later builds.
# Safe to run again: when nothing is missing it says so and ends in well under a second.
#
#   scripts/setup.sh [--quiet] [--demo] [--interop] [--bench] [--guard] [--wire] [--package] [--deploy] [--console] [--web] [--kotlin] [--swift] [--clients] [--backends] [--deny] [--lint] [--docs]
#
# --quiet: no word when there is nothing to do. --interop: also MQTT and push clients of other vendors, Node-RED, ntfy, SeaweedFS and OpenAPI generators, for tests.
# --demo: only what `make demo` needs, with conda-forge's RocksDB if micromamba can install it.
# --guard: also valgrind, which counts instructions. --bench: that, and the brokers that Carillon is compared with.
# --wire: also nginx with nchan, and prosody, whose bytes on the wire it is compared with.
# --package: also what makes the package and the image. --deploy: that, and what tries them, the manifests and the boards.
# --console: also Node.js, which builds the console, and Chromium and Prometheus, which its tests use.
# --web: also Node.js and the npm packages of clients/. --kotlin: that, and Kotlin, ktlint and JUnit.
# --clients: --kotlin, and Firefox and Chromium. --swift: --web, and Swift 6 unless it is on PATH (2.5 GB).
# --backends: --web, and the tools that generate, build and test the Python library.
# --deny: also cargo-deny, which checks the licences and sources of dependencies.
# --lint: also the linters and type checkers of shell, Python and TypeScript. --docs: also mdBook, which builds the manual.
set -euo pipefail
cd "$(dirname "$0")/.."

cache=${CARILLON_CACHE:-$HOME/.cache/carillon}
quiet=false demo=false interop=false bench=false guard=false wire=false package=false deploy=false console=false web=false kotlin=false swift=false clients=false backends=false deny=false lint=false docs=false
for argument in "$@"; do
  case $argument in
    --quiet) quiet=true ;;
    --demo) demo=true ;;
    --interop) interop=true ;;
    --bench) bench=true guard=true ;;
    --guard) guard=true ;;
    --wire) wire=true ;;
    --package) package=true ;;
    --deploy) package=true deploy=true ;;
    --console) console=true ;;
    --web) web=true ;;
    --kotlin) web=true kotlin=true ;;
    --swift) web=true swift=true ;;
    --clients) web=true kotlin=true clients=true ;;
    --backends) web=true backends=true ;;
    --deny) deny=true ;;
    --lint) lint=true ;;
    --docs) docs=true ;;
    *) printf 'setup: unknown option %s (there are --quiet, --demo, --interop, --bench, --guard, --wire, --package, --deploy, --console, --web, --kotlin, --swift, --clients, --backends, --deny, --lint and --docs)\n' "$argument" >&2; exit 2 ;;
  esac
done

compiles=true
if $demo && [ -n "${CARILLON:-}" ]; then compiles=false; fi

say()  { printf '%s\n' "setup: $*"; }
fail() { printf '%s\n' "setup: $*" >&2; exit 1; }

# ---- system packages ---------------------------------------------------------------------------------------------

# bindgen loads libclang when RocksDB's bindings are generated. Its C++ library, libclang-cpp.so, is another one, and
# is there on machines that have LLVM's run-time packages alone.
have_libclang() {
  [ -n "${LIBCLANG_PATH:-}" ] && return 0
  local pattern
  for pattern in 'libclang.so*' 'libclang-[0-9]*.so*'; do
    compgen -G "/usr/lib/llvm-*/lib/$pattern" >/dev/null && return 0
    compgen -G "/usr/lib*/$pattern" >/dev/null && return 0
    compgen -G "/usr/lib/*-linux-gnu/$pattern" >/dev/null && return 0
  done
  return 1
}

have_swift() { [[ $(swift --version 2>/dev/null) =~ Swift\ version\ ([0-9]+) ]] && [ "${BASH_REMATCH[1]}" -ge 6 ]; }

missing_packages() {
  command -v mosquitto_sub >/dev/null || echo mosquitto-clients
  command -v curl          >/dev/null || echo curl
  command -v jq            >/dev/null || echo jq
  if $compiles; then
    command -v g++   >/dev/null || echo g++
    have_libclang               || echo libclang-dev
    command -v rsync >/dev/null || echo rsync
  fi
  if ! $demo; then
    command -v openssl >/dev/null || echo openssl
    command -v pebble  >/dev/null || echo pebble
    command -v mosquitto_passwd >/dev/null || echo mosquitto
    PATH=$PATH:/usr/sbin command -v haproxy >/dev/null || echo haproxy
    PATH=$PATH:/usr/sbin command -v nginx >/dev/null || echo nginx
    command -v tinyproxy >/dev/null || echo tinyproxy-bin
    [ -f /usr/include/bearssl.h ] || [ -f /usr/include/bearssl/bearssl.h ] || echo libbearssl-dev
    command -v python3 >/dev/null || echo python3
    command -v xz      >/dev/null || echo xz-utils
    command -v ip      >/dev/null || echo iproute2
  fi
  if $guard; then command -v valgrind >/dev/null || echo valgrind; fi
  if $wire; then
    [ -f /usr/lib/nginx/modules/ngx_nchan_module.so ] || echo libnginx-mod-nchan
    command -v prosody >/dev/null || echo prosody
  fi
  if $console && ! $deploy; then command -v prometheus >/dev/null || echo prometheus; fi
  if $console || $clients; then command -v chromium >/dev/null || echo chromium; fi
  if $console; then command -v chromium-headless-shell >/dev/null || echo chromium-headless-shell; fi
  if $lint; then command -v shellcheck >/dev/null || echo shellcheck; fi
  if $clients; then command -v firefox-esr >/dev/null || echo firefox-esr; fi
  if $kotlin; then
    [ -f /usr/share/java/com.android.json.jar ] || echo libandroid-json-java
    [ -f /usr/share/java/junit4.jar ] || echo junit4
  fi
  if $swift && have_swift; then [ -f /usr/include/openssl/evp.h ] || echo libssl-dev; fi
  if $console || $web || $interop || $lint; then command -v npm >/dev/null || echo npm; fi
  if $deploy || $interop || $lint || $backends; then python3 -c 'import ensurepip' 2>/dev/null || echo python3-venv; fi
  if $package; then
    command -v dh >/dev/null || echo debhelper
    [ -d /usr/share/ca-certificates/mozilla ] || echo ca-certificates
  fi
  if $deploy; then
    local tool
    for tool in mmdebstrap prometheus runc skopeo umoci; do PATH=$PATH:/usr/sbin command -v $tool >/dev/null || echo $tool; done
    command -v systemd-nspawn >/dev/null || echo systemd-container
    command -v kubectl        >/dev/null || echo kubernetes-client
  fi
}

install_packages() {
  local packages=("$@") as_root=() package
  command -v apt-get >/dev/null \
    || fail "these are missing and there is no apt-get here to install them: ${packages[*]} (names as in Debian 12)"
  if [ "$(id -u)" -ne 0 ]; then
    sudo -n true 2>/dev/null || fail "these are missing: ${packages[*]}. Not root, and no sudo without password: please run
         apt-get install ${packages[*]}"
    as_root=(sudo -n)
  fi
  say "installing ${packages[*]}"
  "${as_root[@]}" apt-get update -qq \
    || fail "apt-get update failed: is there a network? Wanted: ${packages[*]}"
  "${as_root[@]}" env DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends "${packages[@]}" >/dev/null \
    || fail "apt-get install failed for: ${packages[*]}"
  for package in "${packages[@]}"; do
    case $package in
      flashmq | haproxy | mosquitto | nats-server | nginx | prometheus | prosody) stop_service "$package" "${as_root[@]}" ;;
    esac
  done
}

# stop_service NAME [sudo…]: Debian starts a server with its package, now and with the machine. Whoever had one before keeps it.
stop_service() {
  if [ -d /run/systemd/system ]; then
    "${@:2}" systemctl --quiet disable --now "$1"
  else
    "${@:2}" service "$1" stop && "${@:2}" update-rc.d "$1" disable
  fi >/dev/null 2>&1 || say "the service $1 may be running: Carillon does not need it"
}

# ---- RocksDB -----------------------------------------------------------------------------------------------------

# The version of a package in Cargo.lock.
locked() { awk -v name="\"$1\"" '$1 == "name" && $3 == name { getline; gsub(/"/, "", $3); print $3; exit }' Cargo.lock; }

build_rocksdb() {
  say "compiling RocksDB $(locked librocksdb-sys | sed 's/.*+//'), once on this machine: some 11 minutes on two cores."
  say "it is kept in $1; every later build links it."
  scripts/rocksdb.sh "$1"
  say "RocksDB is ready in $1"
}

# Fails if the library cannot be installed. Only the demo links it: tests use the static library, as packages do.
install_prebuilt_rocksdb() {
  local dir=$cache/rocksdb-prebuilt wanted
  wanted="rocksdb=$(locked librocksdb-sys | sed 's/.*+//')=*_default"
  have_stamp "$dir/.installed" "$wanted" && return
  command -v micromamba >/dev/null || { say "micromamba is missing; with it, the demo would use a prebuilt RocksDB"; return 1; }
  say "installing a prebuilt RocksDB into $dir"
  rm -rf "$dir"
  micromamba create --yes --quiet --prefix "$dir" --override-channels --channel conda-forge "$wanted" \
    && printf '%s' "$wanted" > "$dir/.installed"
}

ensure_rocksdb() {
  local version dir
  version=$(locked rocksdb)
  [ -n "$version" ] || fail "Cargo.lock names no rocksdb: run this inside a checkout of Carillon"
  dir=$cache/rocksdb-$version
  [ -f "$dir/librocksdb.a" ] && return 0
  mkdir -p "$cache"
  if $demo && (flock 8 && install_prebuilt_rocksdb) 8>"$cache/rocksdb-prebuilt.lock"; then return 0; fi
  # One build at a time; who waited finds it done.
  exec 9>"$cache/rocksdb.lock"
  flock -n 9 || { say "another setup is compiling RocksDB: waiting for it"; flock 9; }
  [ -f "$dir/librocksdb.a" ] || build_rocksdb "$dir"
  exec 9>&-
}

# ---- clients of other vendors ------------------------------------------------------------------------------------

# One line each, and exactly these: what a run shows must not depend on the day of the installation.
python_clients=(paho-mqtt==2.2.0 gmqtt==0.10.0 openapi-python-client==0.29.1)
# These check the mocks of FCM and APNs.
wake_clients=(firebase-admin==7.8.0 aioapns==4.0)
ntfy_version=2.21.0
seaweedfs_version=4.18
# openapi-typescript needs TypeScript 5.
node_clients=(mqtt@5.18.1 openapi-fetch@0.17.0 openapi-typescript@7.13.0 typescript@5.9.3)

# have_stamp FILE WANTED: whether FILE says that exactly WANTED was installed; the stamp is written last.
have_stamp() { [ -f "$1" ] && [ "$(cat "$1")" = "$2" ]; }

# install_python DIR PACKAGE...
install_python() {
  local dir=$1 wanted=${*:2}
  have_stamp "$dir/.installed" "$wanted" && return
  say "installing $wanted into $dir"
  rm -rf "$dir"
  python3 -m venv "$dir" || fail "python3 cannot make a venv in $dir: on Debian, install python3-venv"
  "$dir/bin/pip" install --quiet --disable-pip-version-check "${@:2}" || fail "pip could not install $wanted: is there a network?"
  printf '%s' "$wanted" > "$dir/.installed"
}

install_node_clients() {
  local dir=$1
  have_stamp "$dir/.installed" "${node_clients[*]}" && return
  command -v node >/dev/null && command -v npm >/dev/null || fail "--interop needs node and npm (Node.js 26 or newer)"
  say "installing ${node_clients[*]} into $dir"
  rm -rf "$dir"
  mkdir -p "$dir"
  npm install --prefix "$dir" --silent --no-audit --no-fund --no-update-notifier "${node_clients[@]}" \
    || fail "npm could not install ${node_clients[*]}: is there a network?"
  printf '%s' "${node_clients[*]}" > "$dir/.installed"
}

install_node_red() {
  local dir=$1
  mkdir -p "$dir"
  cp tests/mqtt/interop/node-red/{package.json,package-lock.json} "$dir"
  ensure_npm_packages "$dir"
}

# install_server DIR NAME VERSION: a server for tests, of which Debian 12 has no package.
install_server() {
  local dir=$1 name=$2 version=$3
  have_stamp "$dir/.installed" "$version" && return
  command -v micromamba >/dev/null || { say "micromamba is missing, so the tests with $name will be skipped"; return; }
  say "installing $name $version into $dir"
  rm -rf "$dir"
  micromamba create --yes --quiet --prefix "$dir" --override-channels --channel conda-forge "$name==$version" \
    || fail "micromamba could not install $name $version: is there a network?"
  printf '%s' "$version" > "$dir/.installed"
}

ensure_interop() {
  mkdir -p "$cache/interop"
  exec 9>"$cache/interop.lock"
  flock 9
  install_python "$cache/interop/venv" "${python_clients[@]}"
  install_node_clients "$cache/interop/node"
  install_node_red "$cache/interop/node-red"
  install_python "$cache/interop/wake" "${wake_clients[@]}"
  install_server "$cache/interop/ntfy" ntfy $ntfy_version
  install_server "$cache/interop/seaweedfs" seaweedfs $seaweedfs_version
  exec 9>&-
}

# ---- what benchmarks need ----------------------------------------------------------------------------------------

rumqttd_version=0.20.0

have_peer() { PATH=$PATH:/usr/sbin:$cache/peers/bin command -v "$1" >/dev/null; }

# Whether this release of the distribution has the package.
is_offered() { [ -n "$(apt-cache madison "$1" 2>/dev/null)" ]; }

# The crate's lock file names a version of `metrics` that does not compile with current Rust, and `cargo install` has no
# option to ignore that file. So this installs a copy of the source, with a newer `metrics`.
install_rumqttd() (
  say "compiling rumqttd $rumqttd_version into $cache/peers, once on this machine: some minutes"
  work=$(mktemp -d) && trap 'rm -rf "$work"' EXIT && cd "$work" || exit
  cargo info --quiet rumqttd@$rumqttd_version >/dev/null || exit
  crates=("${CARGO_HOME:-$HOME/.cargo}"/registry/cache/*/rumqttd-$rumqttd_version.crate)
  tar --extract --strip-components 1 --file "${crates[0]}" && cargo update --quiet metrics || exit
  CARGO_PROFILE_RELEASE_LTO=true CARGO_PROFILE_RELEASE_CODEGEN_UNITS=1 env -u CARGO_TARGET_DIR \
    cargo install --quiet --path . --no-default-features --root "$cache/peers"
)

# A broker that cannot be had is no error: the rows of `make bench` say that it is not installed.
ensure_bench() {
  local peer
  have_peer mosquitto || install_packages mosquitto
  for peer in flashmq nats-server; do
    if ! have_peer $peer && is_offered $peer; then (install_packages $peer) || say "going on without $peer"; fi
  done
  have_peer rumqttd || install_rumqttd || say "going on without rumqttd"
}

# ---- tools written in Rust ---------------------------------------------------------------------------------------

# ensure_tool DIR NAME VERSION. conda-forge's build takes seconds to install, and compiling takes minutes.
ensure_tool() {
  local dir=$1 name=$2 version=$3
  have_stamp "$dir/.installed" "$version" && return
  say "installing $name $version into $dir"
  rm -rf "$dir"
  if ! { command -v micromamba >/dev/null \
    && micromamba create --yes --quiet --prefix "$dir" --override-channels --channel conda-forge "$name==$version"; }; then
    env -u CARGO_TARGET_DIR cargo install --quiet --locked "$name" --version "$version" --root "$dir" \
      || fail "cargo could not install $name $version: is there a network?"
  fi
  printf '%s' "$version" > "$dir/.installed"
}

# ---- the console and the client libraries ------------------------------------------------------------------------

ensure_npm_packages() {
  local dir=$1
  cmp -s "$dir/package-lock.json" "$dir/node_modules/.installed" && return
  (cd "$dir" && npm ci --silent --ignore-scripts --no-audit) || fail "npm could not install the packages of $dir: is there a network?"
  cp "$dir/package-lock.json" "$dir/node_modules/.installed"
}

# What clients/backend-python imports. mypy needs their types too.
python_dependencies=(urllib3==2.8.1 standardwebhooks==1.4.2)
ruff='ruff==0.17.8'
backend_tools=("$ruff" datamodel-code-generator==0.119.0 flit_core==4.2.0 pytest==9.2.0)
kotlin_tools=(kotlin==2.3.20 ktlint==1.8.0 openjdk=21)

# Debian 12 has no current Kotlin.
ensure_kotlin() {
  local dir=$1
  have_stamp "$dir/.installed" "${kotlin_tools[*]}" && return
  if ! command -v micromamba >/dev/null; then
    command -v kotlinc >/dev/null && command -v ktlint >/dev/null && return
    fail "Kotlin needs micromamba, or else these on PATH: ${kotlin_tools[*]}"
  fi
  say "installing ${kotlin_tools[*]} into $dir"
  rm -rf "$dir"
  micromamba create --yes --quiet --prefix "$dir" --override-channels --channel conda-forge "${kotlin_tools[@]}" \
    || fail "micromamba could not install ${kotlin_tools[*]}: is there a network?"
  printf '%s' "${kotlin_tools[*]}" > "$dir/.installed"
}

swift_release=trixie
swift_packages=(swiftlang swiftlang-dev libc6-dev libstdc++-14-dev libssl-dev dash coreutils)

# Debian 12 has no Swift, and Debian 13's needs a newer C library. So it is unpacked with all its dependencies, by an
# apt with its own state, and scripts/swift.sh runs it. No package's scripts run.
ensure_swift() {
  local dir=$1 wanted="$swift_release ${swift_packages[*]}" keyring=/usr/share/keyrings/debian-archive-keyring.gpg mirror apt package
  if have_swift; then rm -rf "$dir"; return; fi
  have_stamp "$dir/.installed" "$wanted" && return
  # shellcheck disable=SC2016
  mirror=$(apt-get indextargets --no-release-info --format '$(RELEASE) $(REPO_URI)' 2>/dev/null \
    | awk -v release="$(. /etc/os-release && echo "${VERSION_CODENAME:-}")" '$1 == release && !found++ { print $2 }') || true
  [ -n "$mirror" ] && [ -f $keyring ] && grep -qx ID=debian /etc/os-release \
    || fail "Swift is installed only on Debian. Elsewhere, put Swift 6 on PATH: see https://www.swift.org/install"
  say "installing Swift from Debian $swift_release into $dir: a download of 600 MB"
  rm -rf "$dir"
  mkdir -p "$dir"/apt/{lists,archives}/partial
  touch "$dir/apt/status"
  echo "deb [signed-by=$keyring] $mirror $swift_release main" > "$dir/apt/sources.list"
  apt=(apt-get -qq -o "Dir::State=$dir/apt" -o "Dir::State::status=$dir/apt/status" -o "Dir::Cache=$dir/apt"
    -o "Dir::Etc::sourcelist=$dir/apt/sources.list" -o Dir::Etc::sourceparts=- -o "APT::Sandbox::User=$(id -un)")
  "${apt[@]}" update && "${apt[@]}" install --download-only --no-install-recommends "${swift_packages[@]}" \
    || fail "apt-get could not download ${swift_packages[*]}: is there a network?"
  for package in "$dir"/apt/archives/*.deb; do dpkg-deb --extract "$package" "$dir"; done
  rm -rf "$dir/apt"
  printf '%s' "$wanted" > "$dir/.installed"
}

# ---- main --------------------------------------------------------------------------------------------------------

[ "$(uname -s)" = Linux ] || fail "Carillon is built and tried on Linux only; this is $(uname -s)"
! $compiles || command -v cargo >/dev/null || fail "no cargo: install a Rust toolchain (1.100 or newer) first, see https://rustup.rs"

mapfile -t wanted < <(missing_packages)
if [ "${#wanted[@]}" -gt 0 ]; then install_packages "${wanted[@]}"; fi
mapfile -t wanted < <(missing_packages)
[ "${#wanted[@]}" -eq 0 ] || fail "still missing after the installation: ${wanted[*]}"
if $compiles; then ensure_rocksdb; fi
if $interop; then ensure_interop; fi
if $console || $web; then
  node -e 'process.exit(parseInt(process.versions.node) < 26 ? 1 : 0)' \
    || fail "the console and the client libraries are built with Node.js 26 or newer, and this is $(node -v): see https://nodejs.org"
fi
if $web; then ensure_npm_packages clients; fi
if $kotlin; then ensure_kotlin "$cache/kotlin"; fi
if $swift; then ensure_swift "$cache/swift"; fi
if $backends; then install_python "$cache/backends" "${backend_tools[@]}" "${python_dependencies[@]}"; fi
if $bench; then ensure_bench; fi
if $deny; then ensure_tool "$cache/deny" cargo-deny 0.19.0; fi
if $docs; then ensure_tool "$cache/mdbook" mdbook 0.5.2; fi
if $lint; then install_python "$cache/lint" "$ruff" mypy==2.5.0 "${python_dependencies[@]}"; fi
# ESLint and openapi-typescript are among the console's packages.
if $lint || $backends; then ensure_npm_packages console; fi
# It brings the published schemas of Kubernetes.
if $deploy; then install_python "$cache/deploy" kubernetes-validate==1.37.0; fi
$quiet || say "everything is there (packages; RocksDB $(locked rocksdb) in $cache)"
