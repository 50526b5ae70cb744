#!/usr/bin/env bash
# Runs a command in new mount and network namespaces. Needs root.
# The command has loopback only and cannot see the host's containerd. Its ports
# and mounts cannot collide with those of a test package that runs concurrently.
set -euo pipefail
# shellcheck disable=SC2016 # the inner shell expands these
exec unshare --mount --net bash -ec '
	PATH=$PATH:/usr/sbin:/sbin ip link set lo up
	[ ! -d /run/containerd ] || mount -t tmpfs -o mode=711 none /run/containerd
	exec "$@"' isolate "$@"
