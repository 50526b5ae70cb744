#!/bin/bash
# The host and the account are what the other journeys claim to test.
[ -z "${SITE_PAGE:-}" ] || prints "$SITE_PAGE" getconf PAGESIZE

# Linux 5.3 added pidfd_open, and 5.12 mount_setattr.
known_calls() {
	python3 - <<'END'
import ctypes, errno
libc = ctypes.CDLL(None, use_errno=True)
for name, number in ("pidfd_open", 434), ("mount_setattr", 442):
    libc.syscall(number, -1, 0, 0, 0, 0)
    if ctypes.get_errno() != errno.ENOSYS:
        print(name)
END
}
case $SITE_LINUX in
4.19) prints '' known_calls ;;
5.10) prints pidfd_open known_calls ;;
*) prints $'pidfd_open\nmount_setattr' known_calls ;;
esac

runnerd doctor | tee doctor.txt
writable_cgroups=$(find /sys/fs/cgroup -type d -writable | wc -l)
id=$(skerry sh --background 'exec -a site-cgroup-probe sleep 3600')
sleeper() { grep -ls '^site-cgroup-prob[e]' /proc/[0-9]*/cmdline | grep . || [ "${PIPESTATUS[1]}" = 0 ]; }
process=$(eventually sleeper)
if [ "$SITE_ACCOUNT" = root ]; then
	[ "$writable_cgroups" -gt 0 ]
	exits 1 cmp "${process%/*}/cgroup" "/proc/$SITE_DAEMON/cgroup"
	skerry exec status "$id" | has 'bwrap-userns\+seccomp\+cgroup\+uid'
else
	[ "$(id -u)" != 0 ]
	[ "$writable_cgroups" = 0 ]
	cmp "${process%/*}/cgroup" /proc/self/cgroup
	skerry exec status "$id" | has 'bwrap-userns\+seccomp$'
fi
skerry exec cancel "$id"

mode=range
[ "$SITE_ACCOUNT" != user ] || mode=single
has "^instances: root mode $mode" <doctor.txt
