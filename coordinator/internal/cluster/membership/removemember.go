package membership

import (
	"context"
	"errors"

	"connectrpc.com/connect"
	"github.com/hashicorp/raft"

	"skerry.internal/coordinator/internal/base/rpcerr"
	"skerry.internal/coordinator/internal/cluster/consensus"
	"skerry.internal/internal/base/pause"
	pki "skerry.internal/proto/identity"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
)

// removeMember takes a coordinator out of the cluster for ever: its record says
// so, which it reads where it still runs, its certificate is denied, and Raft
// forgets it.
func (c *Members) removeMember(ctx context.Context, name string) error {
	unlock, err := c.Node.Membership.Lock(ctx, "")
	if err != nil {
		return err
	}
	defer unlock()
	if err := c.mayRemove(ctx, name); err != nil {
		return err
	}
	if name == c.Name {
		if _, err := c.transfer(context.WithoutCancel(ctx), ""); err != nil {
			return err
		}
		return rpcerr.NotLeader("the coordinator to be removed was the leader and has now transferred leadership")
	}
	// A caller that gives up must not leave Raft with a voter whose record says that it was removed.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 3*configTimeout)
	defer cancel()
	if c.Node.Read().Member(name) != nil {
		if _, err := c.Node.Apply(ctx, &raftlogv1.Command{Op: &raftlogv1.Command_RemoveMember{RemoveMember: &raftlogv1.RemoveMember{Name: name}}}); err != nil {
			return err
		}
	}
	if err := raftFailure(c.Node.Wait(ctx, c.Node.Raft.RemoveServer(raft.ServerID(name), 0, configTimeout))); err != nil {
		return err
	}
	_, err = c.Node.Apply(ctx, &raftlogv1.Command{Op: &raftlogv1.Command_DenyMember{DenyMember: &raftlogv1.DenyMember{Role: pki.RoleCoordinator, Name: name}}})
	if e := (*problem.Error)(nil); errors.As(err, &e) && e.Reason == problem.NotFound {
		err = nil // it never had a certificate of this authority
	}
	c.Logger.InfoContext(ctx, "coordinator removed", "name", name)
	return err
}

// mayRemove refuses what would leave too few healthy voters to go on.
func (c *Members) mayRemove(ctx context.Context, name string) error {
	if s, found := c.Node.Server(raft.ServerID(name)); !found {
		// One that is removed already is no error: who removes it through itself
		// may not get the answer, and asks again.
		if c.Node.Read().Member(name) == nil {
			return problem.Missing("name", "no coordinator %.64q; see skerry cluster members", name)
		}
		return nil
	} else if s.Suffrage != raft.Voter {
		return nil
	}
	voters, healthy := countVoters(c.Health.members(ctx), name)
	if voters == 0 || healthy < voters/2+1 {
		return problem.New(connect.CodeFailedPrecondition, problem.QuorumAtRisk, "start or add other coordinators first",
			"removing %q would leave %d voters, of which %d are healthy; a quorum needs %d", name, voters, healthy, voters/2+1)
	}
	return nil
}

// transfer makes another coordinator lead, the named one or whichever is the
// most up to date, and waits until one does.
func (c *Members) transfer(ctx context.Context, name string) (leader string, err error) {
	ctx, cancel := context.WithTimeout(ctx, c.LeaderWait)
	defer cancel()
	if name == c.Name {
		return name, nil
	}
	var future raft.Future
	switch s, found := c.Node.Server(raft.ServerID(name)); {
	case name == "" && len(c.Node.Servers()) < 2:
		return "", problem.New(connect.CodeFailedPrecondition, problem.QuorumAtRisk, "add other coordinators first", "there is no other coordinator")
	case name == "":
		future = c.Node.Raft.LeadershipTransfer()
	case !found || s.Suffrage != raft.Voter:
		return "", problem.Missing("name", "no voting coordinator %.64q; see skerry cluster members", name)
	default:
		future = c.Node.Raft.LeadershipTransferToServer(s.ID, s.Address)
	}
	if err := c.Node.Wait(ctx, future); err != nil {
		return "", rpcerr.NotLeader("the leadership transfer failed").Because(err)
	}
	for ctx.Err() == nil {
		if _, id := c.Node.Raft.LeaderWithID(); id != "" && id != c.Node.ID {
			return string(id), nil
		}
		pause.For(ctx, consensus.LeaderPoll)
	}
	return "", rpcerr.NotLeader("no new leader has been elected yet")
}
