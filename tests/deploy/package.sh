#!/usr/bin/env bash
# Builds the container image, and with it the Debian packages, in a bare Debian 12. Then lintian looks at the packages, and
# machines.bats runs the server. Needs root, Debian's package mirror and micromamba, but no daemon and no registry of images.
# It installs nothing on this machine.
#
#     package.sh [BUILD]    the package is left in BUILD/package
set -euo pipefail
cd "$(dirname "$0")/../.."
if [ "$(id -u)" -ne 0 ]; then
    echo "package.sh: all its tests (throw-away machines need root)" | tee -a "${SKIPPED:-/dev/null}"
    exit 0
fi
if ! micromamba=$(command -v micromamba); then
    echo "package.sh: micromamba is not on PATH; the image gets GCC 16 through it" >&2
    exit 1
fi
ROOM=$(realpath -m "${1:-build}/package")
export ROOM
# shellcheck disable=SC2016 # apt-get fills it in
mirror=$(apt-get indextargets --format '$(SITE)' 'Created-By: Packages' 'Label: Debian' | sed -n 1p)

buildah() { unshare --mount buildah --root "$ROOM/storage" --runroot "$ROOM/run" --storage-driver vfs "$@"; }

debian() { # DIRECTORY [OPTION…]; it is kept for the next run
    [ ! -e "$1" ] || return 0
    rm -rf "$1.new"
    unshare --mount mmdebstrap --quiet --variant=minbase "${@:2}" bookworm "$1.new" "$mirror"
    mv "$1.new" "$1"
}

build_image() { # TAG [OPTION…]
    buildah build --layers --isolation chroot --pull-never --build-arg BASE=localhost/base \
        --build-arg MICROMAMBA=localhost/micromamba -f examples/deploy/container/Containerfile -t "$@" .
}

build() {
    local container certificates=/etc/ssl/certs/ca-certificates.crt
    debian "$ROOM/base"
    container=$(buildah from scratch)
    buildah add --quiet "$container" "$ROOM/base" /
    buildah config --env PATH=/usr/sbin:/usr/bin:/sbin:/bin "$container"
    buildah commit --quiet "$container" base
    # This machine's micromamba and certificates stand in for micromamba's image.
    buildah add --quiet "$container" "$micromamba" /usr/bin/micromamba
    buildah add --quiet "$container" "$certificates" "$certificates"
    buildah commit --quiet --rm "$container" micromamba
    build_image raftkv
    buildah inspect --type image raftkv | jq .OCIv1.config >"$ROOM/image.json"
    mv "$(buildah mount "$(buildah from --pull-never raftkv)")" "$ROOM/image"
    cp "$ROOM"/image/usr/src/*raftkv*.deb "$ROOM"
    build_image raftkv-etcd --target etcd
    mv "$(buildah mount "$(buildah from --pull-never raftkv-etcd)")" "$ROOM/etcd-image"
    rm -r "$ROOM"/{storage,run}
}

mkdir -p "$ROOM"
rm -rf "$ROOM"/{storage,run,source,image,etcd-image,raftkv[_-]*,libraftkv*,python3-raftkv*}
echo "package: building, see $ROOM/log"
build >"$ROOM/log"
tests/files.sh | tar -cf - -T - | tar -xf - -C "$ROOM" --one-top-level=source
(cd "$ROOM" && dpkg-source -b source)
lintian --allow-root --fail-on error,warning --display-info "$ROOM"/raftkv_*.{deb,dsc} "$ROOM"/{lib,}raftkv[-0]*.deb \
    "$ROOM"/python3-raftkv_*.deb

# A manifest of kubeadm runs "etcd", and scripts use etcdctl in the same container.
# shellcheck disable=SC2016 # the inner shell expands it
unshare --net --mount --pid --fork --kill-child sh -ec 'ip link set lo up; mount --rbind /dev "$0/dev"; mount -t proc proc "$0/proc"
    exec chroot "$0" sh -ec "etcd --version | grep RaftKV; etcd --data-dir /var/lib/etcd 2>/dev/null &
        etcdctl --dial-timeout 30s --command-timeout 30s put a b"' "$ROOM/etcd-image"

# Machines have no way out, so they get beforehand what the package depends on.
needed=systemd,dbus,curl,jq,$(dpkg-deb -f "$ROOM"/raftkv_*.deb Depends | sed -E 's/ [(|][^,]*//g; s/ //g')
MACHINE=$ROOM/machine-$(cksum <<<"$needed" | cut -d' ' -f1)
debian "$MACHINE" --include="$needed"
MACHINE=$MACHINE unshare --net --mount bats --tap tests/deploy/machines.bats
