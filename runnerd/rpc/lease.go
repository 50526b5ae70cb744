package rpc

import (
	"cmp"
	"context"

	"connectrpc.com/connect"

	"skerry.internal/proto/problem"
	"skerry.internal/runnerd/workspace"
)

func fileWrite(concurrent bool) workspace.Claim {
	return workspace.Claim{Access: workspace.AccessOf(concurrent), Owner: "a file write"}
}

// lease waits a limited time for the writers that conflict with claim, and then
// for the commit in flight.
func lease(ctx context.Context, w *workspace.Workspace, claim workspace.Claim) (release func(), err error) {
	if err := w.Admit(ctx); err != nil {
		return nil, err
	}
	return leaseAnyway(ctx, w, claim)
}

// leaseAnyway is lease where the host need not have room.
func leaseAnyway(ctx context.Context, w *workspace.Workspace, claim workspace.Claim) (release func(), err error) {
	ticket, err := w.Enqueue(claim)
	if err != nil {
		return nil, err
	}
	waiting, cancel := context.WithTimeout(ctx, leaseWait)
	defer cancel()
	if err := ticket.Wait(waiting); err != nil {
		defer ticket.Release()
		return nil, cmp.Or(ctx.Err(), busy(ticket))
	}
	lock := w.LockCommits()
	release = func() { lock.Release(); ticket.Release() }
	if err := w.AwaitLock(ctx, lock); err != nil {
		release()
		return nil, err
	}
	return release, nil
}

func busy(ticket *workspace.Ticket) error {
	remedy := "wait for it or cancel it, then try again"
	blocker, avoidable := ticket.Blocker()
	if avoidable {
		remedy = "set concurrent to write beside it, or " + remedy
	}
	return problem.New(connect.CodeUnavailable, problem.WorkspaceBusy, remedy, "%s holds the workspace; waited %s", cmp.Or(blocker, "another writer"), leaseWait).Retry()
}
