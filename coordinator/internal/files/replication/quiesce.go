package replication

import (
	"context"
	"slices"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/base/task"
	"skerry.internal/coordinator/internal/fleet/links"
	"skerry.internal/internal/api/action"
	"skerry.internal/internal/base/pause"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	// holdLimit is how long an agent's calls wait for its own work to end. An
	// execution older than this is not expected to end soon.
	holdLimit = 10 * time.Second
	// idleWatch is how long one attempt watches for a pause between long executions.
	idleWatch = 5 * time.Second
	// cancelLimit replaces holdLimit once the work has been cancelled.
	cancelLimit = time.Minute
)

func inUse(what string) error {
	return problem.New(connect.CodeUnavailable, problem.WorkspaceBusy, "wait for them, or cancel them", "it has %s", what).Retry()
}

// quiesce holds new calls to a workspace and waits until nothing uses it. With
// force, it cancels the executions and does not insist on the rest.
func (m *Migrator) quiesce(ctx context.Context, l *links.Link, ws *raftlogv1.Workspace, force bool) (release func(), err error) {
	if !force {
		now, err := askIdle(ctx, l, ws.GetAgent(), "", idleWatch)
		switch {
		case err != nil:
			return nil, err
		case !now.GetIdle() && now.GetOldestMs() > uint64(holdLimit.Milliseconds()):
			return nil, inUse("unfinished executions")
		case m.transferring(ws):
			return nil, inUse("transfers in flight")
		case mounts(l.Census.Report(), ws):
			return nil, mounted()
		}
	}
	release = m.Gate.Hold(ws.GetId())
	if force {
		err = m.cancelWork(ctx, l, ws)
	} else {
		err = m.awaitQuiet(ctx, l, ws)
	}
	if err != nil {
		release()
		pause.For(ctx, idleWatch) // the agent gets time to work between two holds
		return nil, err
	}
	return release, nil
}

func (m *Migrator) awaitQuiet(ctx context.Context, l *links.Link, ws *raftlogv1.Workspace) error {
	return m.awaitUnused(ctx, l, ws, holdLimit, "")
}

// awaitUnused waits for calls first, because one of them can start an execution. It counts
// the executions of the workspace only, or all of the agent's on the runner if that is "".
func (m *Migrator) awaitUnused(ctx context.Context, l *links.Link, ws *raftlogv1.Workspace, limit time.Duration, only string) error {
	until := time.Now().Add(limit)
	for m.Gate.InFlight(ws.GetId()) > 0 || m.transferring(ws) {
		if time.Now().After(until) || !pause.For(ctx, task.Debounce) {
			return inUse("calls in flight")
		}
	}
	now, err := askIdle(ctx, l, ws.GetAgent(), only, max(time.Until(until), 0))
	if err == nil && !now.GetIdle() {
		return inUse("unfinished executions")
	}
	if err != nil {
		return err
	}
	report, err := l.CountInstances(ctx)
	if mounts(report, ws) {
		return mounted()
	}
	return err
}

// mounts reports whether a live instance mounts a workspace.
func mounts(report *skerryv1.InstanceReport, ws *raftlogv1.Workspace) bool {
	return slices.ContainsFunc(report.GetAgents(), func(a *skerryv1.AgentInstances) bool { return slices.Contains(a.GetWorkspaces(), ws.GetId()) })
}

func mounted() error {
	return problem.New(connect.CodeUnavailable, problem.WorkspaceBusy, "", "instances mount it").
		Suggest("wait for them, or stop them (%s)", action.ListInstances).Retry()
}

// cancelWork leaves what does not stop in time to the handover's fence.
func (m *Migrator) cancelWork(ctx context.Context, l *links.Link, ws *raftlogv1.Workspace) error {
	ctx, cancel := context.WithTimeout(ctx, cancelLimit)
	defer cancel()
	if _, err := askIdle(ctx, l, ws.GetAgent(), "", 0); err != nil {
		return err
	}
	_, err := l.Reclaim.StopAgents(ctx, connect.NewRequest(&skerryv1.StopAgentsRequest{Agents: []string{ws.GetAgent()}, Reason: "the runner is drained"}))
	if err == nil {
		_ = m.awaitQuiet(ctx, l, ws)
	}
	return err
}

func (m *Migrator) transferring(ws *raftlogv1.Workspace) bool {
	return slices.ContainsFunc(m.Mover.Store.Read().OpenTransfers(), func(t *raftlogv1.Transfer) bool {
		return t.GetSource() == ws.GetId() || t.GetTarget() == ws.GetId()
	})
}
