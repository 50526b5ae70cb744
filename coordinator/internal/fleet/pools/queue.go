package pools

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/base/rpcerr"
	"skerry.internal/coordinator/internal/base/task"
	"skerry.internal/coordinator/internal/exec/routing"
	"skerry.internal/coordinator/internal/fleet/links"
	"skerry.internal/coordinator/state"
	"skerry.internal/internal/api/ending"
	"skerry.internal/proto/ids"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// phase is how far a held execution has come.
type phase int

const (
	waiting phase = iota
	// changing: one goroutine is sending or ending it.
	changing
	// unverified: its pilot may or may not have received it.
	unverified
	sent
	// closed: the storage runner has its final record.
	closed
)

// entry is a held execution. mu guards the fields after storage.
type entry struct {
	*skerryv1.Held
	storage string

	phase phase
	pilot string
	// foreground: its submitter has asked to wait for its end. A later leader does not know that.
	foreground bool
	// finished: it has ended on its pilot, and takes no capacity.
	finished bool
	// attended: its submitter still waits, and gets a refusal as an error.
	attended bool
	refusal  error
	// parked: the last plan could not send it immediately. pool is what it waits for,
	// unless obstacle says otherwise.
	parked   bool
	pool     string
	obstacle wait
	// ahead is the waiting execution of its workspace that it follows, or "".
	ahead string
	// misfits are pilots that started after it and could not serve it, or permanent runners that have refused it.
	misfits map[string]bool
	// refusals has the errors of those permanent runners, oldest first.
	refusals []runnerRefusal
	// position counts from 1, and is 0 if it is unknown.
	position int
	// choices are the permanent runners for it, as last surveyed.
	choices *choices
	// image is the name of its image, once that has been read. supply is the last attempt to bring it to a runner, or nil.
	image  string
	supply *imageSupply
}

// wish is the demand of a call that cannot be held.
type wish struct {
	entry
	// since is the first call of Summon, and asked the last call.
	since, asked time.Time
}

// queue mirrors the held executions of all runners. Only the leader changes
// them, so it reads them once per link.
type queue struct {
	links   links.Directory
	loading task.KeyLock // by storage runner
	copying task.KeyLock // by execution

	mu      *monitor
	entries map[string]*entry
	loaded  map[string]*links.Link
	wishes  map[string]*wish // by workspace
	// unlisted has the unfinished entries that their runner no longer listed when it reconnected, until they are checked.
	unlisted map[string]*entry
	// instancePools has the pool that the last plan chose for each demand.
	instancePools map[string]string
}

// open returns a storage runner's link, once its executions are in the mirror.
func (q *queue) open(ctx context.Context, storage string) (*links.Link, error) {
	if l := q.links.Open(storage); l != nil && q.mirrors(l) {
		return l, nil
	}
	unlock, err := q.loading.Lock(ctx, storage)
	if err != nil {
		return nil, err
	}
	defer unlock()
	l := q.links.Open(storage)
	if l == nil {
		return nil, rpcerr.Unreachable(storage)
	}
	if q.mirrors(l) {
		return l, nil
	}
	all, err := listHeld(ctx, l)
	if err != nil {
		return nil, targetOf(l).Failure(ctx, err, routing.Reads)
	}
	q.mu.update(func() {
		q.noteUnlisted(l.Name, all)
		q.merge(l, all)
	})
	return l, nil
}

func (q *queue) mirrors(l *links.Link) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.loaded[l.Name] == l
}

// hasRead reports whether this leader has read a runner's held executions, over any link.
func (q *queue) hasRead(runner string) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.loaded[runner] != nil
}

// holds reports whether a connected permanent runner can hold executions.
func (q *queue) holds(runner string) bool {
	l := q.links.Open(runner)
	return l != nil && !l.IsPilot && l.Inventory().Scheduling != nil
}

// journalOf returns the runner that holds a workspace's new executions.
func journalOf(view state.Reader, ws *raftlogv1.Workspace) string {
	if view.PoolRunner(ws.GetRunner()) {
		return ws.GetHome()
	}
	return state.HomeOf(ws)
}

func targetOf(l *links.Link) routing.Target {
	return routing.Target{Link: l, Workspace: &raftlogv1.Workspace{Runner: l.Name}}
}

func listHeld(ctx context.Context, l *links.Link) (map[string]*skerryv1.Held, error) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	all := map[string]*skerryv1.Held{}
	for after := ""; ; {
		res, err := l.Held.ListHeld(ctx, connect.NewRequest(&skerryv1.ListHeldRequest{After: after}))
		if err != nil || len(res.Msg.GetHeld()) == 0 {
			return all, err
		}
		for _, h := range res.Msg.GetHeld() {
			all[h.GetId()], after = h, h.GetId()
		}
	}
}

// merge needs mu.
func (q *queue) merge(l *links.Link, all map[string]*skerryv1.Held) {
	q.loaded[l.Name] = l
	for id, e := range q.entries {
		if e.storage == l.Name && all[id] == nil {
			q.close(e)
		}
	}
	for id, h := range all {
		if parsed, err := ids.Parse(ids.Execution, id); err != nil || parsed.Runner() != l.Number {
			continue // a runner holds only its own
		}
		e := cmp.Or(q.entries[id], &entry{Held: h, storage: l.Name})
		if q.entries[id] = e; e.phase != changing && e.pilot != h.GetPilot() {
			if e.pilot, e.phase = h.GetPilot(), unverified; e.pilot == "" {
				e.phase = waiting
			}
		}
	}
}

// forget drops the executions of runners that were removed, or that no longer hold any. It needs mu.
func (q *queue) forget(view state.Reader) {
	for name, loaded := range q.loaded {
		runner, l := view.Runner(name), q.links.Get(name)
		downgraded := l != nil && l != loaded && !runner.GetStorageOnly() && l.Inventory().Scheduling == nil
		if runner == nil || downgraded {
			q.merge(&links.Link{Name: name}, nil)
			delete(q.loaded, name)
		}
	}
}

// close needs mu.
func (q *queue) close(e *entry) {
	e.phase = closed
	e.dropSupply()
	delete(q.entries, e.GetId())
}

// take reserves an entry that is in a phase.
func (q *queue) take(e *entry, from phase) (ok bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if ok = e.phase == from; ok {
		e.phase = changing
	}
	return ok
}

// release undoes take, unless the entry was closed meanwhile. pilot is "" for the runner that holds it: that
// stops holding what it accepts, and accepts it only once, so sending it again is safe.
func (q *queue) release(e *entry, to phase, pilot string) {
	q.mu.update(func() {
		switch {
		case e.phase == closed:
		case pilot != "":
			e.phase, e.pilot = to, pilot
		case to == sent:
			q.close(e)
		default:
			e.phase, e.pilot = waiting, ""
		}
	})
}

// end gives an entry a verdict if it is still in a phase. A nil verdict removes its record.
func (q *queue) end(ctx context.Context, e *entry, from phase, state string, verdict *skerryv1.Verdict) (ended bool, err error) {
	l, err := q.open(ctx, e.storage)
	if err != nil || from != changing && !q.take(e, from) {
		return false, err
	}
	_, err = l.Held.EndHeld(context.WithoutCancel(ctx), connect.NewRequest(&skerryv1.EndHeldRequest{ExecutionId: e.GetId(), State: state, Verdict: ending.Complete(verdict)}))
	q.mu.update(func() {
		if err == nil {
			q.close(e)
		} else if e.phase != closed {
			e.phase = from
		}
	})
	if err != nil {
		return false, targetOf(l).Failure(ctx, err, routing.Repeatable)
	}
	return true, nil
}

func (q *queue) cancel(ctx context.Context, e *entry, cause, reason string) (bool, error) {
	detail := "cancelled before it started"
	if reason != "" {
		detail += ": " + reason
	}
	return q.end(ctx, e, waiting, skerryv1.StateCancelled, ending.Mark(&skerryv1.Verdict{Kind: skerryv1.VerdictCancelled, Detail: detail}, cause))
}

func (q *queue) find(id string) *entry {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.entries[id]
}

// sorted lists the entries, oldest first. It needs mu.
func (q *queue) sorted() []*entry {
	return slices.SortedFunc(maps.Values(q.entries), func(a, b *entry) int { return cmp.Compare(a.GetId(), b.GetId()) })
}

// hasWork reports whether a pilot has a held execution of a workspace, or of any. It needs mu.
func (q *queue) hasWork(pilot, workspace string) bool {
	for _, e := range q.entries {
		if e.pilot == pilot && (workspace == "" || e.GetWorkspace() == workspace && !e.finished) {
			return true
		}
	}
	return false
}

// refuse ends a request that cannot start. A submitter that still waits gets the error,
// and no execution remains.
func (q *queue) refuse(ctx context.Context, e *entry, from phase, why error) error {
	verdict := &skerryv1.Verdict{Kind: skerryv1.VerdictStartFailed, Reason: problem.Of(why).GetReason(), Detail: describeError(why)}
	if problem.Of(why).GetRetryable() {
		ending.Mark(verdict, ending.NoCapacity)
	}
	q.mu.Lock()
	if e.attended && e.phase == from {
		e.refusal, verdict = why, nil
	}
	q.mu.Unlock()
	ended, err := q.end(ctx, e, from, skerryv1.StateFailed, verdict)
	if !ended {
		q.mu.update(func() { e.refusal = nil })
	}
	return err
}

// cancelUnsent returns when e is closed or certainly on a pilot.
func (q *queue) cancelUnsent(ctx context.Context, e *entry, cause, reason string) (cancelled bool, err error) {
	for now := waiting; ; {
		settled := q.mu.await(ctx, func() bool {
			now = e.phase
			return now != changing && (now != unverified || q.links.Get(e.pilot) == nil)
		})
		if !settled || now != waiting {
			return false, ctx.Err()
		}
		if cancelled, err = q.cancel(ctx, e, cause, reason); cancelled || err != nil {
			return cancelled, err
		}
	}
}
