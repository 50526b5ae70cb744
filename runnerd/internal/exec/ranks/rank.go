package ranks

import (
	"context"
	"sync"

	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/exec/gang"
	"skerry.internal/runnerd/internal/exec/live"
	"skerry.internal/runnerd/internal/exec/supervised"
	"skerry.internal/sandbox/supervisor"
)

// rank is an execution's part in a gang, and its live.Gate.
type rank struct {
	*live.Queue
	gangs  *Gangs
	x      *live.Execution
	runner string
	// follows and of are set unless it is rank 0.
	follows bool
	of      *skerryv1.RankOf

	mu      sync.Mutex
	now     rankState
	changed chan struct{}

	reading sync.Mutex
	reader  *supervisor.LogReader
}

type rankState struct {
	// head is set for rank 0 of a gang of several, once it is loaded.
	head *gang.Head
	// turn: its turn in the workspace has come.
	turn bool
	// placed: it may hold devices and a slot. withdrawals counts the ends of that.
	placed      bool
	withdrawals int
	// host is set while it is ready, and hosts once it may start.
	host  *skerryv1.RankHost
	hosts []*skerryv1.RankHost
	// exit is set when its command has ended, which is before its record is terminal.
	exit *supervisor.Exit
}

// rankOf returns nil if x is nil or no rank.
func rankOf(x *live.Execution) *rank {
	if x == nil {
		return nil
	}
	switch gate := x.Plan.Gate.(type) {
	case *rank:
		return gate
	case *leader:
		return gate.rank
	}
	return nil
}

// get returns the state, and a channel that its next change closes.
func (r *rank) get() (rankState, <-chan struct{}) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.now, r.changed
}

func (r *rank) update(change func(*rankState)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	change(&r.now)
	close(r.changed)
	r.changed = make(chan struct{})
}

// await returns false if ctx ends before the condition holds.
func (r *rank) await(ctx context.Context, holds func(rankState) bool) (rankState, bool) {
	for {
		s, changed := r.get()
		if holds(s) {
			return s, true
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return s, false
		}
	}
}

func (r *rank) dir() string { return Dir(r.gangs.cfg.Dir, r.x.ID) }

// launch returns the execution's Launch with the hosts of all ranks.
func (r *rank) launch() live.Launch {
	s, _ := r.get()
	l, place := r.x.Launch, *r.x.Launch.Rank
	place.Hosts = s.hosts
	l.Rank = &place
	return l
}

// stop ignores a repeated order, unless it kills.
func (r *rank) stop(stop supervised.Stop) {
	if first := r.x.Process.Mark(stop); first || stop.Kill {
		r.gangs.Announce()
		r.x.Process.Stop(r.gangs.cfg.Open, stop)
	}
}
