package execution

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"skerry.internal/internal/api/everybody"
	"skerry.internal/proto/ids"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/exec/live"
	"skerry.internal/runnerd/journal"
)

// Queries reads the records of executions, finished or not.
type Queries struct {
	runner     string
	instances  *InstanceWork
	journal    *journal.Journal
	live       *live.Set
	logs       *Logs
	waitingFor func(*live.Execution) string
	now        func() time.Time
	open       context.Context //nolint:containedctx // ends when the engine stops
}

// Get gives the agent's execution as it is now. Another agent's is not found.
func (q *Queries) Get(ctx context.Context, agent, id string) (*skerryv1.Execution, error) {
	r, err := q.get(ctx, agent, id)
	return withOutputRef(r), err
}

func withOutputRef(r *skerryv1.Execution) *skerryv1.Execution {
	if parsed, invalid := ids.Parse(ids.Execution, r.GetId()); invalid == nil && outputBytes(r) > 0 {
		r.OutputRef = parsed.As(ids.Output).String()
	}
	return r
}

func (q *Queries) get(ctx context.Context, agent, id string) (*skerryv1.Execution, error) {
	if x := q.live.Find(id); x != nil {
		r := q.current(x)
		if r.Agent != agent {
			return nil, live.Missing(id)
		}
		if r.State == skerryv1.StateRunning {
			r.Stdout, r.Stderr = q.logs.output(id)
			askSupervisor(ctx, x, r)
		}
		return r, nil
	}
	r, err := q.journal.Execution(ctx, id)
	if errors.Is(err, journal.ErrNotFound) || (err == nil && r.Agent != agent) {
		return nil, live.Missing(id)
	}
	return r, err
}

// current returns x's record with what it waits for.
func (q *Queries) current(x *live.Execution) *skerryv1.Execution {
	r := x.Snapshot()
	if r.State == skerryv1.StateQueued && r.WaitingFor == "" {
		r.WaitingFor = q.waitingFor(x)
	}
	if r.State == skerryv1.StateQueued {
		r.Wants = x.Plan.Wants
		r.WaitPosition = cmp.Or(r.QueuePosition, uint32(x.Plan.Gate.Position()))
	}
	x.Plan.Group.Describe(r)
	return r
}

// Await waits until the execution is terminal, at most for d, and gives it.
func (q *Queries) Await(ctx context.Context, agent, id string, d time.Duration) (*skerryv1.Execution, error) {
	x := q.live.Find(id)
	if x == nil || d <= 0 {
		return q.Get(ctx, agent, id)
	}
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-x.Done:
		if r := x.Snapshot(); r.Agent == agent { // as the journal has it
			return withOutputRef(r), nil
		}
	case <-timer.C:
	case <-q.open.Done():
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	return q.Get(ctx, agent, id)
}

// AwaitEnd waits until the execution is terminal and gives it.
func (q *Queries) AwaitEnd(ctx context.Context, agent, id string) (*skerryv1.Execution, error) {
	if x := q.live.Find(id); x != nil {
		select {
		case <-x.Done:
		case <-q.open.Done():
			return nil, live.ShuttingDown()
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	return q.Get(ctx, agent, id)
}

// List gives the agent's executions, newest first, without their output text.
func (q *Queries) List(ctx context.Context, agent, state, before string, limit int) ([]*skerryv1.Execution, error) {
	// Running is not durable while it lasts: the journal has such records as queued.
	stored := state
	if state == skerryv1.StateRunning {
		stored = skerryv1.StateQueued
	}
	var all []*skerryv1.Execution
	for len(all) < limit {
		page, err := q.journal.List(ctx, agent, stored, before, limit)
		if err != nil {
			return nil, err
		}
		for _, r := range page {
			before = r.Id
			if x := q.live.Find(r.Id); x != nil {
				r = q.current(x)
			}
			if (state == "" || r.State == state) && r.RankOf == nil && len(all) < limit {
				all = append(all, withoutText(r))
			}
		}
		if len(page) < limit {
			break
		}
	}
	return all, nil
}

// Everybody gives outlines of all agents' executions that are queued or running,
// newest first.
func (q *Queries) Everybody(state, before string, limit int) []*skerryv1.Execution {
	var out []*skerryv1.Execution
	for _, x := range q.live.All() {
		r := q.current(x)
		if (state == "" || r.State == state) && (before == "" || r.Id < before) {
			out = append(out, skerryv1.Outline(r))
		}
	}
	slices.SortFunc(out, func(a, b *skerryv1.Execution) int { return strings.Compare(b.Id, a.Id) })
	return out[:min(len(out), limit)]
}

// Ended gives outlines of all agents' executions that ended in a state, newest first. A gang is listed without its ranks.
func (q *Queries) Ended(ctx context.Context, state, before string, limit int) ([]*skerryv1.Execution, error) {
	var all []*skerryv1.Execution
	for len(all) < limit {
		page, err := journal.ListEnded(ctx, q.journal, state, before, limit)
		if err != nil {
			return nil, err
		}
		for _, r := range page {
			before = r.Id
			if r.RankOf == nil && len(all) < limit {
				all = append(all, everybody.Ended(r))
			}
		}
		if len(page) < limit {
			break
		}
	}
	return all, nil
}

// Jobs gives the agent's executions of workloads as List does.
func (q *Queries) Jobs(ctx context.Context, agent, before string, limit int) ([]*skerryv1.Execution, error) {
	all, err := q.journal.Jobs(ctx, agent, before, limit)
	for i, r := range all {
		if x := q.live.Find(r.Id); x != nil {
			r = q.current(x)
		}
		all[i] = withoutText(r)
	}
	return all, err
}

func withoutText(r *skerryv1.Execution) *skerryv1.Execution {
	for _, o := range []*skerryv1.Output{r.Stdout, r.Stderr} {
		if o != nil {
			o.Text, o.OmittedBytes, o.CollapsedBytes = "", o.TotalBytes, 0
		}
	}
	return r
}

// Owner tells whose an execution is.
func (q *Queries) Owner(ctx context.Context, id string) (agent, workspace string, err error) {
	if x := q.live.Find(id); x != nil {
		r := x.Snapshot()
		return r.Agent, r.Workspace, nil
	}
	r, err := q.journal.Execution(ctx, id)
	if errors.Is(err, journal.ErrNotFound) {
		return "", "", live.Missing(id)
	}
	return r.GetAgent(), r.GetWorkspace(), err
}

// Oldest returns the age of an agent's oldest unfinished execution, and whether it has one.
func (q *Queries) Oldest(agent string) (age time.Duration, busy bool) {
	for _, x := range q.live.All() {
		if x.Agent == agent {
			age, busy = max(age, q.now().Sub(x.Accepted())), true
		}
	}
	return age, busy
}

// Recorded lists the ids of an agent's executions that match.
func (q *Queries) Recorded(ctx context.Context, agent string, match func(*skerryv1.Execution) bool) (ids []string, err error) {
	for before := ""; ; {
		page, err := q.journal.List(ctx, agent, "", before, erasePage)
		for _, r := range page {
			if before = r.GetId(); match(r) {
				ids = append(ids, r.GetId())
			}
		}
		if err != nil || len(page) < erasePage {
			return ids, err
		}
	}
}

// Live tells whether the execution has not ended.
func (q *Queries) Live(id string) bool { return q.live.Find(id) != nil }

// Uses tells whether an execution that has not ended needs the directory of a
// revision of an environment.
func (q *Queries) Uses(revision string) bool {
	return q.instances.Uses(revision) || slices.ContainsFunc(q.live.All(), func(x *live.Execution) bool { return x.Uses(revision) })
}

// Load tells how many executions run and wait.
func (q *Queries) Load() (running, queued int) {
	for _, x := range q.live.All() {
		if x.State() == skerryv1.StateRunning {
			running++
		} else {
			queued++
		}
	}
	return running, queued
}

// Known gives the execution that an earlier request with the same idempotency
// key started; "": there is none.
func (q *Queries) Known(ctx context.Context, record *skerryv1.Execution, req proto.Message) (string, error) {
	hash, err := requestHash(req)
	if err != nil {
		return "", err
	}
	return q.known(ctx, record, hash)
}

func (q *Queries) known(ctx context.Context, record *skerryv1.Execution, hash []byte) (string, error) {
	if record.IdempotencyKey == "" {
		return "", nil
	}
	first, err := q.journal.FindKey(ctx, record.Agent, record.IdempotencyKey, hash)
	if errors.Is(err, journal.ErrNotFound) {
		return "", nil
	}
	return first, keyError(err)
}
