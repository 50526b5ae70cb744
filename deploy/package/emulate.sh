#!/usr/bin/env bash
# Runs a command in new mount and PID namespaces, where it can execute programs for ARCH. If that needs QEMU, the
# handler is registered in a new user namespace, which has its own binfmt_misc from Linux 6.7. The host's is not changed.
# Usage, as root: emulate.sh ARCH COMMAND...
set -euo pipefail
arch=$1
shift
case $arch in
amd64) machine=x86_64 elf='\x3e' ;;
arm64) machine=aarch64 elf='\xb7' ;;
*) echo "emulate: the architecture must be amd64 or arm64, not $arch" >&2; exit 2 ;;
esac
isolated=(unshare --mount --pid --fork --kill-child --mount-proc)
if [ "$(uname -m)" = $machine ] || grep -qs '^flags:.*F' /proc/sys/fs/binfmt_misc/qemu-$machine; then
	exec "${isolated[@]}" "$@"
fi

# This process holds the namespace until the script ends. unshare itself maps ranges only from /etc/subuid.
coproc holder { exec unshare --user sh -c 'echo; read -r _'; }
pid=$!
read -r -u "${holder[0]}"
echo '0 0 65536' >/proc/$pid/uid_map
echo '0 0 65536' >/proc/$pid/gid_map

# The handler matches ELF's magic number, skips 14 bytes, and matches e_machine.
skip=$(printf '\\x00%.0s' {1..14})
handler=":qemu:M::\\x7fELF$skip$elf\\x00:\\xff\\xff\\xff\\xff$skip\\xff\\xff:/opt/skerry-tools/qemu-user/usr/bin/qemu-$machine-static:PF"
# shellcheck disable=SC2016 # the inner shell expands these
nsenter --target $pid --user "${isolated[@]}" bash -ec '
	if ! mount -t binfmt_misc binfmt_misc /proc/sys/fs/binfmt_misc; then
		echo "emulate: another architecture needs Linux 6.7, or the package qemu-user-static; ARCHES selects what to build" >&2
		exit 1
	fi
	printf %s "$0" >/proc/sys/fs/binfmt_misc/register
	exec "$@"' "$handler" "$@"
