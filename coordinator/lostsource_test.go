package coordinator

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"skerry.internal/internal/testkit/waittest"
	"skerry.internal/proto/ids"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

// A transfer whose source was removed before it was prepared ends, and none begins.
func TestTransferFromARemovedRunnerEnds(t *testing.T) {
	virtual(t, func(t *testing.T) {
		k := start(t)
		stop := k.run(newNamed("a"))
		k.runner("b")
		admin, ann := k.as(k.token("admin", "root")), k.as(k.token("agent", "ann"))
		source := must[skerryv1.RunShellResponse](t)(ann.executions.RunShell(t.Context(), shellOn("a", ""))).GetExecution().GetWorkspace()
		target := must[skerryv1.RunShellResponse](t)(ann.executions.RunShell(t.Context(), shellOn("b", ""))).GetExecution().GetWorkspace()
		stop()
		waittest.Until(k.t, "a away", func() bool { return k.links.Get("a") == nil })
		id := ids.New(ids.Transfer, 2, time.Now()).String()
		if _, err := k.node.Apply(t.Context(), &raftlogv1.Command{Op: &raftlogv1.Command_CreateTransfer{CreateTransfer: &raftlogv1.CreateTransfer{
			Transfer: &raftlogv1.Transfer{Id: id, Agent: "ann", Source: source, SourceRunner: "a", SourceEpoch: 1, Target: target, TargetRunner: "b", TargetEpoch: 1,
				Snapshot: "sha256:1", Mappings: []*raftlogv1.Mapping{{Source: "x", Target: "y"}}}}}}); err != nil {
			t.Fatal(err)
		}
		if _, err := admin.runners.RemoveRunner(t.Context(), connect.NewRequest(&skerryv1.RemoveRunnerRequest{Runner: "a", Force: true})); err != nil {
			t.Fatal(err)
		}
		waittest.Until(k.t, "end of the transfer", func() bool { return k.state.Read().Transfer(id).GetState() == skerryv1.StateFailed })
		if got := k.state.Read().Transfer(id).GetReason(); got != problem.WorkspaceLost {
			t.Errorf("failed for %s", got)
		}
		k.run(newNamed("a")) // the name comes again, what was lost does not
		transfers := rpc.NewTransferServiceClient(bearer{k.h2, k.token("agent", "ann")}, k.url)
		for name, ends := range map[string][2]string{"from": {source, target}, "to": {target, source}} {
			_, err := transfers.StartTransfer(t.Context(), connect.NewRequest(&skerryv1.StartTransferRequest{Source: ends[0], Target: ends[1],
				SourceSnapshot: "sha256:1", Mappings: []*skerryv1.TransferMapping{{Source: "x", Target: "y"}}}))
			if problem.Of(err).GetReason() != problem.WorkspaceLost {
				t.Errorf("%s the lost workspace: %v", name, err)
			}
		}
	})
}

// endedBy is a target that knows a transfer, or does not, and says how far it
// came once it has been told twice to stop.
type endedBy struct {
	rpc.UnimplementedTransferControlServiceHandler
	knows bool
	stops atomic.Int32
}

func (e *endedBy) RunTransfer(context.Context, *connect.Request[skerryv1.RunTransferRequest]) (*connect.Response[skerryv1.RunTransferResponse], error) {
	if !e.knows {
		return nil, connect.NewError(connect.CodeUnavailable, context.DeadlineExceeded)
	}
	time.Sleep(100 * time.Millisecond) // a runner waits for progress
	return connect.NewResponse(&skerryv1.RunTransferResponse{Status: &skerryv1.TransferStatus{State: skerryv1.StateRunning}}), nil
}

func (e *endedBy) StopTransfer(context.Context, *connect.Request[skerryv1.StopTransferRequest]) (*connect.Response[skerryv1.StopTransferResponse], error) {
	s := &skerryv1.TransferStatus{State: skerryv1.StateRunning}
	switch {
	case !e.knows: // recorded as cancelled, as a runner does
		s = &skerryv1.TransferStatus{State: skerryv1.StateCancelled, Counts: &skerryv1.TransferCounts{}}
	case e.stops.Add(1) > 1:
		s = &skerryv1.TransferStatus{State: skerryv1.StatePartial, Counts: &skerryv1.TransferCounts{Completed: 2, Cancelled: 3}}
	}
	return connect.NewResponse(&skerryv1.StopTransferResponse{Status: s}), nil
}

// prepares is a source that has all that is asked of it.
type prepares struct {
	rpc.UnimplementedTransferControlServiceHandler
}

func (prepares) PrepareTransfer(context.Context, *connect.Request[skerryv1.PrepareTransferRequest]) (*connect.Response[skerryv1.PrepareTransferResponse], error) {
	return connect.NewResponse(&skerryv1.PrepareTransferResponse{Entries: 5}), nil
}

// A transfer that was begun ends as far as it came when its source is removed:
// it was asked for ever before what it still had to give.
func TestRunningTransferFromARemovedRunnerEnds(t *testing.T) {
	for name, c := range map[string]struct {
		knows bool
		state string
		want  *raftlogv1.Counts
	}{
		"target has some":       {true, skerryv1.StatePartial, &raftlogv1.Counts{Completed: 2, Cancelled: 3}},
		"target never heard it": {false, skerryv1.StateCancelled, &raftlogv1.Counts{}},
	} {
		t.Run(name, func(t *testing.T) {
			virtual(t, func(t *testing.T) {
				k := start(t)
				from, to := newNamed("a"), newNamed("b")
				from.Transfers, to.Transfers = prepares{}, &endedBy{knows: c.knows}
				stop := k.run(from)
				k.run(to)
				admin, ann := k.as(k.token("admin", "root")), k.as(k.token("agent", "ann"))
				source := must[skerryv1.RunShellResponse](t)(ann.executions.RunShell(t.Context(), shellOn("a", ""))).GetExecution().GetWorkspace()
				target := must[skerryv1.RunShellResponse](t)(ann.executions.RunShell(t.Context(), shellOn("b", ""))).GetExecution().GetWorkspace()
				transfers := rpc.NewTransferServiceClient(bearer{k.h2, k.token("agent", "ann")}, k.url)
				id := must[skerryv1.StartTransferResponse](t)(transfers.StartTransfer(t.Context(), connect.NewRequest(&skerryv1.StartTransferRequest{Source: source, Target: target,
					SourceSnapshot: "sha256:1", Mappings: []*skerryv1.TransferMapping{{Source: "x", Target: "y"}}}))).GetTransfer().GetId()
				waittest.Until(k.t, "the transfer begun", func() bool { return k.state.Read().Transfer(id).GetState() == skerryv1.StateRunning })
				stop()
				waittest.Until(k.t, "a away", func() bool { return k.links.Get("a") == nil })
				if _, err := admin.runners.RemoveRunner(t.Context(), connect.NewRequest(&skerryv1.RemoveRunnerRequest{Runner: "a", Force: true})); err != nil {
					t.Fatal(err)
				}
				waittest.Until(k.t, "end of the transfer", func() bool { return k.state.Read().Transfer(id).GetState() == c.state })
				got := k.state.Read().Transfer(id)
				if got.GetReason() != problem.WorkspaceLost || !proto.Equal(got.GetCounts(), c.want) {
					t.Errorf("ended for %q with %v, want %v", got.GetReason(), got.GetCounts(), c.want)
				}
			})
		})
	}
}

// A workspace that no call reaches was listed as ready.
func TestWorkspacesOfAbsentRunnersAreNotListedAsReady(t *testing.T) {
	virtual(t, func(t *testing.T) {
		k := start(t)
		stop := k.run(newNamed("a"))
		admin, ann := k.as(k.token("admin", "root")), k.as(k.token("agent", "ann"))
		must[skerryv1.RunShellResponse](t)(ann.executions.RunShell(t.Context(), shellOn("a", "")))
		check := func(want string) {
			t.Helper()
			for name, c := range map[string]struct {
				by  api
				all bool
			}{"agent": {ann, false}, "admin": {admin, true}} {
				got := must[skerryv1.ListWorkspacesResponse](t)(c.by.workspaces.ListWorkspaces(t.Context(), connect.NewRequest(&skerryv1.ListWorkspacesRequest{All: c.all}))).GetWorkspaces()
				if len(got) != 1 || got[0].GetState() != want {
					t.Errorf("%s: %v, want %s", name, got, want)
				}
			}
		}
		check(skerryv1.WorkspaceReady)
		stop()
		waittest.Until(k.t, "a away", func() bool { return k.links.Get("a") == nil })
		check(skerryv1.WorkspaceUnreachable)
		if _, err := admin.runners.RemoveRunner(t.Context(), connect.NewRequest(&skerryv1.RemoveRunnerRequest{Runner: "a", Force: true})); err != nil {
			t.Fatal(err)
		}
		check(skerryv1.WorkspaceLost)
	})
}
