package gangs

import (
	"cmp"
	"context"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/coordinator/internal/base/rpcerr"
	"skerry.internal/coordinator/internal/fleet/links"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// join sends a gang's request to the runner of one rank, as the agent that submitted it.
// It returns when that runner has the files and has queued the rank.
func (d *Director) join(ctx context.Context, k key, s *skerryv1.Gang, m *skerryv1.GangMember) error {
	runner := m.GetRank().GetRunner()
	caller, err := d.callerOf(d.Store.Read(), k.head, s)
	switch head := d.Links.Get(k.head); {
	case err != nil:
		return err
	case !caller.Allows(runner):
		return caller.OutOfScope(runner, "")
	case head == nil:
		return rpcerr.Unreachable(k.head)
	default:
		req, err := d.offer(ctx, head, k.id, m)
		if err != nil {
			return rpcerr.Unreachable(k.head).Because(err)
		}
		if err := permits(caller, req.GetRequest()); err != nil {
			return err
		}
		if req.Nodes = s.GetNeed().GetNodes(); caller.Agent != nil { // the request has the defaults of its time
			caller.Agent = proto.CloneOf(caller.Agent)
			caller.Agent.Defaults = nil
		}
		return d.Router.JoinGang(auth.WithIdentity(ctx, caller), k.head, runner, m.GetExecutionId(), req)
	}
}

// permits checks a request again, because it comes from a runner.
func permits(caller auth.Identity, req *skerryv1.HeldRequest) error {
	chips := cmp.Or(req.GetShell().GetOptions(), req.GetCommand().GetOptions()).GetNpu() > 0
	switch job := req.GetJob() != nil; {
	case (job || chips) && !caller.May(skerryv1.PermissionNPU):
		return auth.NoPermission(skerryv1.PermissionNPU)
	case !job && !caller.May(skerryv1.PermissionShell):
		return auth.NoPermission(skerryv1.PermissionShell)
	}
	return nil
}

// offer gets a gang's request from rank 0, and lets a rank's runner read its files.
func (d *Director) offer(ctx context.Context, head *links.Link, id string, m *skerryv1.GangMember) (_ *skerryv1.JoinGangRequest, err error) {
	ctx, cancel := context.WithTimeout(ctx, links.AskTimeout)
	defer cancel()
	res, err := head.Gangs.OfferGang(ctx, connect.NewRequest(&skerryv1.OfferGangRequest{Id: id}))
	if err != nil {
		return nil, err
	}
	source := func(tree string) *skerryv1.PullSource {
		if tree == "" || tree == skerryv1.NoSnapshot {
			return nil
		}
		grant, failure := d.Grants.SignGrant(tree, head.Name, m.GetRank().GetRunner())
		err = cmp.Or(err, failure)
		return &skerryv1.PullSource{Runner: head.Name, Peer: res.Msg.GetPeer(), Grant: grant}
	}
	req := &skerryv1.JoinGangRequest{Rank: &skerryv1.RankOf{Gang: id, Rank: m.GetRank().GetRank(), Runner: head.Name}, Request: res.Msg.GetRequest(),
		Snapshot: m.GetSnapshot(), SnapshotSource: source(m.GetSnapshot()), Environment: res.Msg.GetEnvironment(), EnvironmentSource: source(res.Msg.GetEnvironmentTree())}
	return req, err
}

// refuses reports whether an error of join says that the runner will not take the rank.
// A full disk counts, because another runner may have space.
func refuses(err error) bool {
	if p := problem.Of(err); p.GetField() != "" && !p.GetRetryable() { // the runner lacks something that the request names
		return true
	}
	e := rpcerr.From(err)
	return e.Reason == problem.LimitExceeded || !e.Retryable && e.Reason != problem.Internal && e.Reason != problem.OutcomeUnknown
}
