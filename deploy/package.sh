#!/usr/bin/env bash
# Makes the Debian package and the archive: deploy/package.sh [DIR], by default in dist.
set -euo pipefail
out=$(realpath -m "${1:-dist}")
cd "$(dirname "$0")/.."
. deploy/common.sh

tree=$work/carillon
carillon=$tree/bin/carillon
place_program "$carillon"

put() { install -D -m 644 /dev/stdin "$tree/$1"; }
"$carillon" completion bash | put share/bash-completion/completions/carillon
"$carillon" completion zsh | put share/zsh/vendor-completions/_carillon
"$carillon" completion fish | put share/fish/vendor_completions.d/carillon.fish
"$carillon" manual --out "$tree/share/man/man1"
find README.md CHANGELOG.md LICENSE docs deploy/grafana deploy/prometheus -type f | while read -r page; do put "share/doc/carillon/$page" <"$page"; done
deploy/notices.py | put share/doc/carillon/THIRD-PARTY-NOTICES
sed -E -e 's|^#data_dir = .*|data_dir = "/var/lib/carillon"|' \
  -e '/^\[tls]/,/^\[/ {' -e 's|^#?ca = .*|ca = "/etc/carillon/ca.pem"|' \
  -e 's|^#?cert = .*|cert = "/etc/carillon/node.pem"|' -e 's|^#?key = .*|key = "/etc/carillon/node.key"|' -e '}' \
  docs/carillon.example.toml | put carillon.toml
put carillon.service <deploy/debian/carillon.service

mkdir -p "$out"
name=carillon-$version-$(uname -m)-linux
pack -C "$work" --transform "s|^carillon|$name|" -c carillon | gzip --no-name >"$out/$name.tar.gz"
echo "$out/$name.tar.gz"

cp -r deploy/debian "$tree/"
put debian/changelog <<END
carillon ($version) stable; urgency=medium

  * See CHANGELOG.md.

 -- $(sed -n 's/^Maintainer: //p' deploy/debian/control)  $(date -R -d "@$SOURCE_DATE_EPOCH")
END
(cd "$tree" && DEB_RULES_REQUIRES_ROOT=no debian/rules binary >/dev/null)
name=carillon_${version}_$(dpkg --print-architecture).deb
cp "$work/$name" "$out/"
echo "$out/$name"
