package devtest

// WithFUSE returns a wrapper whose command has a /dev/fuse that every user can open. The node
// exists only in a new mount namespace, so the host's keeps its mode. The wrapper needs root,
// and keeps its process ID. Pass it to [NewSingleIDDev], for example.
func WithFUSE() []string { return withFUSE("private") }

func withFUSE(propagation string) []string {
	return []string{"unshare", "--mount", "--propagation", propagation, "sh", "-ec", `
		dir=$(mktemp -d)
		mount -t tmpfs none "$dir"
		mknod -m 666 "$dir/fuse" c 10 229
		mount --bind "$dir/fuse" /dev/fuse
		umount "$dir"
		rmdir "$dir"
		exec "$@"`, "with-fuse"}
}
