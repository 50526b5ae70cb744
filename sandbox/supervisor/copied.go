package supervisor

import (
	"fmt"
	"os"
	"path/filepath"
)

// checkNotCopied returns an error if the shim that dir names is alive and holds the
// lock of another directory. dir is then a copy, and the sandbox is not ours to end.
func checkNotCopied(dir string, id shimIdentity) error {
	boot, err := bootID()
	if err != nil {
		return err
	}
	if now, _, _ := identify(id.Shim.PID); boot != id.BootID || now != id.Shim {
		return nil
	}
	ours, err := os.Stat(filepath.Join(dir, specFile))
	if err != nil {
		return err
	}
	fds, err := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", id.Shim.PID))
	for _, fd := range fds {
		path, _ := os.Readlink(fd)
		if theirs, err := os.Stat(fd); err == nil && filepath.Base(path) == specFile && !os.SameFile(ours, theirs) {
			return fmt.Errorf("it is a copy of %s, whose command still runs under process %d; use the original, or wait for the command to end", filepath.Dir(path), id.Shim.PID)
		}
	}
	return err
}
