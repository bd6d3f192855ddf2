#!/usr/bin/env bash
# Unpacks packages of Debian 13 and their dependencies into DIRECTORY/root, unless it has done so before. They come from
# the mirror that this machine uses. apt-get gets lists and a cache of its own, so nothing is installed or changed.
#
#     debian13_unpack.sh DIRECTORY PACKAGE...
#
# DEBIAN_SUITE names another suite, such as forky.
set -eu
room=$(realpath -m "${1:?a directory is required}")
shift
marks=("${@/#/$room/done-}")
! ls "${marks[@]}" &>/dev/null || exit 0

mkdir -p "$room"/{lists,cache/archives}/partial
# shellcheck disable=SC2016 # apt-get fills it in
mirror=$(apt-get indextargets --format '$(SITE)' 'Created-By: Packages' 'Label: Debian' | sed -n 1p)
echo "deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] $mirror ${DEBIAN_SUITE:-trixie} main" >"$room/sources.list"
cat >"$room/apt.conf" <<CONF
Dir::Etc::sourcelist "$room/sources.list";
Dir::Etc::sourceparts "-";
Dir::State::lists "$room/lists";
Dir::State::status "/dev/null";
Dir::Cache "$room/cache";
Debug::NoLocking "true";
APT::Sandbox::User "$(id -un)";
CONF
APT_CONFIG=$room/apt.conf apt-get -qq update
APT_CONFIG=$room/apt.conf apt-get -qq install --download-only -y --no-install-recommends "$@" >/dev/null
for package in "$room"/cache/archives/*.deb; do
    dpkg-deb -x "$package" "$room/root"
done
touch "${marks[@]}"
