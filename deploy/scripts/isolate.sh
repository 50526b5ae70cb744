#!/usr/bin/env bash
# Runs a command in new mount and network namespaces. Needs root.
# The command has loopback only and cannot see the host's containerd. Its ports
# and mounts cannot collide with those of a test package that runs concurrently.
# It has its own /run/netns, where ip netns would otherwise leave a mount.
# With SKERRY_OWN_TMP=1, it also gets its own /tmp; see own-tmp.sh.
# SKERRY_TIMER_SLACK_NS lets the timers of all its processes expire that much later.
set -euo pipefail
if [ -n "${SKERRY_TIMER_SLACK_NS:-}" ]; then
	echo "$SKERRY_TIMER_SLACK_NS" >/proc/self/timerslack_ns
fi
if [ -n "${SKERRY_OWN_TMP:-}" ]; then
	unset SKERRY_OWN_TMP
	set -- "$(dirname "$0")/own-tmp.sh" "$@"
fi
# shellcheck disable=SC2016 # the inner shell expands these
exec unshare --mount --net bash -ec '
	PATH=$PATH:/usr/sbin:/sbin ip link set lo up
	[ ! -d /run/containerd ] || mount -t tmpfs -o mode=711 none /run/containerd
	mkdir -p /run/netns
	mount -t tmpfs -o mode=755 none /run/netns
	exec "$@"' isolate "$@"
