package workspace

import (
	"context"
	"errors"
	"math"
	"strings"

	"skerry.internal/cas"
	"skerry.internal/runnerd/journal"
)

// OfAgent lists the ids of an agent's workspaces, including branches.
func (m *Manager) OfAgent(agent string) (ids []string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for id, w := range m.open {
		if w.Agent == agent {
			ids = append(ids, id)
		}
	}
	return ids
}

// IsBranch reports whether name is the branch of a workspace under an epoch, or
// under any for epoch 0.
func IsBranch(name, id string, epoch uint64) bool {
	return name == branchName(id, epoch) || epoch == 0 && strings.HasPrefix(name, id+"@")
}

// Erase removes one epoch of a workspace, or all of it for epoch 0. The caller has
// fenced that epoch and waited for its writers. It can be repeated.
func (m *Manager) Erase(ctx context.Context, id string, epoch uint64) error {
	ctx = context.WithoutCancel(ctx)
	if epoch == 0 {
		m.erased.Store(id, uint64(math.MaxUint64))
	} else if m.erasedThrough(id) < epoch {
		m.erased.Store(id, epoch)
	}
	others, err := m.deleteBranches(ctx, id, epoch)
	w := m.Open(id)
	if err != nil || epoch != 0 && w != nil && w.Epoch() != epoch {
		return err
	}
	if head, err := m.store.Head(ctx, id); err == nil && epoch != 0 && head.Epoch > epoch {
		return nil // a later epoch that the journal does not record
	}
	if w == nil || others == 0 {
		m.owners.records.Delete(id)
		return m.Remove(ctx, id)
	}
	// Earlier branches are found through the record, so it stays, fenced and empty.
	m.store.Untrack(ctx, id)
	if err := m.store.DeleteHead(ctx, id); err != nil && !errors.Is(err, cas.ErrNotFound) {
		return err
	}
	w.mu.Lock()
	w.head, w.last = cas.Head{}, cas.Commit{}
	w.mu.Unlock()
	return errors.Join(w.Clear(), w.MakeTree())
}

// deleteBranches deletes the heads that were set aside, and counts those that stay.
func (m *Manager) deleteBranches(ctx context.Context, id string, epoch uint64) (others int, err error) {
	heads, err := m.store.Heads(ctx)
	for _, h := range heads {
		if IsBranch(h.Name, id, epoch) {
			err = errors.Join(err, m.store.DeleteHead(ctx, h.Name))
		} else if IsBranch(h.Name, id, 0) {
			others++
		}
	}
	return others, err
}

func (m *Manager) erasedThrough(id string) uint64 {
	known, _ := m.erased.Load(id)
	epoch, _ := known.(uint64)
	return epoch
}

// ensure keeps a call that was in flight during an erasure from creating the workspace again.
func (m *Manager) ensure(ctx context.Context, id, agent string, epoch uint64) (journal.Workspace, error) {
	if through := m.erasedThrough(id); through > 0 && epoch <= through {
		return journal.Workspace{}, journal.ErrNotFound
	}
	// A new agent's uid comes from the cluster. Ask before load takes mu, and before a record needs it at the next start.
	if m.cfg.UIDs > 0 {
		if _, _, err := m.cfg.AgentUID(ctx, agent); err != nil {
			return journal.Workspace{}, err
		}
	}
	return m.journal.EnsureWorkspace(ctx, id, agent, epoch)
}
