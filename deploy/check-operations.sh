#!/usr/bin/env bash
# The package is reproducible, and every command of docs/operate/deploy.md and deploy-manually.md works as printed, on clean
# Debian machines that boot systemd and get nothing but the package. The first page's cluster then loses each disk in turn,
# and the second page's tests the unit. CARILLON names the program.
set -euo pipefail
cd "$(dirname "$0")/.."
. deploy/common.sh
. deploy/machines.sh

# The notices need the sources of all crates.
download() { cargo fetch --locked --quiet; clean_root; }
set_apart download

end() {
  [ "$1" -eq 0 ] || for n in 1 2 3; do ssh "10.0.0.$n" journalctl --no-pager -n 20 -u carillon >&2 || true; done
  switch_off
  rm -rf --one-file-system "$work"
}
on_first() { ssh 10.0.0.1 "$@"; }
unit() { on_first systemctl show --value -p "$1" carillon; }

# Runs a page in this shell, in a directory of its own, without the caller's variables and contexts.
follow() {
  mkdir "$work/$1"
  scripts/as-printed.sh "docs/operate/$1.md" >"$work/$1/page.sh"
  unset "${!CARILLON_@}"
  export PATH=$work/archive/bin:$PATH CARILLON_CONTEXTS=$work/$1/contexts.toml
  cd "$work/$1"
  ln -s ../dist dist
  # shellcheck disable=SC1091
  . ./page.sh
}

# Records when a push was last received.
mosquitto_sub() { command mosquitto_sub "$@" && date +%s >"$work/received"; }

# The command line with the context that deploy.md has saved.
as_operator() { env -i CARILLON_CONTEXTS="$work/deploy/contexts.toml" "$work/archive/bin/carillon" "$@"; }
has_three_voters() { as_operator cluster status --json | jq -e '[.nodes[] | select(.member == "voter")] | length == 3'; }

# replace_machine N SURVIVOR: pushes from before and after the loss of machine N reach a terminal at its replacement.
replace_machine() {
  local host=10.0.0.$1 survivor=10.0.0.$2 terminal=loss-$1 id token received
  id=$(as_operator cluster status --json | jq ".nodes[] | select(.api == \"$host:7400\").id")
  as_operator terminal register "$terminal"
  as_operator push --to "terminal:$terminal" --topic news --payload before
  destroy "$1"
  eventually as_operator push --to "terminal:$terminal" --topic news --payload after
  ssh "$survivor" carillon cluster remove "$id"
  token=$(ssh "$survivor" carillon join-token create --json | jq -r .token)
  boot "$1"
  scp "$work"/dist/*.deb "$host:"
  ssh "$host" "dpkg -i carillon_*.deb && carillon join $survivor $token --host $host"
  eventually has_three_voters
  token=$(as_operator terminal credential "$terminal" --json | jq -r .token)
  received=$(mosquitto_sub -h "$host" -p 8883 --cafile "$work/deploy/ca.pem" -i "$terminal" -u default -P "$token" -q 1 -t news -C 2 -W 30)
  [ "$received" = $'before\nafter' ] || fail "after the loss of machine $1, the terminal received: $received"
}

DPKG_DEB_COMPRESSOR_TYPE=none make_twice deploy/package.sh
trap 'end $?' EXIT
for n in 1 2 3 4; do boot $n; done

# The operator's own machine has the archive.
mkdir "$work/archive"
tar -xf "$work"/dist/*.tar.gz -C "$work/archive" --strip-components 1
check_notices "$work/archive"
dpkg-deb --extract "$work"/dist/*.deb "$work/package"
check_notices "$work/package/usr"
[ "$(grep -c '^ca = ' "$work/package/usr/share/carillon/carillon.toml")" = 1 ] || fail "the packaged configuration must set no CA but tls.ca"
[ -z "$(find "$work/package/etc" -type f)" ] || fail "the package has a conffile, about which dpkg would ask at upgrades"

(follow deploy)
took=$(($(cat "$work/received") - $(on_first stat -c %Y /etc/carillon/ca/ca.pem)))
[ "$took" -lt 60 ] || fail "the first push was received only $took s after setup created the CA"
echo "operations: the first push was received over TLS $took s after setup created the CA"
on_first test ! -e /etc/carillon/ca/ca.key || fail "the CA's key is still on the first machine"
eventually has_three_voters
for n in 1 2 3; do
  replace_machine $n $((n % 3 + 1)) >/dev/null
  echo "operations: the cluster survived the loss of machine $n"
done

for n in 1 2 3 4; do destroy $n; done
for n in 1 2 3 4; do boot $n; done
(follow deploy-manually)

for n in 1 2 3; do
  ssh "10.0.0.$n" systemctl stop carillon
  began=$(date +%s%3N)
  ssh "10.0.0.$n" 'systemctl start carillon && carillon health --wait 1m' >/dev/null
  echo "operations: node $n is ready $(($(date +%s%3N) - began)) ms after its start"
done

pid=$(unit MainPID)
[ "$(on_first stat -c %U "/proc/$pid")" = carillon ] || fail "the node does not run as its own user"
on_first systemd-analyze security --threshold=20 carillon >/dev/null || fail "the unit is not hardened"
on_first ls /usr/share/man/man1/carillon.1.gz /usr/share/bash-completion/completions/carillon >/dev/null

on_first 'dpkg -i carillon_*.deb' >/dev/null
[ "$(unit MainPID)" = "$pid" ] || fail "installing the package again has restarted the node"

on_first 'cd /etc/systemd/system && mkdir carillon.service.d && cat >carillon.service.d/soon.conf' <<<$'[Service]\nWatchdogSec=5s'
on_first 'systemctl daemon-reload && systemctl restart carillon'
is() { [ "$(unit "$1")" = "$2" ]; }
is_not() { ! is "$@"; }
eventually is StatusText ready
eventually is_not WatchdogTimestampMonotonic "$(unit WatchdogTimestampMonotonic)"
is NRestarts 0 || fail "the watchdog has restarted a node that works"
on_first kill -STOP "$(unit MainPID)"
eventually is NRestarts 1
eventually is StatusText ready

on_first 'touch /var/lib/carillon/FENCED && ! systemctl restart carillon' 2>/dev/null
is SubState failed || fail "a fenced node is started again and again"
on_first 'rm /var/lib/carillon/FENCED && systemctl start carillon'

on_first dpkg --purge carillon >/dev/null 2>&1
is ActiveState inactive || fail "the node runs on without its package"
[ -n "$(on_first ls /var/lib/carillon)" ] || fail "purging the package has removed the data"
echo "operations: the package works, and every command as printed"
