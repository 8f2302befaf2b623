#!/usr/bin/env bash
# Runs a command with the Swift of `scripts/setup.sh --swift`: a tool, or a program that was built with it.
#
#   scripts/swift.sh swift test --package-path clients/swift
#   scripts/swift.sh clients/swift/.build/debug/Driver
#
# An unpacked toolchain has its own C library, so it replaces /usr in a mount namespace of the command's own.
set -euo pipefail

toolchain=${CARILLON_CACHE:-$HOME/.cache/carillon}/swift
[ -f "$toolchain/.installed" ] || exec "$@"
# shellcheck disable=SC2016
exec unshare --map-root-user --mount sh -c \
  'mount --bind "$0/usr" /usr && PATH=/usr/libexec/swift/bin:/usr/bin exec "$@"' "$toolchain" "$@"
