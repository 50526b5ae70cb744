package workspace

import (
	"context"
	"errors"
	"fmt"
	"os"

	"skerry.internal/cas"
	"skerry.internal/proto/ids"
)

// Scratch is the host path of the directory beside the tree that Config.Scratch
// gives; ResetScratch makes it.
func (w *Workspace) Scratch() string { return w.dir + "/scratch" }

// ResetScratch makes the scratch directory anew, empty and the agent's.
func (w *Workspace) ResetScratch() error {
	if err := w.DropScratch(); err != nil {
		return err
	}
	if err := os.Mkdir(w.Scratch(), 0o700); err != nil || w.UID < 0 {
		return err
	}
	return os.Lchown(w.Scratch(), w.UID, w.GID)
}

// DropScratch removes it.
func (w *Workspace) DropScratch() error { return cas.RemoveTree(w.Scratch()) }

// Fill makes the directory what the tree in the store has, and commits nothing.
// The caller holds the lane, or nobody else knows the workspace yet.
func (w *Workspace) Fill(ctx context.Context, tree cas.Digest) error {
	return w.restoreAll(ctx, tree)
}

// Shown tells whether there is a directory.
func (w *Workspace) Shown() bool {
	_, err := os.Lstat(w.Tree())
	return err == nil
}

// Clear removes the directory's content from the disk; the store keeps what was
// committed. The caller sees to it that nothing uses it.
func (w *Workspace) Clear() error {
	return errors.Join(cas.RemoveTree(w.Tree()), cas.RemoveTree(w.home()), w.DropScratch())
}

// Remove forgets a workspace: its directory, its head and its record, the record
// last, so that a crash leaves it to be done again. Nothing may use it. It is no
// error when there is none.
func (m *Manager) Remove(ctx context.Context, id string) error {
	if _, err := ids.Parse(m.cfg.Kind, id); err != nil {
		return fmt.Errorf("remove workspace: %w", err)
	}
	m.mu.Lock()
	delete(m.open, id)
	m.mu.Unlock()
	m.store.Untrack(ctx, id)
	if err := cas.RemoveTree(m.dir + "/" + id); err != nil {
		return fmt.Errorf("remove workspace %s: %w", id, err)
	}
	if err := m.store.DeleteHead(ctx, id); err != nil && !errors.Is(err, cas.ErrNotFound) {
		return fmt.Errorf("remove workspace %s: %w", id, err)
	}
	return m.journal.DeleteWorkspace(ctx, id)
}
