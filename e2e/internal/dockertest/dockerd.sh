#!/usr/bin/env bash
# Runs Docker's daemon in new mount, network and PID namespaces.
# Usage: dockerd.sh UNPACKED_PACKAGES STATE_DIR CGROUP
set -euo pipefail
packages=$1 dir=$2 cgroup=$3
export PATH=$dir/packages/usr/sbin:$dir/packages/usr/bin:/usr/sbin:/usr/bin:/sbin:/bin
# With this variable, the daemon loads no AppArmor profile into the host's kernel.
export container=test

ip link set lo up
mkdir "$dir/packages"
mount --bind -o ro "$packages" "$dir/packages"
mount -t tmpfs none /run
mount -t tmpfs none /opt
# The packages of a newer distribution bring their own C library.
if [ -n "$(compgen -G "$dir/packages/usr/lib/*/libc.so.6")" ]; then
	mount --bind "$dir/packages/usr" /usr
fi

# Version 20 writes a key to /etc/docker by default.
case $(dockerd --version) in
*'version 20.'*) echo "{\"deprecated-key-path\": \"$dir/key.json\"}" ;;
*) echo '{}' ;;
esac >"$dir/daemon.json"

exec docker-init -- dockerd --config-file "$dir/daemon.json" --host "unix://$dir/docker.sock" --group root --log-level warn \
	--data-root "$dir/data" --exec-root /run/docker --pidfile /run/docker.pid \
	--cgroup-parent "/$cgroup" --exec-opt native.cgroupdriver=cgroupfs --iptables=false
