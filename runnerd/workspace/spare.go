package workspace

import (
	"context"
	"crypto/rand"
	"errors"
	"os"
	"path/filepath"
	"sync"

	"skerry.internal/cas"
	"skerry.internal/runnerd/journal"
)

// Spare is an empty directory that becomes the next new agent's workspace, so that its
// sandbox can be prepared before the agent is known.
type Spare struct {
	parent string
	uids   journal.UIDRange
	// created maps the id of a workspace that this process created to the former path
	// of its tree, or to "" if it did not get the spare.
	created sync.Map

	mu  sync.Mutex
	dir directory // no path: there is none
}

func newSpare(workspaces string, j *journal.Journal, cfg Config) (*Spare, error) {
	s := &Spare{parent: filepath.Join(filepath.Dir(workspaces), "prepared_"+filepath.Base(workspaces)),
		uids: journal.UIDRange{Journal: j, First: cfg.FirstUID, Count: cfg.UIDs}}
	return s, cas.RemoveTree(s.parent)
}

// Make returns the spare tree and its owner, who is -1 if the daemon is not root.
// No two directories ever have the same path, so a sandbox cannot mount a later one.
func (s *Spare) Make(ctx context.Context) (tree string, uid int, err error) {
	if uid = -1; s.uids.Count > 0 {
		next, err := s.uids.Next(ctx)
		if err != nil {
			return "", 0, err
		}
		uid = int(next)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.dir.path != "" && s.dir.uid == uid {
		return s.dir.Tree(), uid, nil
	}
	s.drop()
	dir := directory{path: filepath.Join(s.parent, rand.Text()), uid: uid, owner: func() (int, int) { return uid, uid }}
	if err := errors.Join(os.MkdirAll(dir.path, 0o711), dir.MakeTree()); err != nil {
		return "", 0, errors.Join(err, cas.RemoveTree(dir.path))
	}
	s.dir = dir
	return dir.Tree(), uid, nil
}

// Created reports, once, that this process created a workspace. tree is the result of
// Make that became its tree, if any.
func (s *Spare) Created(id string) (tree string, ok bool) {
	v, ok := s.created.LoadAndDelete(id)
	tree, _ = v.(string)
	return tree, ok
}

// offer gives the spare to a workspace that has no directory yet, if it is for that user.
func (s *Spare) offer(id string, to directory) {
	if _, err := os.Lstat(to.path); !errors.Is(err, os.ErrNotExist) {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	tree := ""
	if s.dir.path != "" && s.dir.uid == to.uid && os.Rename(s.dir.path, to.path) == nil {
		tree, s.dir = s.dir.Tree(), directory{}
	}
	s.created.Store(id, tree)
}

func (s *Spare) drop() {
	if s.dir.path != "" {
		_ = cas.RemoveTree(s.dir.path) // the next start tries again
		s.dir = directory{}
	}
}
