package instances

import (
	"context"
	"errors"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/base/task"
	"skerry.internal/coordinator/internal/fleet/links"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const sweepEvery = 10 * time.Minute

// Sweep is a leader's task. When a runner connects, and then at intervals, it settles the copies
// that interrupted moves left there. It also forgets moved instances that no longer exist.
func (m *Mover) Sweep(ctx context.Context) {
	pool := &task.Pool{Size: links.MaxConcurrent}
	defer pool.Wait()
	swept, since := map[*links.Link]bool{}, time.Now()
	task.Every(ctx, time.Second, func() {
		if !m.Store.Read().MovesInstances() {
			return
		}
		if time.Since(since) > sweepEvery {
			clear(swept)
			since = time.Now()
			pool.Go("", func() error { return m.logged(ctx, m.forgetDeleted(ctx)) })
		}
		for _, l := range m.Links.All() {
			if !swept[l] && l.MovesInstances() && len(l.Census.Report().GetAgents()) > 0 {
				swept[l], _ = pool.Go(l.Name, func() error { return m.logged(ctx, m.sweepRunner(ctx, l)) })
			}
		}
	})
}

func (m *Mover) logged(ctx context.Context, err error) error {
	if err != nil && ctx.Err() == nil {
		m.Logger.InfoContext(ctx, "moved instances not checked", "error", err)
	}
	return err
}

func (m *Mover) sweepRunner(ctx context.Context, l *links.Link) error {
	all, err := l.ListInstances(ctx, "")
	for _, i := range all {
		if i.GetRunner() == l.Name && !served(m.Store.Read(), i) {
			err = errors.Join(err, m.settle(ctx, i))
		}
	}
	return err
}

// settle deletes a surplus copy only if the recorded runner has one that is as new. Otherwise this
// copy gets the calls, as it must after the restore of a cluster snapshot from before the move.
func (m *Mover) settle(ctx context.Context, i *skerryv1.Instance) error {
	ctx, cancel := context.WithTimeout(ctx, links.AskTimeout)
	defer cancel()
	unlock, err := m.moving.Lock(ctx, i.GetId())
	if err != nil {
		return err
	}
	defer unlock()
	here, err := m.Router.Reach(i.GetAgent(), i.GetRunner(), "")
	if err != nil || served(m.Store.Read(), i) {
		return err
	}
	if _, err := recordAt(ctx, here, i.GetId()); err != nil { // a move that held the lock has deleted it
		return err
	}
	owner := m.Store.Read().InstanceRunner(i.GetId())
	if owner == nil {
		return m.record(ctx, i.GetId(), here.Link.Number)
	}
	there, err := m.Router.Reach(i.GetAgent(), owner.GetName(), "")
	if err != nil {
		return err
	}
	current, err := recordAt(ctx, there, i.GetId())
	switch {
	case connect.CodeOf(err) == connect.CodeNotFound:
		return m.record(ctx, i.GetId(), here.Link.Number)
	case err == nil && !i.GetStarted().AsTime().After(current.GetStarted().AsTime()):
		m.deleteCopy(ctx, here, i.GetId())
	}
	return err
}

func (m *Mover) forgetDeleted(ctx context.Context) (err error) {
	for _, moved := range m.Store.Read().MovedInstances() {
		err = errors.Join(err, m.forgetIfDeleted(ctx, moved))
	}
	return err
}

func (m *Mover) forgetIfDeleted(ctx context.Context, moved *raftlogv1.MovedInstance) error {
	ctx, cancel := context.WithTimeout(ctx, links.AskTimeout)
	defer cancel()
	unlock, err := m.moving.Lock(ctx, moved.GetId())
	if err != nil {
		return err
	}
	defer unlock()
	if runner := m.Store.Read().InstanceRunner(moved.GetId()); runner != nil {
		l := m.Links.Get(runner.GetName())
		if l == nil {
			return nil
		}
		_, err := l.Control.FindExecution(ctx, connect.NewRequest(&skerryv1.FindExecutionRequest{ExecutionId: moved.GetId()}))
		if connect.CodeOf(err) != connect.CodeNotFound {
			return err
		}
	}
	return m.record(ctx, moved.GetId(), 0)
}
