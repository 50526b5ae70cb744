package hostprobe

import "golang.org/x/sys/unix"

// Kernel returns the kernel's release, for messages. It says little about features, because vendors backport them.
func Kernel() string {
	var name unix.Utsname
	_ = unix.Uname(&name) // it fails only for a bad address
	return unix.ByteSliceToString(name.Release[:])
}
