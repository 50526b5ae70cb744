package toolhost

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"skerry.internal/cas"
	"skerry.internal/runnerd/internal/exec/supervised"
)

// ownedDir has an empty file for each worker of a workspace, since a worker's id is a hash.
func (h *Host) ownedDir(workspace string) string { return filepath.Join(h.cfg.Dir, "owned", workspace) }

func (h *Host) recordOwner(key Key) error {
	dir := h.ownedDir(key.Workspace)
	return errors.Join(os.MkdirAll(dir, 0o700), os.WriteFile(filepath.Join(dir, key.id()), nil, 0o600))
}

// StateDirs lists the host directories of a workspace's workers.
func (h *Host) StateDirs(workspace string) (dirs []string, err error) {
	owned, err := os.ReadDir(h.ownedDir(workspace))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	for _, e := range owned {
		dirs = append(dirs, filepath.Join(h.cfg.Dir, "state", e.Name()))
	}
	return dirs, err
}

// Erase stops a workspace's workers and removes their state.
func (h *Host) Erase(ctx context.Context, workspace string) error {
	dirs, err := h.StateDirs(workspace)
	if err != nil {
		return err
	}
	for _, dir := range dirs {
		if err := h.stopWorker(ctx, filepath.Base(dir)); err != nil {
			return err
		}
		if err := cas.RemoveTree(dir); err != nil {
			return err
		}
	}
	return os.RemoveAll(h.ownedDir(workspace))
}

func (h *Host) stopWorker(ctx context.Context, id string) error {
	h.mu.Lock()
	w := h.workers[id]
	h.mu.Unlock()
	if w == nil {
		return nil
	}
	if err := w.process.TryStop(ctx, supervised.Stop{Reason: "the workspace was deleted"}); err != nil {
		return err
	}
	select {
	case <-w.exited:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
