#!/usr/bin/env bash
# Runs a command with an empty ext4 file system on /tmp. isolate.sh calls it in a new mount namespace.
#
# A root daemon receives an event for each change in the file system of its workspaces, so on a shared
# one it reads those of all other tests. Here, fsync also does not wait for the host's disk.
# The file system disappears with the last process that uses it.
set -euo pipefail

# Prints the entries of /tmp that the command may need, such as a checkout.
needed() {
	{ pwd -P && env && printf '%s\n' "$@"; } | grep -aoP '(^|[=:])\K/tmp/[^/:]+' | sort -u
}

# Mounts the file system on the directory $1. The image is sparse, and has no name afterwards.
mount_new() {
	local PATH=$PATH:/usr/sbin:/sbin status=0
	truncate -s 64G "$1/image" &&
		mkfs.ext4 -qF -m 0 -O ^has_journal -E lazy_itable_init=1,nodiscard "$1/image" &&
		mount -o loop,noinit_itable,nobarrier "$1/image" "$1/tmp" || status=$?
	rm -f "$1/image"
	return $status
}

# Returns the space of deleted files to the host until the command has ended. The mount option discard would slow each deletion.
trim() {
	while kill -0 $$; do
		sleep 15
		PATH=$PATH:/usr/sbin:/sbin fstrim /tmp
	done
}

# A /tmp that is a mount is usually in memory. Without loop devices, the host's /tmp serves too.
if ! mountpoint -q /tmp; then
	work=$(mktemp -d -p /var/tmp)
	mkdir "$work/tmp"
	if mount_new "$work" 2>/dev/null; then
		chmod 1777 "$work/tmp"
		rmdir "$work/tmp/lost+found"
		while IFS= read -r entry; do
			[ ! -d "$entry" ] || mount --rbind --mkdir "$entry" "$work$entry"
		done < <(needed "$@")
		mount --no-mtab --move "$work/tmp" /tmp
		(trim </dev/null &>/dev/null &) # not a child of the command
	fi
	rmdir "$work/tmp" "$work"
fi
exec "$@"
