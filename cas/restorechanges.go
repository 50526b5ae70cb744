package cas

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// ErrPartlyRestored means that RestoreChanges failed and could not undo its changes.
var ErrPartlyRestored = errors.New("the directory is partly restored")

// ChangeOptions configures RestoreChanges.
type ChangeOptions struct {
	// UID and GID own the new entries; -1 leaves them to the system.
	UID, GID int
	// Path limits the restore to a directory that exists in both trees.
	Path string
}

// RestoreChanges makes dest hold the tree by replacing only the entries that differ
// from have, a current snapshot of dest. Nothing else may write to dest, and its
// parent must be the caller's own.
//
// New entries are made durable beside dest and then renamed into it. After a crash,
// EndRestores undoes the renames. After any error but ErrPartlyRestored, dest is
// unchanged. Restore handles the cases that this refuses, such as a dest with ACLs
// or set-id bits, or one that mostly differs.
func (s *Store) RestoreChanges(ctx context.Context, have SnapshotResult, tree Digest, dest string, o ChangeOptions) error {
	release, err := s.enter(ctx)
	if err != nil {
		return err
	}
	defer release()
	defer s.session()()
	s.hit(tree, roleDir)
	c := changeSet{planner: planner{store: s}, dest: filepath.Clean(dest), opt: o, rename: unix.Renameat}
	if err := c.restore(ctx, have, tree); err != nil {
		return fmt.Errorf("restore changes to %s: %w", dest, err)
	}
	return nil
}

// changeSet is one RestoreChanges.
type changeSet struct {
	planner
	dest   string
	opt    ChangeOptions
	rename func(fromDir int, from string, toDir int, to string) error
}

func (c *changeSet) restore(ctx context.Context, have SnapshotResult, tree Digest) error {
	plan, err := c.compare(ctx, have, tree)
	if err != nil {
		return err
	}
	stage := filepath.Join(filepath.Dir(c.dest), besideName(c.dest)+rand.Text()+stageSuffix)
	if err = c.fill(ctx, stage); err == nil {
		err = c.apply(plan, stage)
	}
	if err := RemoveTree(stage); err != nil { // EndRestores tries again
		c.store.log.Warn("replaced files not removed", "error", err)
	}
	return err
}

func (c *changeSet) compare(ctx context.Context, have SnapshotResult, tree Digest) (*dirPlan, error) {
	if have.UnstableTotal+have.DroppedTotal+have.DroppedXattrsTotal > 0 {
		return nil, fmt.Errorf("the snapshot does not describe all of the directory: %w", errors.ErrUnsupported)
	}
	from, fromErr := c.store.Lookup(ctx, have.Tree, "")
	to, toErr := c.store.Lookup(ctx, tree, "")
	names, pathErr := splitPath(c.opt.Path)
	if err := errors.Join(fromErr, toErr, pathErr, c.store.apart(c.dest)); err != nil {
		return nil, err
	}
	c.relinkAll = len(names) > 0 // a restored path shares no file with the rest
	c.thorough = c.relinkAll || have.TreeStats.Skipped > 0
	plan, err := c.plan(ctx, from, to, names)
	if err != nil {
		return nil, err
	}
	// Restore needs no renames and fills the stat cache, so it is faster for most of a tree.
	const few = 1000
	switch entries, err := c.survey(ctx); {
	case err != nil:
		return nil, err
	case entries > max(few, (have.Files+have.Dirs+have.Symlinks)/2):
		return nil, fmt.Errorf("most entries differ: %w", errors.ErrUnsupported)
	case len(c.relink) == 0 || c.relinkAll:
		return plan, nil
	}
	c.thorough = true // the other names of a new hard link can be anywhere
	return c.plan(ctx, from, to, names)
}

// fill writes the new entries to the stage, durably.
func (c *changeSet) fill(ctx context.Context, stage string) error {
	tree, err := c.store.PutDirectory(ctx, &Directory{Entries: c.staged})
	if err != nil {
		return err
	}
	temp := filepath.Join(stage, "temp")
	for _, dir := range []string{stage, temp, filepath.Join(stage, stageOld)} {
		if err := os.Mkdir(dir, 0o700); err != nil {
			return err
		}
	}
	r := newRestorer(ctx, c.store, RestoreOptions{UID: c.opt.UID, GID: c.opt.GID, CloneFrom: c.dest}, Entry{Type: TypeDir, Mode: 0o700, Digest: tree})
	r.origins = c.origins
	return r.run(temp, filepath.Join(stage, stageNew))
}

func (c *changeSet) apply(plan *dirPlan, stage string) error {
	err := savePlan(stage, plan)
	if err == nil {
		err = (&swapper{to: sideNew, rename: c.rename}).run(plan, stage, c.dest)
	}
	if err == nil {
		if err := dropPlan(stage); err != nil {
			return errors.Join(ErrPartlyRestored, err)
		}
		return nil
	}
	if undoErr := undoStage(stage, c.dest); undoErr != nil {
		// The plan must not be undone after later writes.
		return errors.Join(ErrPartlyRestored, err, undoErr, dropPlan(stage))
	}
	return err
}
