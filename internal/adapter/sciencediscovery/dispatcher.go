package sciencediscovery

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"slices"
	"time"

	bolt "go.etcd.io/bbolt"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	runTable     table[run]    = "runs"
	sessionTable table[string] = "sessions" // the main workspace key, by hashed session id
)

// run is the listener's durable record of an execution.
type run struct {
	Key     string
	Request request // without its code
	Slot    int
	Queued  time.Time
	// Synchronous runs end with their request.
	Synchronous bool
	// Command is set until the cluster has accepted or refused it.
	Command *skerryv1.RunCommandRequest
	// Sent means that the cluster may have the command, which therefore must not change.
	Sent      bool
	Cancelled bool
	// Execution is the id in the cluster. Refusal says why there will be none.
	Execution, Refusal string
	Settled            time.Time
}

// dispatcher starts accepted runs. ScienceDiscovery submits once and waits 10 s,
// which is too short for an election or for copying an environment.
type dispatcher struct {
	agents       *agents
	environments *environments
	db           *bolt.DB
	queues       *queues
	log          *slog.Logger
}

// resume continues what an earlier process accepted. Idempotency keys prevent a replay.
func (d *dispatcher) resume() error {
	runs, err := runTable.where(d.db, func(r run) bool { return r.Command != nil || r.Synchronous })
	slices.SortFunc(runs, func(a, b run) int { return a.Queued.Compare(b.Queued) })
	for _, r := range runs {
		if r.Synchronous {
			d.abandon(r)
		} else {
			d.enqueue(r)
		}
	}
	return err
}

func (d *dispatcher) accept(r run) (_ run, dispatched <-chan struct{}, err error) {
	if r.Slot, _, err = d.agents.slot(r.Request.RunnerWorkspaceKey); err != nil {
		return r, nil, err
	}
	session := hexSum([]byte(r.Request.PermissionEpoch.SessionID))
	if key, err := sessionTable.get(d.db, session); err == nil && key == "" && r.Request.AgentID == "main" {
		d.report(r, sessionTable.put(d.db, session, r.Request.RunnerWorkspaceKey))
	}
	r.Request.Code, r.Queued = "", time.Now()
	if _, err = runTable.update(d.db, r.Key, func(stored *run) error {
		if stored.Key != "" {
			return errReused
		}
		*stored = r
		return nil
	}); err != nil {
		return r, nil, err
	}
	return r, d.enqueue(r), nil
}

func (d *dispatcher) report(r run, err error) {
	if err != nil && !errors.Is(err, context.Canceled) {
		d.log.Error("execution record not updated", "execution", r.Request.ExecutionID, "error", err)
	}
}

func (d *dispatcher) enqueue(r run) <-chan struct{} {
	return d.queues.add(r.Slot, func(ctx context.Context) { d.report(r, d.dispatch(ctx, r.Key)) })
}

func (d *dispatcher) dispatch(ctx context.Context, key string) error {
	var id string
	refusal := retry(ctx, forever, func() (err error) { id, err = d.start(ctx, key); return err })
	if ctx.Err() != nil {
		return ctx.Err()
	}
	r, err := runTable.update(d.db, key, func(r *run) error {
		r.Command, r.Execution, r.Settled = nil, id, cmp.Or(r.Settled, time.Now())
		if refusal != nil {
			r.Refusal = describe(refusal)
		}
		return nil
	})
	if err != nil || !r.Cancelled {
		return err
	}
	return retry(ctx, forever, func() error { return d.stop(ctx, r) })
}

// start returns the execution's id, or "" if the run was cancelled before it was sent.
func (d *dispatcher) start(ctx context.Context, key string) (string, error) {
	r, err := runTable.get(d.db, key)
	if err != nil || r.Command == nil {
		return r.Execution, err
	}
	api, err := d.agents.at(ctx, r.Slot)
	if err != nil {
		return "", err
	}
	first := !r.Sent
	if first {
		env, err := d.environments.provide(ctx, api, r.Request.EnvironmentID)
		if err != nil {
			return "", err
		}
		if r, err = runTable.update(d.db, key, func(r *run) error {
			if r.Command != nil {
				r.Sent, r.Command.Options.EnvironmentId = true, env
			}
			return nil
		}); err != nil || !r.Sent {
			return "", err
		}
	}
	r.Command.Options.FirstUse = first
	res, err := callWithin(ctx, 0, api.Executions.RunCommand, r.Command)
	if lacks(err, "killOnExit") {
		r.Command.Options.KillOnExit = false
		res, err = callWithin(ctx, 0, api.Executions.RunCommand, r.Command)
	}
	return res.GetExecution().GetId(), err
}

// markCancelled withdraws a run that was not sent. Another needs stop.
func (d *dispatcher) markCancelled(key string) (run, error) {
	return runTable.update(d.db, key, func(r *run) error {
		if r.Cancelled = true; !r.Sent && r.Command != nil {
			r.Command, r.Settled = nil, time.Now()
		}
		return nil
	})
}

func (d *dispatcher) stop(ctx context.Context, r run) error {
	if r.Execution == "" {
		return nil
	}
	api, err := d.agents.at(ctx, r.Slot)
	if err == nil {
		_, err = call(ctx, api.Executions.CancelExecution, &skerryv1.CancelExecutionRequest{ExecutionId: r.Execution, WaitMs: new(uint32(0))})
	}
	return err
}

// abandon cancels and forgets a synchronous run whose caller has left.
func (d *dispatcher) abandon(r run) {
	marked, err := d.markCancelled(r.Key)
	d.report(r, err)
	// Not in the workspace's queue, where an upload may be waiting for this command.
	d.queues.add(-1-r.Slot, func(ctx context.Context) {
		d.report(r, retry(ctx, forever, func() error { return d.stop(ctx, marked) }))
	})
	d.queues.add(r.Slot, func(ctx context.Context) {
		err := d.dispatch(ctx, r.Key)
		if err == nil {
			err = runTable.remove(d.db, r.Key)
		}
		d.report(r, err)
	})
}
