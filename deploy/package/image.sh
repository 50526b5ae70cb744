#!/usr/bin/env bash
# Builds the OCI archive of localhost/skerry:TAG for make image. PROGRAMS is a directory of programs that are already built.
# Usage, from the top of the source tree: image.sh VERSION TAG ARCHIVE ARCHES [PROGRAMS]
#
# The base layer is Debian 12, from the mirrors of the host's apt or from DEBIAN_MIRROR and DEBIAN_SECURITY_MIRROR.
# It is cached for a week. Delete ~/.cache/skerry/image before a release, to get the newest security updates.
# The top layer has what make install puts in /usr/local, and skerry-kube. It is not compressed, so a rebuild is fast.
# Before Linux 6.7, building for the other architecture needs the package qemu-user-static.
set -euo pipefail
shopt -s inherit_errexit
umask 022
version=$1 tag=$2 archive=$3 arches=$4 programs=${5:-}
cache=${XDG_CACHE_HOME:-$HOME/.cache}/skerry/image
export SOURCE_DATE_EPOCH=${SOURCE_DATE_EPOCH:-$(git log -1 --format=%ct 2>/dev/null || date +%s)}
# shellcheck source=/dev/null
. deploy/package/oci.sh

die() { echo "image: $*" >&2; exit 1; }

check_arguments() {
	local -A elf_machine=([amd64]=3e [arm64]=b7)
	local arch
	[[ $tag =~ ^[A-Za-z0-9_][A-Za-z0-9_.-]{0,127}$ ]] || die "VERSION $version is not a valid tag; use letters, digits, dots and hyphens"
	[ -n "$arches" ] || die "ARCHES is empty; use amd64, arm64 or both"
	for arch in $arches; do
		[ -n "${elf_machine[$arch]:-}" ] || die "ARCHES has $arch; use amd64, arm64 or both"
		[ -n "$programs" ] || continue
		[[ -x $programs/runnerd && -x $programs/skerry-kube ]] || die "PROGRAMS: $programs lacks runnerd or skerry-kube; run make build build-kube BIN=$programs"
		[ "$(od -An -tx1 -j18 -N1 "$programs/runnerd")" = " ${elf_machine[$arch]}" ] || die "PROGRAMS: $programs is not built for $arch; set ARCHES to its architecture"
	done
}

# base_layer ARCH prints the descriptor of the Debian layer. A cached one expires after a week, for security updates.
base_layer() (
	base=$cache/$1-$(sha256sum <deploy/package/image-base.sh | cut -c-16)
	mkdir -p "$cache"
	exec 9>"$cache/$1.lock"
	flock 9
	if [ ! -s "$base/layer.json" ] || [ -n "$(find "$base/layer.json" -mtime +6)" ]; then
		echo "image: building the Debian layer for $1 (minutes)" >&2
		deploy/package/image-base.sh "$1" "$work/base.tar" >&2
		rm -rf "${cache:?}/$1"-*
		diff_id=$(oci_digest <"$work/base.tar")
		layer=$(gzip -n <"$work/base.tar" | oci_blob "$base" layer.v1.tar+gzip)
		jq -c --arg diff_id "$diff_id" '. + {$diff_id}' <<<"$layer" >"$base/layer.json"
	fi
	cp -r "$base/blobs" "$layout"
	cat "$base/layer.json"
)

# skerry_layer ARCH prints the descriptor of the layer with /usr/local.
skerry_layer() {
	local bin=${programs:-$work/$1/bin} host_bin=bin
	[ -n "$programs" ] || GOOS=linux GOARCH=$1 make -s build build-kube VERSION="$version" BIN="$bin" >&2
	[ "$1" != "$(dpkg --print-architecture)" ] || host_bin=$bin
	HOST_BIN=$host_bin deploy/package/install.sh "$bin" /usr/local "$work/$1/root"
	install -m 755 "$bin/skerry-kube" "$work/$1/root/usr/local/bin/"
	GOOS=linux GOARCH=$1 deploy/package/notices.sh ./cmd/... >"$work/$1/root/usr/local/share/doc/skerry/THIRD_PARTY_NOTICES.txt"
	oci_layer "$layout" "$work/$1/root"
}

check_arguments
work=$(mktemp -d)
trap 'rm -rf "$work" "$archive.new"' EXIT
layout=$work/layout
mkdir -p "$layout" "$(dirname "$archive")"
config=$(jq -n --arg version "$version" '{
	Env: ["PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin", "LANG=C.UTF-8"],
	Cmd: ["bash"],
	Labels: {"org.opencontainers.image.title": "Skerry", "org.opencontainers.image.version": $version}
}')
manifests=()
for arch in $arches; do
	lower=$(base_layer "$arch")
	upper=$(skerry_layer "$arch")
	manifests+=("$(oci_manifest "$layout" "$arch" "$config" "$lower" "$upper")")
done
oci_archive "$layout" skerry "$tag" "${manifests[@]}" >"$archive.new"
mv "$archive.new" "$archive"
echo "image: $archive has localhost/skerry:$tag for $arches"
