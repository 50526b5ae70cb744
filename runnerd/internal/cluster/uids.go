package cluster

import (
	"context"
	"errors"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/internal/base/pause"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/proto/skerry/v1/skerryv1connect"
	"skerry.internal/runnerd/journal"
)

const (
	// assignTimeout limits one request for a UID.
	assignTimeout = 10 * time.Second
	// linkLossDelay lets a link that has broken together with a request cancel the call that needs the UID.
	linkLossDelay = time.Second
)

// AssignUID is journal.ClusterUIDs.Assign. An agent keeps a UID that the runner chooses, so a passing failure
// fails the call. It hides errors that can have the coordinator's address.
func (g *Group) AssignUID(ctx context.Context, req *skerryv1.AssignUIDRequest) (*skerryv1.AssignUIDResponse, error) {
	res, err := g.Relay.assignUID(ctx, req)
	if errors.Is(err, errNoLink) && ctx.Err() == nil { // the daemon is starting
		return nil, journal.ErrClusterNotAsked
	}
	if isBroken(err) {
		pause.For(ctx, linkLossDelay)
		res, err = g.Relay.assignUID(ctx, req)
	}
	switch code := connect.CodeOf(err); {
	case err == nil:
		if res.GetUid() == 0 && req.GetAgent() != "" {
			g.membership.runner.Log.Warn("the cluster has no UID for an agent, which may now share one with an agent of another runner", "agent", req.GetAgent(),
				"remedy", "double agent_uids.count on every runner")
		}
		g.uidsLeft.observe(res)
		return res, nil
	case code == connect.CodeUnimplemented:
		return nil, journal.ErrNoClusterUIDs
	case ctx.Err() != nil, errors.Is(err, errNoLink), code == connect.CodeDeadlineExceeded, problem.Of(err).GetRetryable():
		return nil, problem.New(connect.CodeUnavailable, problem.RunnerUnreachable, "repeat the call", "no coordinator has given the runner the agent's UID").Retry()
	}
	// The link works, but this call does not, as behind a proxy that passes only links.
	g.membership.runner.Log.Warn("cannot ask the cluster for UIDs; new agents get local ones", "agent", req.GetAgent(), "err", err)
	return nil, journal.ErrClusterNotAsked
}

// isBroken reports whether a request got no response for a reason other than its timeout.
func isBroken(err error) bool {
	code := connect.CodeOf(err)
	return err != nil && !connect.IsWireError(err) && code != connect.CodeUnimplemented && code != connect.CodeDeadlineExceeded
}

func (w *Relay) assignUID(ctx context.Context, req *skerryv1.AssignUIDRequest) (*skerryv1.AssignUIDResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, assignTimeout)
	defer cancel()
	to, err := w.Way()
	if err != nil {
		return nil, err
	}
	res, err := skerryv1connect.NewUIDServiceClient(to.Client, to.URL).AssignUID(ctx, connect.NewRequest(req))
	if err != nil {
		return nil, err
	}
	return res.Msg, nil
}

// OnAttach calls fn whenever a coordinator has been attached, until ctx ends.
func (g *Group) OnAttach(ctx context.Context, fn func(context.Context)) {
	for {
		g.mu.Lock()
		attached, changed := g.attached, g.changed
		g.mu.Unlock()
		if attached {
			fn(ctx)
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}
