#!/usr/bin/env bash
# Builds the image's Debian layer as a tar file.
# Usage, as root: image-base.sh ARCH FILE
set -euo pipefail
umask 022
arch=$1 file=$2 here=$(dirname "$0")
suite=bookworm
packages=bubblewrap,ca-certificates,tzdata,netbase,python3,python3-venv,python3-pip,git,poppler-utils,poppler-data,uidmap,fuse-overlayfs,procps
[ "$(id -u)" -eq 0 ] || { echo "image: building the Debian layer needs root" >&2; exit 1; }
work=$(mktemp -d)
trap 'rm -rf --one-file-system "$work"' EXIT
chmod 755 "$work"
root=$work/root

"$here/debian.sh" sources $suite >"$work/sources.list"
apt-config dump Acquire::http Acquire::https Acquire::Check-Valid-Until Acquire::Check-Date >"$work/apt.conf"
# shellcheck disable=SC2016 # mmdebstrap sets $1
"$here/emulate.sh" "$arch" mmdebstrap --quiet --mode=root --variant=minbase --architectures="$arch" --include=$packages \
	--skip=check/qemu --skip=chroot/mount/sys --hook-dir=/usr/share/mmdebstrap/hooks/merged-usr \
	--aptopt="$work/apt.conf" --aptopt='Acquire::Retries "3"' --dpkgopt=force-unsafe-io \
	--dpkgopt=path-exclude=/usr/share/{doc,info,locale,'man/*'}/'*' \
	--dpkgopt=path-include=/usr/share/doc/{'*/copyright','apt/examples/*'} \
	--customize-hook='chroot "$1" useradd --uid 1000 --user-group --create-home --shell /bin/bash -K SUB_UID_COUNT=0 -K SUB_GID_COUNT=0 skerry' \
	$suite "$root" "$work/sources.list" </dev/null

# Remove what came from this host. apt's example has Debian's public sources.
rm -f "$root"/etc/apt/{apt.conf.d/99mmdebstrap,sources.list.d/*} "$root"/etc/{hostname,resolv.conf}
grep '^deb ' "$root/usr/share/doc/apt/examples/sources.list" >"$root/etc/apt/sources.list"
find "$root"/var/{log,cache/apt,lib/apt/lists} -type f -delete
tar -C "$root" --sort=name --numeric-owner --exclude='./dev/*' -cf "$file" .
