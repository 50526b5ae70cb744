package containerd

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
)

// killShims ends the shims of an execution that has no task. containerd tells a
// shim to end as the last part of removing its task; where who asked for that is
// gone by then, it doesn't, and forgets the shim, which then stays for good (seen
// with version 1.6).
func killShims(namespace, id string) error {
	entries, err := os.ReadDir("/proc")
	if err != nil {
		return err
	}
	var errs []error
	for _, e := range entries {
		if pid, err := strconv.Atoi(e.Name()); err == nil && isShim(pid, namespace, id) {
			errs = append(errs, killShim(pid, namespace, id))
		}
	}
	return errors.Join(errs...)
}

// killShim checks the process again after it has a handle, because the PID may
// have been reused. os.Process uses a pidfd if the kernel has them, else the PID.
func killShim(pid int, namespace, id string) error {
	process, err := os.FindProcess(pid)
	if err != nil {
		return fmt.Errorf("shim %d: %w", pid, err)
	}
	defer func() { _ = process.Release() }()
	if !isShim(pid, namespace, id) {
		return nil
	}
	if err := process.Kill(); err != nil && !errors.Is(err, os.ErrProcessDone) {
		return fmt.Errorf("end shim %d: %w", pid, err)
	}
	return nil
}

// isShim tells a shim by its command line, as containerd gives it.
func isShim(pid int, namespace, id string) bool {
	line, err := os.ReadFile(filepath.Join("/proc", strconv.Itoa(pid), "cmdline"))
	if err != nil || !strings.HasPrefix(filepath.Base(string(bytes.SplitN(line, []byte{0}, 2)[0])), "containerd-shim") {
		return false
	}
	has := func(option, value string) bool {
		return bytes.Contains(line, []byte("\x00"+option+"\x00"+value+"\x00"))
	}
	return has("-namespace", namespace) && has("-id", id)
}
