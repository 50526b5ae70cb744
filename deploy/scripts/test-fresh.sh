#!/usr/bin/env bash
# Runs the README's commands as a new user would: in a clone of HEAD, on a minimal
# Debian system that has only Go, git and make, with empty Go caches. Needs root.
set -euo pipefail
cd "$(dirname "$0")/../.."
root=$(mktemp -d /var/tmp/skerry-fresh-XXXXXX)
trap 'echo "fresh: failed; the system is kept in $root" >&2' ERR
chmod 755 "$root"

echo "fresh: building a Debian root file system in $root"
mmdebstrap --quiet --variant=minbase --include=ca-certificates,git,make bookworm "$root"
git clone --quiet --no-hardlinks . "$root/root/skerry"
mkdir "$root/usr/local/go" "$root/host"
# The host's network settings apply, and no package starts a service.
cp --dereference --remove-destination /etc/resolv.conf /etc/hosts "$root/etc"
cp /etc/ssl/certs/ca-certificates.crt "$root/etc/host-ca.crt"
printf '#!/bin/sh\nexit 101\n' >"$root/usr/sbin/policy-rc.d"
chmod 755 "$root/usr/sbin/policy-rc.d"
variables=(HOME=/root PATH=/usr/local/go/bin:/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin SSL_CERT_FILE=/etc/host-ca.crt
	"GOPROXY=$(go env GOPROXY)" "GOSUMDB=$(go env GOSUMDB)")
for name in http_proxy https_proxy no_proxy; do
	[ -z "${!name:-}" ] || variables+=("$name=${!name}")
done

# A process in a chroot cannot create a user namespace, so this uses pivot_root.
# shellcheck disable=SC2016 # the inner shell expands these
unshare --mount bash -ec '
	mount --bind "$1" "$1"
	cd "$1"
	mount --bind -o ro "$2" usr/local/go
	for dir in dev proc sys; do mount --rbind /$dir $dir; done
	PATH=$PATH:/usr/sbin:/sbin pivot_root . host
	umount --lazy /host
	cd /root/skerry
	exec env -i "${@:3}" bash -exc "make demo; make test"' fresh "$root" "$(go env GOROOT)" "${variables[@]}"
rm -rf --one-file-system "$root"
echo "fresh: make demo and make test passed"
