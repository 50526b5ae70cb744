// Package chipmemory remembers a runner's chips across its restarts. Without it, a runner that
// starts before its driver would look like one that can never run a command with chips.
package chipmemory

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"sync"
	"time"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	// Life is how long a missing chip is remembered.
	Life = 7 * 24 * time.Hour
	// refresh is how often the record of chips that are present is written again.
	refresh = time.Hour
	metaKey = "known-chips"
)

// Journal stores the record.
type Journal interface {
	Meta(ctx context.Context, key string) (string, error)
	SetMeta(ctx context.Context, values map[string]string) error
}

// group says when a number of chips of one kind and model were last present. A model has one for each number.
type group struct {
	Kind  string    `json:"kind"`
	Model string    `json:"model"`
	Count uint32    `json:"count"`
	Seen  time.Time `json:"seen"`
}

// Memory is safe for concurrent use.
type Memory struct {
	Journal Journal

	mu      sync.Mutex
	loaded  bool
	unsaved bool
	groups  []group
}

// Missing notes the chips that are present, and returns the remembered ones beyond those.
// After a failure of the journal, the next call tries again.
func (m *Memory) Missing(ctx context.Context, now time.Time, present []*skerryv1.ChipGroup) (missing []*skerryv1.ChipGroup) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.load(ctx) {
		return nil
	}
	m.groups = slices.DeleteFunc(m.groups, func(g group) bool { return now.Sub(g.Seen) > Life })
	for _, p := range present {
		m.note(group{Kind: p.GetKind(), Model: p.GetModel(), Count: p.GetCount(), Seen: now})
	}
	m.save(ctx)
	slices.SortStableFunc(m.groups, func(a, b group) int { return cmp.Compare(b.Count, a.Count) })
	for _, g := range m.groups {
		isModel := func(other *skerryv1.ChipGroup) bool { return other.GetKind() == g.Kind && other.GetModel() == g.Model }
		var found uint32
		if at := slices.IndexFunc(present, isModel); at >= 0 {
			found = present[at].GetCount()
		}
		if g.Count > found && !slices.ContainsFunc(missing, isModel) {
			missing = append(missing, &skerryv1.ChipGroup{Kind: g.Kind, Model: g.Model, Count: g.Count - found})
		}
	}
	return missing
}

// Forget erases the record, before a Memory has read it.
func Forget(ctx context.Context, j Journal) error {
	if text, err := j.Meta(ctx, metaKey); text == "" || err != nil {
		return err
	}
	return j.SetMeta(ctx, map[string]string{metaKey: ""})
}

func (m *Memory) load(ctx context.Context) bool {
	if m.loaded {
		return true
	}
	text, err := m.Journal.Meta(ctx, metaKey)
	if err != nil {
		return false
	}
	if json.Unmarshal([]byte(text), &m.groups) != nil { // there is no record yet
		m.groups = nil
	}
	m.loaded = true
	return true
}

func (m *Memory) note(present group) {
	at := slices.IndexFunc(m.groups, func(g group) bool {
		return g.Kind == present.Kind && g.Model == present.Model && g.Count == present.Count
	})
	if at < 0 {
		at = len(m.groups)
		m.groups = append(m.groups, group{})
	}
	if present.Seen.Sub(m.groups[at].Seen) > refresh {
		m.groups[at] = present
		m.unsaved = true
	}
}

func (m *Memory) save(ctx context.Context) {
	if !m.unsaved {
		return
	}
	text, err := json.Marshal(m.groups)
	m.unsaved = err != nil || m.Journal.SetMeta(ctx, map[string]string{metaKey: string(text)}) != nil
}
