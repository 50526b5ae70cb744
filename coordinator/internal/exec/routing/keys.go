package routing

import (
	"connectrpc.com/connect"

	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// elsewhere says to a runner why it is asked for what it knows alone.
const elsewhere = "not where new executions of the workspace start"

// repeated finds the execution that a call's idempotency key has started where
// its workspace was before it moved: runners keep the keys that they accepted.
// nil: the key is new, as far as to's runner does not know it. While one of those
// runners is away nobody knows, and what may have run is not run again (I3).
func repeated(c *Router, to Target, opts *skerryv1.RunOptions, ask func(Target) (*started, error)) (*started, error) {
	if opts.GetIdempotencyKey() == "" {
		return nil, nil
	}
	away, view := "", c.Store.Read()
	for _, b := range view.BranchesOfWorkspace(to.Workspace.GetId()) {
		keysAtHome := b.GetCopy() || view.Pilot(b.GetRunner()) != nil
		if b.GetRunner() == to.Workspace.GetRunner() || view.Runner(b.GetRunner()) == nil || keysAtHome {
			continue
		}
		former, err := c.Reach(AsWorkspace(b))
		if err != nil {
			away = b.GetRunner()
			continue
		}
		// Of several branches on one runner, only those that it still has respond.
		if res, err := knownAt(former, ask); res != nil || err != nil && problem.Of(err).GetReason() != problem.Fenced {
			return res, err
		}
	}
	if away == "" || opts.GetFirstUse() {
		return nil, nil
	}
	if res, err := knownAt(to, ask); res != nil || err != nil {
		return res, err
	}
	return nil, problem.New(connect.CodeUnavailable, problem.OutcomeUnknown,
		"retry after the runner reconnects or an admin removes it; if the key is new, set options.firstUse or omit idempotencyKey",
		"the workspace's previous runner %q is unreachable and may already have run this idempotency key", away).Retry()
}

// knownAt asks a runner for the execution that a key started there; nil: none.
func knownAt(at Target, ask func(Target) (*started, error)) (*started, error) {
	at.onlyKnown = elsewhere
	res, err := ask(at)
	if problem.Of(err).GetReason() == problem.RunnerDraining {
		return nil, nil
	}
	return res, err
}
