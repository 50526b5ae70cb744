package cas

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"testing"

	"golang.org/x/sys/unix"
)

func TestI11ClosedEntriesOfAnOrdinaryUserAreStored(t *testing.T) { runUnprivileged(t, "unlock") }

// closedModes lists children before their directories.
var closedModes = []struct {
	path string
	mode fs.FileMode
}{{"raw/deep/data", 0}, {"raw/deep", 0o300}, {"raw", 0}, {"listed", 0o600}, {"write-only", 0o200}}

func childUnlock() error {
	for _, mode := range []Tracking{TrackingAuto, TrackingOff} {
		if err := checkUnlock(context.Background(), os.Getenv("BASE")+"/"+string(mode), mode); err != nil {
			return fmt.Errorf("tracking %s: %w", mode, err)
		}
	}
	return nil
}

func makeClosedTree(dir string) error {
	err := errors.Join(os.MkdirAll(dir+"/raw/deep", 0o755), os.Mkdir(dir+"/listed", 0o755), unix.Mkfifo(dir+"/fifo", 0))
	for _, path := range []string{"raw/deep/data", "raw/plain", "listed/file", "write-only"} {
		err = errors.Join(err, os.WriteFile(dir+"/"+path, []byte(path), 0o644))
	}
	for i := range 100 { // several workers meet the same inode
		err = errors.Join(err, os.Link(dir+"/write-only", fmt.Sprint(dir, "/link", i)))
	}
	for _, c := range closedModes {
		err = errors.Join(err, os.Chmod(dir+"/"+c.path, c.mode))
	}
	return err
}

func checkUnlock(ctx context.Context, base string, mode Tracking) error {
	if err := makeClosedTree(base + "/tree"); err != nil {
		return err
	}
	s, err := Open(ctx, base+"/store", Config{Tracking: mode})
	if err != nil {
		return err
	}
	defer s.Close()
	take := func(path string, o SnapshotOptions) SnapshotResult {
		dir, openErr := os.Open(base + path)
		res, shotErr := s.Snapshot(ctx, dir, o)
		err = errors.Join(err, openErr, shotErr, dir.Close())
		return res
	}
	options := SnapshotOptions{Unlock: true, CacheKey: "k", Track: true, Writers: &Writers{Active: func() bool { return true }}}
	if res := take("/tree", options); res.Omitted != 103 || res.FirstOmitted != (Skipped{"link0", SkipFile, SkipPermission}) {
		return fmt.Errorf("beside a writer: %d omitted, first %+v: %w", res.Omitted, res.FirstOmitted, err)
	}
	options.Writers = nil
	first := take("/tree", options)
	if first.Omitted != 0 || first.Files != 104 || first.TreeStats.Skipped != 1 || first.UnstableTotal != 0 {
		return fmt.Errorf("unlocked: %+v: %w", first, err)
	}
	for _, c := range closedModes {
		if x, err := s.Lookup(ctx, first.Tree, c.path); err != nil || x.Mode != uint32(c.mode) {
			return fmt.Errorf("%s is stored with mode %o: %w", c.path, x.Mode, err)
		}
	}
	// A mode that stayed open would change the tree. Once the clock has moved on, nothing is read.
	for try, read := 0, first.NewFiles; read > 0; try++ {
		again := take("/tree", options)
		if read = again.NewFiles; again.Tree != first.Tree || try == 1000 {
			return fmt.Errorf("snapshot %d: %+v: %w", try, again, err)
		}
	}
	if _, err := s.Restore(ctx, first.Tree, base+"/copy", RestoreOptions{UID: -1, GID: -1}); err != nil {
		return err
	}
	copied := take("/copy", SnapshotOptions{Unlock: true})
	return errors.Join(err, s.Diff(ctx, first.Tree, copied.Tree, func(c Change) error { return fmt.Errorf("the copy differs: %s %q", c.Kind, c.Path) }))
}
