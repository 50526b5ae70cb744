package consensus

import (
	"context"
	"errors"
	"time"

	"connectrpc.com/connect"
	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"skerry.internal/coordinator/internal/base/rpcerr"
	"skerry.internal/coordinator/state"
	"skerry.internal/proto/ids"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
)

// Apply stamps cmd with an id and the time, commits it and gives its answer. A
// refusal by the state is a *problem.Error. When it cannot be known whether the
// command took effect the reason is OUTCOME_UNKNOWN: it is never tried again
// here, and a repeat of the same *Command is safe because it keeps its id.
func (n *Node) Apply(ctx context.Context, cmd *raftlogv1.Command) (*raftlogv1.Answer, error) {
	began := time.Now()
	if cmd.GetId() == "" {
		now := n.clock()
		cmd.Id = ids.New(ids.Command, 0, now).String()
		cmd.Time = timestamppb.New(now)
	}
	if err := n.CheckVersion(cmd); err != nil {
		return nil, err
	}
	result, err := n.propose(ctx, cmd)
	if err != nil {
		return nil, err
	}
	n.commits.Observe(time.Since(began).Seconds())
	if f := result.GetFailure(); f != nil {
		return nil, rpcerr.Refusal(f)
	}
	return result, nil
}

type outcome struct {
	answer *raftlogv1.Answer
	err    error
}

// propose waits for the command's end or the caller's, whichever is first.
func (n *Node) propose(ctx context.Context, cmd *raftlogv1.Command) (*raftlogv1.Answer, error) {
	if !n.Replacing.TryRLock() {
		return nil, problem.New(connect.CodeUnavailable, problem.NotLeader, "repeat the call", "the cluster's state is being replaced by a snapshot").Retry()
	}
	cmd.Lineage = proto.String(n.state.Read().Cluster().GetLineage())
	raw, err := proto.Marshal(cmd)
	if err != nil {
		n.Replacing.RUnlock()
		return nil, problem.New(connect.CodeInternal, problem.Internal, "", "encode command").Because(err)
	}
	if !n.begin() {
		n.Replacing.RUnlock()
		return nil, rpcerr.ShuttingDown()
	}
	done := make(chan outcome, 1)
	go func() {
		defer n.pending.Done()
		defer n.Replacing.RUnlock()
		future := n.Raft.Apply(raw, n.applyTimeout)
		if err := future.Error(); err != nil {
			done <- outcome{err: RaftProblem(err)}
			return
		}
		answer, _ := future.Response().(*raftlogv1.Answer)
		done <- outcome{answer: answer}
	}()
	select {
	case o := <-done:
		return o.answer, o.err
	case <-ctx.Done():
		return nil, rpcerr.OutcomeUnknown("the call ended before the change was committed").Because(context.Cause(ctx))
	}
}

// RaftProblem sorts Raft's errors into "did not happen" and "cannot be known".
func RaftProblem(err error) error {
	switch {
	case errors.Is(err, raft.ErrNotLeader), errors.Is(err, raft.ErrLeadershipTransferInProgress):
		return problem.New(connect.CodeUnavailable, problem.NotLeader, "repeat the call", "this coordinator is not the leader").
			Retry().Because(err)
	case errors.Is(err, raft.ErrEnqueueTimeout):
		return problem.New(connect.CodeUnavailable, problem.StoreFailed, "repeat the call; if it persists, look at the coordinator's disk",
			"timed out waiting to write to the Raft log").Retry().Because(err)
	}
	return rpcerr.OutcomeUnknown("the coordinator could not tell whether the change was committed").Because(err)
}

// Read implements statestore.Store.
func (n *Node) Read() state.Reader { return n.state.Read() }

// Changed implements statestore.Store.
func (n *Node) Changed() <-chan struct{} { return n.state.Changed() }

// ChangedIn implements statestore.Store.
func (n *Node) ChangedIn(part state.Part) <-chan struct{} { return n.state.ChangedIn(part) }

// Now implements statestore.Store.
func (n *Node) Now() time.Time { return n.clock() }

// NotLeader adds this member's disk problem, if any. A lone coordinator that cannot
// write cannot lead, so it has no other way to report the cause.
func (n *Node) NotLeader(why string) *problem.Error {
	if cause := n.DiskProblem(); cause != "" {
		why += " (" + cause + ")"
	}
	return rpcerr.NotLeader(why)
}

// CheckVersion refuses a command that some voter could not apply: it would stop
// there for ever.
func (n *Node) CheckVersion(cmd *raftlogv1.Command) error {
	return n.checkActive(state.CommandVersion(cmd))
}

func (n *Node) checkActive(needs uint32) error {
	active := n.state.Read().ActiveVersion()
	if needs <= active {
		return nil
	}
	return problem.New(connect.CodeFailedPrecondition, problem.UpgradePending, "upgrade all coordinators first (skerry cluster members)",
		"the change needs command version %d, the cluster is at %d", needs, active).Retry()
}
