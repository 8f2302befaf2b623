# shellcheck shell=bash
# Clean Debian machines with systemd, at 10.0.0.1 and on. Sourced after common.sh, in namespaces of the caller's own.

# The least that boots, from the sources of this machine's apt. Made once.
clean_root() {
  local release kept
  release=$(. /etc/os-release && echo "$VERSION_CODENAME")
  kept=${CARILLON_CACHE:-$HOME/.cache/carillon}/debian-$release.tar
  if [ ! -f "$kept" ]; then
    # shellcheck disable=SC2016
    apt-get indextargets --format 'deb $(REPO_URI) $(RELEASE) main' "Release: $release" | head -n 1 |
      mmdebstrap --quiet --variant=apt --include=systemd-sysv --aptopt="$(apt-config dump --no-empty Acquire)" \
        "$release" "$work/root.tar" - >&2 || fail "mmdebstrap made no Debian $release"
    install -D -m 600 "$work/root.tar" "$kept"
  fi
  echo "$kept"
}

# boot N
boot() {
  local host=10.0.0.$1 group=/sys/fs/cgroup/${work##*/}/$1
  mkdir -p "$work/$host" "$group"
  tar -xf "$(clean_root)" -C "$work/$host"
  if [ ! -e "/run/netns/node$1" ]; then
    ip netns add "node$1"
    ip link add "node$1" master switch up type veth peer eth0 netns "node$1"
    ip -n "node$1" address add "$host/24" dev eth0
    for device in lo eth0; do ip -n "node$1" link set $device up; done
  fi
  (
    echo 0 >"$group/cgroup.procs"
    exec systemd-nspawn --quiet --boot --directory "$work/$host" --machine "node$1" --register=no --keep-unit \
      --network-namespace-path "/run/netns/node$1" --link-journal=no --resolv-conf=off --console=passive
  ) &
  echo $! >"$work/$host.pid"
  disown
  until [[ $(ssh "$host" systemctl is-system-running 2>&1) =~ ^(running|degraded) ]]; do
    kill -0 $! || fail "machine $1 did not boot"
    sleep 0.2
  done
}

# destroy N: cuts the machine's power, and erases its disk.
destroy() {
  switch_off "$1"
  rm -rf --one-file-system "$work/10.0.0.$1"
}

# switch_off [N]: one machine, or all.
switch_off() {
  local group=/sys/fs/cgroup/${work##*/}${1:+/$1}
  echo 1 >"$group/cgroup.kill"
  until grep -q 'populated 0' "$group/cgroup.events"; do sleep 0.1; done
  find "$group" -type d -delete
}

init_of() { pgrep --exact systemd --parent "$(cat "$work/${1#root@}.pid")"; }

# In the place of ssh and scp, which are not what is tried.
ssh() { nsenter --all --root --wd --target "$(init_of "$1")" env -i HOME=/root PATH=/usr/sbin:/usr/bin sh -c "cd /root; ${*:2}"; }
scp() {
  local to=${*: -1} path
  path=${to#*:}
  cp "${@:1:$#-1}" "/proc/$(init_of "${to%%:*}")/root/${path:-root}"
}
