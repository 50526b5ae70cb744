package diskquota

import (
	"fmt"
	"os"
	"strings"
	"unsafe"

	"golang.org/x/sys/unix"
)

func quotactlByDevice(f *os.File, cmd, id uint32, arg unsafe.Pointer) error {
	device, err := blockDevice(f)
	if err != nil {
		return err
	}
	name, err := unix.BytePtrFromString(device)
	if err != nil {
		return err
	}
	if _, _, errno := unix.Syscall6(unix.SYS_QUOTACTL, uintptr(cmd), uintptr(unsafe.Pointer(name)), uintptr(id), uintptr(arg), 0, 0); errno != 0 {
		return os.NewSyscallError("quotactl", errno)
	}
	return nil
}

// blockDevice returns the node of the device that stores f.
func blockDevice(f *os.File) (string, error) {
	var file, node unix.Stat_t
	if err := unix.Fstat(int(f.Fd()), &file); err != nil {
		return "", err
	}
	mounts, err := os.ReadFile("/proc/self/mounts")
	if err != nil {
		return "", err
	}
	for line := range strings.Lines(string(mounts)) {
		source, _, _ := strings.Cut(line, " ")
		if strings.HasPrefix(source, "/dev/") && unix.Stat(source, &node) == nil && node.Mode&unix.S_IFMT == unix.S_IFBLK && node.Rdev == file.Dev {
			return source, nil
		}
	}
	return "", fmt.Errorf("no block device in /dev stores %s", f.Name())
}
