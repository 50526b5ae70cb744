package reclaim

import (
	"context"
	"errors"
	"slices"

	"skerry.internal/coordinator/internal/fleet/links"
	"skerry.internal/coordinator/state"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// work is what a cancellation ends on one runner.
type work struct {
	// agents lose all of their work there.
	agents []string
	parts  []visitPart
}

// visitPart is one side of an agent's work on a visited runner, for a token that allows either that runner or the home.
type visitPart struct {
	visitor *raftlogv1.Workspace
	// ofVisitor selects the visitor's executions. Otherwise the part is the agent's instances and their commands.
	ofVisitor bool
}

func (s *Stopper) workByRunner(agents []string, allows func(runner string) bool) map[string]work {
	byRunner, view := map[string]work{}, s.Store.Read()
	for _, agent := range agents {
		runners := s.Links.Hosts(agent)
		for _, ws := range view.WorkspacesOfAgent(agent) {
			runners = append(runners, ws.GetRunner())
		}
		for _, runner := range slices.Compact(slices.Sorted(slices.Values(runners))) {
			w, ws := byRunner[runner], view.WorkspaceOf(agent, runner)
			switch {
			case view.Runner(runner) == nil:
				continue
			case ws != nil && allows(state.HomeOf(ws)) != allows(runner):
				w.parts = append(w.parts, visitPart{visitor: ws, ofVisitor: !allows(runner)})
			case allows(runner):
				w.agents = append(w.agents, agent)
			default:
				continue
			}
			byRunner[runner] = w
		}
	}
	return byRunner
}

func (s *Stopper) stopWork(ctx context.Context, l *links.Link, w work, queuedOnly bool, reason string) (cancelled uint32, err error) {
	if len(w.agents) > 0 {
		cancelled, err = stopOn(ctx, l, &skerryv1.StopAgentsRequest{Agents: w.agents, QueuedOnly: queuedOnly, Reason: reason})
	}
	for _, part := range w.parts {
		n, partErr := s.StopOnVisited(ctx, l, part.visitor, part.ofVisitor, queuedOnly, reason)
		cancelled += n
		err = errors.Join(err, partErr)
	}
	return cancelled, err
}
