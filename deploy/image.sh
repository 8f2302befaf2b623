#!/usr/bin/env bash
# Makes the container image, with no base and no engine: deploy/image.sh [DIR], by default in dist.
# The file is an OCI archive and a Docker archive at once.
set -euo pipefail
out=$(realpath -m "${1:-dist}")
cd "$(dirname "$0")/.."
. deploy/common.sh

root=$work/root image=$work/image user=65532
place_program "$root/usr/bin/carillon"
ldd "$root/usr/bin/carillon" | grep -o '/[^ ]*' | while read -r library; do install -D "$library" "$root$library"; done
for licence in /usr/share/doc/{libc6,libstdc++6,ca-certificates}/copyright; do install -D -m 644 "$licence" "$root$licence"; done
install -D -m 644 LICENSE "$root/usr/share/doc/carillon/copyright"
deploy/notices.py | install -D -m 644 /dev/stdin "$root/usr/share/doc/carillon/THIRD-PARTY-NOTICES"
# For webhooks: the public authorities, and none that this machine has added.
awk 1 /usr/share/ca-certificates/mozilla/*.crt | install -D -m 644 /dev/stdin "$root/etc/ssl/certs/ca-certificates.crt"
echo "carillon:x:$user:$user::/var/lib/carillon:/nonexistent" >"$root/etc/passwd"
echo "carillon:x:$user:" >"$root/etc/group"
echo 'hosts: files dns' >"$root/etc/nsswitch.conf"
mkdir -p "$root/var/lib" "$image/blobs/sha256"
pack -C "$root" -cf "$work/layer" .
# A new volume gets its owner from here.
mkdir -m 700 "$root/var/lib/carillon"
pack -C "$root" --owner=$user --group=$user -rf "$work/layer" ./var/lib/carillon

# Stores what it reads, of the kind $1, and prints its descriptor.
blob() {
  local digest
  digest=$(tee "$work/blob" | sha256sum | cut -d ' ' -f 1)
  jq -nc --arg kind "$1" --arg digest "$digest" --argjson size "$(stat -c %s "$work/blob")" \
    '{mediaType: "application/vnd.oci.image.\($kind)", digest: "sha256:\($digest)", $size}'
  mv "$work/blob" "$image/blobs/sha256/$digest"
}

layer=$(blob layer.v1.tar <"$work/layer")
config=$(jq -nc --argjson layer "$layer" --arg user $user --arg version "$version" --arg architecture "$(dpkg --print-architecture)" '
  def seconds: . * 1000000000;
  { os: "linux", $architecture, created: (env.SOURCE_DATE_EPOCH | tonumber | todate),
    rootfs: {type: "layers", diff_ids: [$layer.digest]},
    config: {
      User: "\($user):\($user)", Entrypoint: ["carillon"], Cmd: ["node"], StopSignal: "SIGTERM",
      Env: ["PATH=/usr/bin", "CARILLON_NODE__DATA_DIR=/var/lib/carillon/carillon-data"],
      WorkingDir: "/var/lib/carillon", Volumes: {"/var/lib/carillon": {}},
      ExposedPorts: {"1883/tcp": {}, "7400/tcp": {}, "7401/udp": {}, "7480/tcp": {}},
      Healthcheck: {Test: ["CMD", "carillon", "health"], Interval: (10 | seconds), StartPeriod: (60 | seconds), Retries: 3},
      Labels: {"org.opencontainers.image.title": "Carillon", "org.opencontainers.image.version": $version}}}' | blob config.v1+json)
parts=(--argjson layer "$layer" --argjson config "$config" --arg version "$version")
jq -nc "${parts[@]}" '{schemaVersion: 2, mediaType: "application/vnd.oci.image.manifest.v1+json", $config, layers: [$layer]}' |
  blob manifest.v1+json | jq -c "${parts[@]}" '{schemaVersion: 2, manifests: [. + {annotations: {
    "org.opencontainers.image.ref.name": "carillon:\($version)"}}]}' >"$image/index.json"
jq -nc "${parts[@]}" 'def file: "blobs/" + (.digest | sub(":"; "/"));
  [{Config: ($config | file), RepoTags: ["carillon:\($version)"], Layers: [$layer | file]}]' >"$image/manifest.json"
echo '{"imageLayoutVersion":"1.0.0"}' >"$image/oci-layout"

mkdir -p "$out"
pack -C "$image" -cf "$out/carillon-$version-image.tar" blobs index.json manifest.json oci-layout
echo "$out/carillon-$version-image.tar"
