#!/usr/bin/env bash
# Runs the README's commands as a new user would: in a clone, on a minimal Debian
# system that has only Go, git and make. Needs root.
# Usage: test-fresh.sh [--cached] [COMMIT]   (default: HEAD)
#
# Without --cached, the system is new and Go's caches are empty. With it, the host's
# caches are shared, and the system is kept as each command left it. The key of a kept
# system is the content of the files that decide what gets installed.
set -euo pipefail
cd "$(dirname "$0")/../.."
cached=
if [ "${1:-}" = --cached ]; then
	cached=yes
	shift
fi
commit=$(git rev-parse --verify "${1:-HEAD}^{commit}")
[ $# -gt 0 ] || git diff --quiet HEAD || echo "fresh: uncommitted changes are not tested" >&2

cache=${XDG_CACHE_HOME:-$HOME/.cache}/skerry
systems=/var/cache/skerry-fresh
key=$({ git show "$commit:Makefile" "$commit:deploy/scripts/setup.sh" && cat deploy/scripts/test-fresh.sh; } | sha256sum | cut -c1-16)
work=$(mktemp -d /var/tmp/skerry-fresh-XXXXXX)
root=$work/root
[ -n "$cached" ] || cache=$work/cache
mkdir -p "$cache"
# The clone and the cache must be on one mount, because they share hard links.
clone=$(mktemp -d "$cache/clone-XXXXXX")
trap 'rm -rf --one-file-system "$work" "$clone"' EXIT

binds=("$(go env GOROOT)" /usr/local/go "$cache" /root/.cache/skerry)
if [ -n "$cached" ]; then
	mkdir -p "$(go env GOCACHE)" "$(go env GOMODCACHE)"
	binds+=("$(go env GOCACHE)" /root/.cache/go-build "$(go env GOMODCACHE)" /root/go/pkg/mod)
fi
variables=(HOME=/root PATH=/usr/local/go/bin:/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin SSL_CERT_FILE=/etc/host-ca.crt
	"GOPROXY=$(go env GOPROXY)" "GOSUMDB=$(go env GOSUMDB)")
for name in http_proxy https_proxy no_proxy SKERRY_TEST_DEADLINE; do
	[ -z "${!name:-}" ] || variables+=("$name=${!name}")
done
if [ -n "${SKERRY_TEST_FAILURES:-}" ]; then # see .ci/step.sh
	binds+=("${SKERRY_TEST_FAILURES%/*}" /mnt)
	variables+=("SKERRY_TEST_FAILURES=/mnt/${SKERRY_TEST_FAILURES##*/}")
fi

bootstrap() {
	echo "fresh: building a minimal Debian system"
	mmdebstrap --quiet --variant=minbase --include=ca-certificates,git,make --dpkgopt=force-unsafe-io bookworm "$root"
	# No package starts a service.
	printf '#!/bin/sh\nexit 101\n' >"$root/usr/sbin/policy-rc.d"
	chmod 755 "$root/usr/sbin/policy-rc.d"
	mkdir "$root/host"
}

# run TARGET runs make in the system, with the host's network settings.
run() {
	cp --dereference --remove-destination /etc/resolv.conf /etc/hosts "$root/etc"
	cp /etc/ssl/certs/ca-certificates.crt "$root/etc/host-ca.crt"
	# A process in a chroot cannot create a user namespace, so this uses pivot_root.
	# shellcheck disable=SC2016 # the inner shell expands these
	unshare --mount bash -ec '
		mount --bind "$1" "$1"
		cd "$1"
		clone=$2
		shift 2
		while [ "$1" != -- ]; do
			mkdir -p ".$2"
			mount --bind "$1" ".$2"
			shift 2
		done
		shift
		mount -o remount,bind,ro usr/local/go
		for dir in dev proc sys; do mount --rbind /$dir $dir; done
		PATH=$PATH:/usr/sbin:/sbin pivot_root . host
		umount --lazy /host
		cd "/root/.cache/skerry/$clone"
		exec env -i "$@"' fresh "$root" "${clone##*/}" "${binds[@]}" -- "${variables[@]}" make "$1"
}

# keep TARGET saves the installed packages, without the files that the tests wrote.
keep() {
	mkdir -p "$systems/$key"
	local copy
	copy=$(mktemp -d "$systems/$key/new-XXXXXX")
	tar -C "$root" --xattrs --exclude='./tmp/*' --exclude='./var/tmp/*' --exclude='./root/*' --exclude='./run/*' -c . | tar -C "$copy" --xattrs -x
	mv -T "$copy" "$systems/$key/$1" || rm -rf "$copy" # a concurrent run saved it first
	find "$systems" -mindepth 1 -maxdepth 1 -mtime +1 ! -name "$key" -exec rm -rf --one-file-system {} +
}

git clone --quiet --no-hardlinks . "$clone"
git -C "$clone" checkout --quiet --detach "$commit"
for target in demo test; do
	kept=$systems/$key/$target
	if [[ -n $cached && -d $kept ]]; then
		rm -rf --one-file-system "$root"
		cp -a "$kept" "$root"
	elif [ ! -d "$root" ]; then
		bootstrap
	fi
	began=$SECONDS
	echo "fresh: make $target at ${commit:0:8}"
	run $target || { echo "fresh: make $target failed on a minimal Debian system" >&2; exit 1; }
	echo "fresh: make $target took $((SECONDS - began)) s"
	[[ -z $cached || -d $kept ]] || keep $target
done
echo "fresh: make demo and make test passed"
