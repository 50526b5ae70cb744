package imagestore

import (
	"crypto/rand"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"strings"

	"connectrpc.com/connect"
	"github.com/google/renameio/v2"

	"skerry.internal/internal/linux/layer"
	"skerry.internal/proto/problem"
	"skerry.internal/runnerd/internal/disk/cleaners"
)

// retiredInfix is in the name of a tree that has lost files. It stays while its subject is held, because instances may have it mounted.
const retiredInfix = ".retired"

// errCleaned is the error for a tree that has lost files while it was made.
func errCleaned() error {
	return problem.New(connect.CodeDataLoss, problem.StoreFailed, "retry, and ask the operator to exclude data_dir from scratch cleaners",
		"files of the image were deleted on the runner while it was unpacked").Retry()
}

func (t tree) retired() bool { return strings.Contains(t.name, retiredInfix) }

// countBeside counts the root of a tree, and the files beside it that a mount needs or that guard it.
func countBeside(s *cleaners.Seal, dir string) (n int64, _ error) {
	entries, err := s.List(dir)
	for _, e := range entries {
		if strings.HasPrefix(e.Name(), rootDir) || e.Name() == layer.CanaryFile {
			n++
		}
	}
	return n, err
}

// countNew returns the Entries of a tree that was just filled.
func countNew(dir string) (int64, error) {
	below, err := new(cleaners.Seal).Count(filepath.Join(dir, rootDir))
	beside, besideErr := countBeside(new(cleaners.Seal), dir)
	return below + beside, errors.Join(err, besideErr)
}

// intact reports whether a tree is ready and has all its files. It retires one that has lost some.
func (t *trees) intact(dir string) (found tree, ok bool) {
	t.mu.Lock()
	found, ok = t.ready[dir]
	t.mu.Unlock()
	if !ok {
		return found, false
	}
	ok, err := found.files.Intact(&t.watcher, func(s *cleaners.Seal) (bool, error) { return t.verify(s, dir, found) })
	if err != nil { // it proves no loss, and the disk has its own probe
		t.log.Warn("an unpacked image was not checked", "dir", dir, "err", err)
		return found, true
	}
	if !ok && t.retire(dir, found) {
		t.damaged.Add(1)
		t.log.Error("an unpacked image has lost files; exclude data_dir from scratch cleaners", "dir", dir)
		t.checkHeld() // a repair of the pool would hide that they have lost files too
	}
	return found, ok
}

func (t *trees) checkHeld() {
	for dir, e := range t.all() {
		if !e.retired() && t.holds.has(e.subject()) {
			t.intact(dir)
		}
	}
}

func (t *trees) verify(s *cleaners.Seal, dir string, e tree) (bool, error) {
	below, err := s.Count(filepath.Join(dir, rootDir))
	changed := s.Changed
	beside, besideErr := countBeside(s, dir)
	if err := errors.Join(err, besideErr); err != nil {
		return false, err
	}
	if e.Entries == 0 {
		// A release recorded only the entries of the archive, not all of which become files.
		info, _ := os.Stat(filepath.Join(dir, infoFile))
		if info == nil || changed.Unix() <= 0 || changed.After(info.ModTime()) && (below < e.Size.Inodes || e.Size.Inodes == 0) {
			return false, nil
		}
		t.adopt(dir, below+beside)
	}
	if below+beside < e.Entries {
		return false, nil
	}
	if e.Pooled == 0 || !strings.HasSuffix(e.name, stubsSuffix) {
		return true, nil
	}
	return e.area.pool.Complete(filepath.Join(dir, listFile), s.List)
}

// adopt records the Entries of a release's tree.
func (t *trees) adopt(dir string, entries int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if e, ok := t.ready[dir]; ok {
		e.Entries = entries
		t.ready[dir] = e
		data, _ := json.Marshal(e.treeInfo)                                                          // it has only numbers and text
		_ = renameio.WriteFile(filepath.Join(dir, infoFile), data, 0o600, renameio.WithTempDir(dir)) // else the next daemon counts again
	}
}

// retire frees a tree's name. It returns false if another caller has done that.
func (t *trees) retire(dir string, old tree) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.ready[dir].files != old.files {
		return false
	}
	delete(t.ready, dir)
	old.name += retiredInfix + rand.Text()
	aside := filepath.Join(old.area.dir, old.name)
	_ = os.Rename(dir, aside) // if it is still there, create moves it away
	t.ready[aside] = old
	return true
}

// restUnused frees watches for the trees in use.
func (t *trees) restUnused() {
	for _, e := range t.all() {
		if t.watcher.Crowded() && !t.holds.has(e.subject()) {
			e.files.Rest()
		}
	}
}
