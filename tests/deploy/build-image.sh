#!/bin/sh
# build-image.sh FOLDER: builds the image without a registry. It needs root, mmdebstrap, micromamba and buildah.
# Debian 12 with conda-forge's Python 3.15 replaces python:3.15-slim. The results are FOLDER/rootfs and FOLDER/rootfs.json.
# A second build in the same folder reuses the base image and the layers.
set -eu
[ -n "${OWN_MOUNTS:-}" ] || OWN_MOUNTS=1 exec unshare --mount sh "$0" "$@"
repository=$(cd "$(dirname "$0")/../.." && pwd)
mkdir -p "$1/tmp"
cd "$1"
export TMPDIR="$PWD/tmp"
buildah() { command buildah --root "$PWD/store" --runroot "$PWD/run" --storage-driver "${STORAGE_DRIVER:-overlay}" "$@"; }

if ! buildah inspect --type image localhost/base > /dev/null 2>&1; then
  rm -rf base
  mmdebstrap --mode=root --variant=apt --dpkgopt=force-unsafe-io --include=ca-certificates,netbase,passwd bookworm base
  micromamba create -q -y --copy -p "$PWD/base/opt/python" --relocate-prefix /opt/python -c conda-forge python=3.15
  find base/opt/python -name __pycache__ -prune -exec rm -r {} +  # as in python:3.15-slim
  ln -sf /etc/ssl/certs/ca-certificates.crt base/opt/python/ssl/cert.pem
  if [ -n "${PIP_CERT:-}" ]; then
    cp "$PIP_CERT" base/etc/pip-ca.pem
    printf '[global]\ncert = /etc/pip-ca.pem\n' > base/etc/pip.conf
  fi
  container=$(buildah from scratch)
  buildah add --quiet "$container" base /
  buildah config --env PATH=/opt/python/bin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin --env LANG=C.UTF-8 "$container"
  buildah commit --quiet --rm --format docker "$container" localhost/base
fi

buildah build --format docker --layers --isolation chroot --pull-never --build-arg BASE=localhost/base \
  -f "$repository/configs/deploy/Containerfile" -t localhost/quorate "$repository"
buildah inspect --type image localhost/quorate > rootfs.json
container=$(buildah from --pull-never localhost/quorate)
rm -rf rootfs
cp -a "$(buildah mount "$container")" rootfs
buildah rm "$container"
