//go:build linux

package personal

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"skerry.internal/internal/base/endpoint"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func open(t *testing.T, dir string) *Cluster {
	t.Helper()
	c, err := Open(dir, io.Discard)
	check(t, err)
	return c
}

// killed returns a cluster without Slurm that is not down, and whose daemons do not run.
func killed(t *testing.T) *Cluster {
	t.Helper()
	c, programs := open(t, t.TempDir()), t.TempDir()
	c.self = filepath.Join(programs, "skerry")
	for _, name := range []string{"coordinator", "runnerd"} {
		check(t, os.Symlink("/bin/true", c.program(name)))
	}
	check(t, c.configure(t.Context(), Options{}))
	return c
}

func TestALocalClusterStaysOnItsHostUntilItIsDown(t *testing.T) {
	c := killed(t)
	check(t, c.checkHost())
	c.state.Host = "other.invalid"
	check(t, c.writeJSON(stateFile, c.state))
	_, upErr := c.Up(t.Context(), Options{})
	for _, err := range []error{upErr, c.Down(t.Context(), false)} {
		if other, ok := errors.AsType[*ElsewhereError](err); !ok || other.Host != "other.invalid" || !strings.Contains(err.Error(), "skerry down --force --dir ") {
			t.Errorf("got %v", err)
		}
	}
	withSlurm := *c
	withSlurm.state.Slurm = true
	check(t, withSlurm.checkHost())

	check(t, c.Down(t.Context(), true))
	check(t, c.checkHost())
	if c.has(logsDir) {
		t.Error("a daemon was started")
	}
}

func TestAJobDoesNotMarkALocalClusterAsDown(t *testing.T) {
	c, bin := killed(t), t.TempDir()
	check(t, os.WriteFile(filepath.Join(bin, "squeue"), []byte("#!/bin/sh\necho 'RUNNING|UNLIMITED|NONE|N/A|'\n"), 0o700))
	t.Setenv("PATH", bin)
	t.Setenv("SLURM_JOB_ID", "1")
	err := c.RunInJob(t.Context(), Options{}, nil)
	if err == nil || !strings.Contains(err.Error(), "runs commands on its own host") || !c.has(endpoint.MembersFile) {
		t.Errorf("got %v; still up: %v", err, c.has(endpoint.MembersFile))
	}
}

func TestACopyDoesNotStopTheOriginal(t *testing.T) {
	original := killed(t)
	clone := func() *Cluster {
		dir := t.TempDir()
		check(t, os.CopyFS(dir, os.DirFS(original.Dir)))
		return open(t, dir)
	}
	usable := func(c *Cluster) {
		t.Helper()
		unlock, err := c.lock()
		check(t, err)
		unlock()
	}
	c, madeWhileDown := clone(), clone()
	_, upErr := c.Up(t.Context(), Options{})
	for _, err := range []error{upErr, c.Down(t.Context(), false), c.Down(t.Context(), true)} {
		if err == nil || !strings.Contains(err.Error(), "was copied from "+original.Dir) {
			t.Errorf("got %v", err)
		}
	}

	check(t, os.Remove(madeWhileDown.path(endpoint.MembersFile)))
	usable(madeWhileDown)
	alias := filepath.Join(t.TempDir(), "alias")
	check(t, os.Symlink(original.Dir, alias))
	usable(open(t, alias))
	moved := filepath.Join(t.TempDir(), "moved")
	check(t, os.Rename(original.Dir, moved))
	usable(open(t, moved))
	check(t, os.Rename(moved, original.Dir))
	check(t, original.stopAll(t.Context()))
	usable(c)
}
