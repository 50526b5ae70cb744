package main

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/moby/sys/mountinfo"
	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"
)

// endLeftovers kills this process's descendants, and returns an error that lists them.
func endLeftovers(childless <-chan struct{}, limit time.Duration) error {
	var found []error
	for _, p := range descendants() {
		argv, _ := p.CmdLine() // it may just have exited
		dir, _ := p.Cwd()
		found = append(found, fmt.Errorf("a test left process %d behind, in %s: %.300s", p.PID, dir, strings.Join(argv, " ")))
	}
	// A process can fork before the signal arrives, and a frozen one does not exit.
	for deadline := time.Now().Add(limit); time.Now().Before(deadline); {
		for _, p := range descendants() {
			_ = unix.Kill(p.PID, unix.SIGKILL)
		}
		select {
		case <-childless:
			if len(found) == 0 {
				return nil
			}
			return errors.Join(append(found, errors.New("these are now killed; end them in the test's t.Cleanup"))...)
		case <-time.After(50 * time.Millisecond):
		}
	}
	return errors.Join(append(found, errors.New("some processes that a test left behind could not be killed"))...)
}

func descendants() []procfs.Proc {
	all, _ := procfs.AllProcs()
	children := map[int][]procfs.Proc{}
	for _, p := range all {
		if stat, err := p.Stat(); err == nil {
			children[stat.PPID] = append(children[stat.PPID], p)
		}
	}
	found := children[os.Getpid()]
	for i := 0; i < len(found); i++ {
		found = append(found, children[found[i].PID]...)
	}
	return found
}

func listMounts() ([]*mountinfo.Info, error) { return mountinfo.GetMounts(nil) }

// checkMounts returns an error that lists the mounts that are not among the earlier ones.
func checkMounts(earlier []*mountinfo.Info) error {
	mounts, err := listMounts()
	for _, m := range mounts {
		if !slices.ContainsFunc(earlier, func(e *mountinfo.Info) bool { return e.ID == m.ID && e.Mountpoint == m.Mountpoint }) {
			err = errors.Join(err, fmt.Errorf("a test left a mount behind: %s (%s)", m.Mountpoint, m.FSType))
		}
	}
	return err
}
