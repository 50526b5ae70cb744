package links

import (
	"context"
	"fmt"
	"maps"
	"sync"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/base/input"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// maxDamagedCopies limits what one runner can make the leader remember.
const maxDamagedCopies = 1 << 17

// Damage is what runners last reported of damage in their stores. It outlives their
// links, but is not replicated: a new leader asks again. A nil Damage reports nothing.
type Damage struct {
	mu       sync.RWMutex
	byRunner map[string]*damageReport
}

type damageReport struct {
	revision, objects uint64
	copies            map[CopyID]*skerryv1.DamagedCopy
	images            int
	stuck             string
}

// CopyID names a copy as in DamagedCopy.
type CopyID struct{ Kind, ID string }

// Damaged is a copy that is not repaired yet. Its methods accept nil, an intact one.
type Damaged struct {
	Runner, What string
	HistoryOnly  bool
	// Stuck is why the repair has failed so far, or "" during the first attempt.
	Stuck string
}

// String describes the damage and the state of its repair.
func (d *Damaged) String() string {
	switch {
	case d == nil:
		return ""
	case d.Stuck == "":
		return fmt.Sprintf("runner %q has damage in %s, and a repair is in progress", d.Runner, d.What)
	}
	return fmt.Sprintf("runner %q has damage in %s, and %s", d.Runner, d.What, d.Stuck)
}

// Final reports whether a repair was attempted and has failed.
func (d *Damaged) Final() bool { return d != nil && d.Stuck != "" }

// Refresh asks a runner for its report and remembers it. An older runner has none.
func (s *Damage) Refresh(ctx context.Context, l *Link) (*skerryv1.ListDamageResponse, error) {
	if s == nil || l == nil {
		return nil, nil
	}
	res, err := l.Repair.ListDamage(ctx, connect.NewRequest(&skerryv1.ListDamageRequest{}))
	if connect.CodeOf(err) == connect.CodeUnimplemented {
		res, err = connect.NewResponse(&skerryv1.ListDamageResponse{}), nil
	}
	if err != nil {
		return nil, fmt.Errorf("list damage on %s: %w", l.Name, err)
	}
	s.record(l.Name, res.Msg)
	return res.Msg, nil
}

func (s *Damage) record(runner string, msg *skerryv1.ListDamageResponse) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if msg.GetRevision() == 0 {
		delete(s.byRunner, runner)
		return
	}
	r := &damageReport{revision: msg.GetRevision(), objects: msg.GetTotalObjects(), copies: map[CopyID]*skerryv1.DamagedCopy{}}
	for _, c := range msg.GetCopies()[:min(len(msg.GetCopies()), maxDamagedCopies)] {
		id := CopyID{input.Clip(c.GetKind(), input.MaxDigest), input.Clip(c.GetId(), input.MaxDigest)}
		if id.Kind == skerryv1.CopyImage {
			r.images++
		}
		if known := r.copies[id]; known == nil || known.GetHistoryOnly() {
			r.copies[id] = &skerryv1.DamagedCopy{HistoryOnly: c.GetHistoryOnly(), What: input.Clip(c.GetWhat(), input.MaxDigest)}
		}
	}
	if old := s.byRunner[runner]; old != nil && old.revision == r.revision {
		r.stuck = old.stuck
	}
	if s.byRunner == nil {
		s.byRunner = map[string]*damageReport{}
	}
	s.byRunner[runner] = r
}

// SetStuck records why the damage of a report could not be repaired.
func (s *Damage) SetStuck(runner string, revision uint64, why string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if r := s.byRunner[runner]; r != nil && r.revision == revision {
		r.stuck = input.Clip(why, input.MaxLabelText)
	}
}

// Retain forgets the reports of all other runners.
func (s *Damage) Retain(keep func(runner string) bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.byRunner, func(runner string, _ *damageReport) bool { return !keep(runner) })
}

func (s *Damage) read(runner string, f func(*damageReport)) {
	if s == nil {
		return
	}
	s.mu.RLock()
	defer s.mu.RUnlock()
	if r := s.byRunner[runner]; r != nil {
		f(r)
	}
}

// Revision returns that of a runner's report, or 0 if it has no damage.
func (s *Damage) Revision(runner string) (revision uint64) {
	s.read(runner, func(r *damageReport) { revision = r.revision })
	return revision
}

// Of returns the damage of one copy, or nil.
func (s *Damage) Of(runner, kind, id string) (d *Damaged) {
	s.read(runner, func(r *damageReport) {
		if c := r.copies[CopyID{kind, id}]; c != nil {
			d = &Damaged{Runner: runner, What: c.GetWhat(), HistoryOnly: c.GetHistoryOnly(), Stuck: r.stuck}
		}
	})
	return d
}

// OfRunner sums up a runner's damage, or returns nil.
func (s *Damage) OfRunner(runner string) (d *Damaged) {
	s.read(runner, func(r *damageReport) {
		d = &Damaged{Runner: runner, What: fmt.Sprintf("%d of its objects", r.objects), Stuck: r.stuck}
		if r.images > 0 {
			d.What += fmt.Sprintf(" and %d of its images", r.images)
		}
	})
	return d
}

// Copies lists the damaged copies by runner.
func (s *Damage) Copies() map[string][]CopyID {
	if s == nil {
		return nil
	}
	s.mu.RLock()
	defer s.mu.RUnlock()
	all := map[string][]CopyID{}
	for runner, r := range s.byRunner {
		for id := range r.copies {
			all[runner] = append(all[runner], id)
		}
	}
	return all
}
