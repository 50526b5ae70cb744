package supervisor

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"skerry.internal/internal/linux/exitcause"
	"skerry.internal/sandbox/supervisor/internal/execdir"
	"skerry.internal/sandbox/supervisor/internal/execlog"
	"skerry.internal/sandbox/supervisor/internal/proc"
)

// resolve tells the state of dir for good. For an execution without a shim it
// writes the final word itself: void if the command never started, a lost
// verdict if it did.
func resolve(dir string) (State, error) {
	unlock, err := execdir.LockToResolve(dir)
	if errors.Is(err, execdir.ErrLocked) {
		return StateRunning, nil
	}
	if err != nil {
		return "", err
	}
	defer unlock()
	exit, found, err := ReadExit(dir)
	if err != nil {
		return "", err
	}
	if found {
		return stateOf(exit), nil
	}
	id, found, err := execdir.ReadIdentity(dir)
	if err == nil && found {
		err = checkNotCopied(dir, id)
	}
	if err != nil {
		return "", err
	}
	if _, err := EndAbandoned(dir); err != nil {
		return "", err
	}
	if !found {
		return StateNeverStarted, execdir.WriteFileDurably(dir, execdir.VoidFile, nil)
	}
	return StateLost, settleLost(dir, id)
}

func stateOf(e Exit) State {
	if e.Kind == KindLost {
		return StateLost
	}
	return StateExited
}

// settleLost makes sure that nothing of a dead shim's sandbox lives on, then
// writes the verdict.
func settleLost(dir string, id execdir.Identity) error {
	boot, err := proc.BootID()
	if err != nil {
		return err
	}
	cause, detail := exitcause.HostRestarted, "the host was restarted while the command ran; its outcome is unknown"
	if boot == id.BootID {
		cause, detail = exitcause.Other, "the supervisor died while the command ran; its outcome is unknown"
		if err := id.Init.KillAndWait(); err != nil {
			return fmt.Errorf("end a lost sandbox: %w", err)
		}
	}
	if spec, err := execdir.ReadSpec(dir); err == nil {
		proc.Cgroups(spec.Cgroups).Kill()
		if err := proc.Cgroups(spec.Cgroups).Remove(); err != nil {
			detail += "; " + err.Error()
		}
	}
	stats, err := execlog.ScanStats(dir)
	if err != nil {
		detail += "; " + err.Error()
	}
	return execdir.WriteExit(dir, Exit{Kind: KindLost, Cause: cause, Detail: detail, Ended: time.Now(), Log: stats}, nil)
}

// checkNotCopied returns an error if the shim that dir names is alive and holds the
// lock of another directory. dir is then a copy, and the sandbox is not ours to end.
func checkNotCopied(dir string, id execdir.Identity) error {
	boot, err := proc.BootID()
	if err != nil {
		return err
	}
	if now, _, _ := proc.Identify(id.Shim.PID); boot != id.BootID || now != id.Shim {
		return nil
	}
	ours, err := os.Stat(filepath.Join(dir, execdir.SpecFile))
	if err != nil {
		return err
	}
	fds, err := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", id.Shim.PID))
	for _, fd := range fds {
		path, _ := os.Readlink(fd)
		if theirs, err := os.Stat(fd); err == nil && filepath.Base(path) == execdir.SpecFile && !os.SameFile(ours, theirs) {
			return fmt.Errorf("it is a copy of %s, whose command still runs under process %d; use the original, or wait for the command to end", filepath.Dir(path), id.Shim.PID)
		}
	}
	return err
}
