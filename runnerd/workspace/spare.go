package workspace

import (
	"context"
	"os"
	"path/filepath"
	"strconv"

	"skerry.internal/cas"
	"skerry.internal/runnerd/journal"
)

// Spare makes empty directories, which the next start removes.
//
// Deprecated: no workspace is made from one.
type Spare struct {
	parent string
	uids   journal.UIDRange
}

// newSpare removes the spare that an earlier release left in the data directory.
func newSpare(workspaces string, j *journal.Journal, cfg Config) (*Spare, error) {
	s := &Spare{parent: filepath.Join(filepath.Dir(workspaces), "prepared_"+filepath.Base(workspaces)),
		uids: journal.UIDRange{Journal: j, First: cfg.FirstUID, Count: cfg.UIDs}}
	return s, cas.RemoveTree(s.parent)
}

// Make returns an empty tree and its owner: the next agent's uid, or -1 if the daemon is not root.
func (s *Spare) Make(ctx context.Context) (tree string, uid int, err error) {
	uid = -1
	if s.uids.Count > 0 {
		next, err := s.uids.Next(ctx)
		if err != nil {
			return "", 0, err
		}
		uid = int(next)
	}
	dir := directory{path: filepath.Join(s.parent, strconv.Itoa(uid)), uid: uid, owner: func() (int, int) { return uid, uid }}
	if err := os.MkdirAll(dir.path, 0o711); err != nil {
		return "", 0, err
	}
	return dir.Tree(), uid, dir.MakeTree()
}

// Created returns false, because no tree of Make becomes a workspace.
func (s *Spare) Created(string) (tree string, ok bool) { return "", false }
