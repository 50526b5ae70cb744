package execution

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/proto/ids"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/journal"
)

// Get gives the agent's execution as it is now. Another agent's is not found.
func (e *Engine) Get(ctx context.Context, agent, id string) (*skerryv1.Execution, error) {
	r, err := e.get(ctx, agent, id)
	if parsed, invalid := ids.Parse(ids.Execution, id); invalid == nil && outputBytes(r) > 0 {
		r.OutputRef = parsed.As(ids.Output).String()
	}
	return r, err
}

func (e *Engine) get(ctx context.Context, agent, id string) (*skerryv1.Execution, error) {
	if x := e.find(id); x != nil {
		r := e.current(x)
		if r.Agent != agent {
			return nil, missing(id)
		}
		if r.State == skerryv1.StateRunning {
			r.Stdout, r.Stderr = e.output(id)
			r.InputAccepted = inputBytes(ctx, x)
		}
		return r, nil
	}
	r, err := e.journal.Execution(ctx, id)
	if errors.Is(err, journal.ErrNotFound) || (err == nil && r.Agent != agent) {
		return nil, missing(id)
	}
	return r, err
}

// current returns x's record with what it waits for.
func (e *Engine) current(x *live) *skerryv1.Execution {
	r := x.snapshot()
	if r.State == skerryv1.StateQueued && r.WaitingFor == "" {
		r.WaitingFor = cmp.Or(e.launcher.WaitingFor(r.Id), e.slots.waitingFor(x))
	}
	return r
}

// inputBytes asks the supervisor of an interactive execution how much input it
// had; without an answer a writer begins at 0 and is told better.
func inputBytes(ctx context.Context, x *live) uint64 {
	h := x.supervisor()
	if x.launch.Input == nil || h == nil {
		return 0
	}
	status, err := h.Status(ctx)
	if err != nil {
		return 0
	}
	return status.InputBytes
}

func missing(id string) error {
	const most = 40
	return problem.Missing("executionId", "no execution %.*s", most, id)
}

// Await waits until the execution is terminal, at most for d, and gives it.
func (e *Engine) Await(ctx context.Context, agent, id string, d time.Duration) (*skerryv1.Execution, error) {
	x := e.find(id)
	if x == nil || d <= 0 {
		return e.Get(ctx, agent, id)
	}
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-x.done:
	case <-timer.C:
	case <-e.ctx.Done():
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	return e.Get(ctx, agent, id)
}

// AwaitEnd waits until the execution is terminal and gives it.
func (e *Engine) AwaitEnd(ctx context.Context, agent, id string) (*skerryv1.Execution, error) {
	if x := e.find(id); x != nil {
		select {
		case <-x.done:
		case <-e.ctx.Done():
			return nil, shuttingDown()
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	return e.Get(ctx, agent, id)
}

func shuttingDown() error {
	return problem.New(connect.CodeUnavailable, problem.ShuttingDown, "try again", "the runner is shutting down").Retry()
}

// List gives the agent's executions, newest first, without their output text.
func (e *Engine) List(ctx context.Context, agent, state, before string, limit int) ([]*skerryv1.Execution, error) {
	// Running is not durable while it lasts: the journal has such records as queued.
	stored := state
	if state == skerryv1.StateRunning {
		stored = skerryv1.StateQueued
	}
	var all []*skerryv1.Execution
	for len(all) < limit {
		page, err := e.journal.List(ctx, agent, stored, before, limit)
		if err != nil {
			return nil, err
		}
		for _, r := range page {
			before = r.Id
			if x := e.find(r.Id); x != nil {
				r = e.current(x)
			}
			if (state == "" || r.State == state) && len(all) < limit {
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
func (e *Engine) Everybody(state, before string, limit int) []*skerryv1.Execution {
	e.mu.Lock()
	all := slices.Collect(maps.Values(e.live))
	e.mu.Unlock()
	var out []*skerryv1.Execution
	for _, x := range all {
		r := e.current(x)
		if (state == "" || r.State == state) && (before == "" || r.Id < before) {
			out = append(out, skerryv1.Outline(r))
		}
	}
	slices.SortFunc(out, func(a, b *skerryv1.Execution) int { return strings.Compare(b.Id, a.Id) })
	return out[:min(len(out), limit)]
}

// Jobs gives the agent's executions of workloads as List does.
func (e *Engine) Jobs(ctx context.Context, agent, before string, limit int) ([]*skerryv1.Execution, error) {
	all, err := e.journal.Jobs(ctx, agent, before, limit)
	for i, r := range all {
		if x := e.find(r.Id); x != nil {
			r = e.current(x)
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

// Cancel asks for the end of an execution; Await tells when it has come.
// Cancelling one that has ended does nothing.
func (e *Engine) Cancel(ctx context.Context, agent, id, reason string) error {
	if _, err := e.Get(ctx, agent, id); err != nil {
		return err
	}
	x := e.find(id)
	if x == nil {
		return nil
	}
	h, _ := x.requestCancel(reason)
	if h == nil {
		return nil
	}
	if err := h.Cancel(ctx, reason); err != nil {
		return fmt.Errorf("cancel %s: %w", id, err)
	}
	return nil
}

// CancelWorkspace asks for the end of all that runs or waits in a workspace.
func (e *Engine) CancelWorkspace(ctx context.Context, workspace, reason string) error {
	e.mu.Lock()
	var ids, agents []string
	for id, x := range e.live {
		if x.w.ID == workspace {
			ids, agents = append(ids, id), append(agents, x.w.Agent)
		}
	}
	e.mu.Unlock()
	var errs []error
	for i, id := range ids {
		errs = append(errs, e.Cancel(ctx, agents[i], id, reason))
	}
	return errors.Join(errs...)
}
