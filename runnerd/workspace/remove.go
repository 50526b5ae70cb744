package workspace

import (
	"context"
	"errors"
	"fmt"

	"skerry.internal/cas"
	"skerry.internal/proto/ids"
)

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
