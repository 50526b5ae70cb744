#!/usr/bin/env bash
# Runs one journey for each feature with the skerry, docker and static busybox in PATH. Needs root.
# Usage: run.sh ACCOUNT [JOURNEY...]
#
#   root     runs the daemon and its clients as root, with cgroups
#   user     as an ordinary user without cgroups or subordinate ids, as in a Slurm job
#   subuid   as that user with subordinate ids, which give binds their tracer
#
# SITE_LINUX is the version whose system calls the host has, such as 4.19, and SITE_PAGE its page size.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
export SITE_ACCOUNT=$1
shift
uid=54377
case $SITE_ACCOUNT in
root | user) [ $# -gt 0 ] || set -- host commands environments instances binds limits leases up docker ;;
subuid) [ $# -gt 0 ] || set -- host instances binds ;;
*) echo "run.sh: ACCOUNT must be root, user or subuid" >&2; exit 2 ;;
esac

work=$(mktemp -d /var/tmp/site.XXXXXX)
trap 'rm -rf "$work"' EXIT
# The user may be unable to enter the source tree.
cp -r "$here" "$work/site"
chmod -R a+rX "$work"
export HOME=$work/home
mkdir "$HOME"

if [ "$SITE_ACCOUNT" = root ]; then
	scope=()
	# With cgroup v2, the daemon divides a cgroup that it has for itself.
	[ ! -e /sys/fs/cgroup/cgroup.controllers ] || scope=(systemd-run --quiet --scope -p Delegate=yes)
	SITE_SCOPE=${scope[*]} "$work/site/session.sh" "$@"
	exit
fi

# The account exists only in a mount namespace.
chown $uid:$uid "$HOME"
cp -a /etc "$work/etc"
echo "ann:x:$uid:$uid::$HOME:/bin/bash" >>"$work/etc/passwd"
echo "ann:x:$uid:" >>"$work/etc/group"
range=
[ "$SITE_ACCOUNT" = user ] || range=ann:1173741824:65536
echo "$range" | tee "$work/etc/subuid" >"$work/etc/subgid"
# shellcheck disable=SC2016 # the inner shell expands these
unshare --mount sh -ec 'mount --bind "$0" /etc; exec "$@"' "$work/etc" \
	setpriv --reuid $uid --regid $uid --clear-groups "$work/site/session.sh" "$@"
