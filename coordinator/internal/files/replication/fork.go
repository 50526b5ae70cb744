package replication

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/coordinator/internal/base/input"
	"skerry.internal/coordinator/internal/base/rpcerr"
	"skerry.internal/coordinator/internal/base/statestore"
	"skerry.internal/coordinator/internal/exec/routing"
	"skerry.internal/coordinator/internal/fleet/links"
	"skerry.internal/coordinator/internal/fleet/scheduler"
	"skerry.internal/coordinator/state"
	"skerry.internal/proto/ids"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// maxForkOffer limits what a runner can put into the records of one fork.
const maxForkOffer = 256 << 10

// forkGrace is how long a fork waits for its copy, so that a small one returns ready.
const forkGrace = 100 * time.Millisecond

// ForkService implements skerry.v1.ForkService. The source runner prepares a bundle,
// one command creates the child, and the Restorer finishes as it does for a move.
type ForkService struct {
	Store      statestore.Store
	Links      links.Directory
	Issuer     *auth.Issuer
	Router     *routing.Router
	Restorer   *Restorer
	Workspaces *WorkspaceService
}

// ForkAgent implements ForkServiceHandler.
func (s *ForkService) ForkAgent(ctx context.Context, req *connect.Request[skerryv1.ForkAgentRequest]) (*connect.Response[skerryv1.ForkAgentResponse], error) {
	if !input.NamePattern.MatchString(req.Msg.GetName()) {
		return nil, problem.Invalid("name", input.NameRemedy, "is not a valid name")
	}
	from, err := s.Router.RouteSelector(ctx, req.Msg.GetWorkspace())
	if err != nil {
		return nil, err
	}
	to, err := s.destination(ctx, from.Workspace, cmp.Or(req.Msg.GetRunner(), state.HomeOf(from.Workspace)))
	if err != nil {
		return nil, err
	}
	if from.Link.APILevel == 0 {
		return nil, routing.TooOld(from.Link, "workspace", "forks")
	}
	prepared, err := s.prepare(ctx, from, to, &skerryv1.ForkOffer{Agent: req.Msg.GetName(), Snapshot: req.Msg.GetSnapshot()})
	if err != nil {
		return nil, err
	}
	prepared.op.Workspace.Stays = req.Msg.GetRunner() != "" && scheduler.KnowsVisits(s.Store.Read())
	out, err := s.create(ctx, prepared, auth.Fork{Name: req.Msg.GetName(), Policy: req.Msg.GetPolicy()})
	if err != nil {
		return nil, err
	}
	return connect.NewResponse(out), nil
}

// PreparedFork is a bundle that its source keeps for a child that does not exist yet.
type PreparedFork struct {
	op *raftlogv1.ForkAgent
	to *links.Link
}

func (s *ForkService) create(ctx context.Context, p *PreparedFork, child auth.Fork) (*skerryv1.ForkAgentResponse, error) {
	ws := p.op.GetWorkspace()
	out, err := s.Issuer.CreateFork(ctx, child, p.op)
	if err != nil {
		if ctx.Err() == nil && rpcerr.From(err).Reason != problem.OutcomeUnknown {
			s.Restorer.releaseFork(ctx, ws.GetId(), ws.GetRestore().GetRunner())
		}
		return nil, err
	}
	p.to.Assigned.Add(1)
	out.Workspace = s.restore(ctx, ws.GetId())
	return out, nil
}

func (s *ForkService) destination(ctx context.Context, from *raftlogv1.Workspace, name string) (*links.Link, error) {
	id, view, to := auth.Caller(ctx), s.Store.Read(), s.Links.Get(name)
	if view.Pilot(name) != nil { // a workspace reaches pilots through a storage runner
		name = cmp.Or(from.GetHome(), s.Router.Placer.ChooseStorage(id.Subject, id.Runners))
		to = s.Links.Get(name)
	}
	switch err := routing.CheckRunner(view, id, name, "runner"); {
	case err != nil:
		return nil, err
	case to == nil:
		return nil, rpcerr.Unreachable(name)
	case to.APILevel == 0:
		return nil, routing.TooOld(to, "runner", "forks")
	}
	return to, nil
}

// prepare gives the fork a workspace id, and has the source keep a bundle for it.
func (s *ForkService) prepare(ctx context.Context, from routing.Target, to *links.Link, fork *skerryv1.ForkOffer) (*PreparedFork, error) {
	fork.Workspace = ids.New(ids.Workspace, to.Number, s.Store.Now()).String()
	op, err := s.offer(ctx, from, to, fork)
	if err != nil {
		s.Restorer.releaseFork(ctx, fork.GetWorkspace(), from.Link.Name)
		return nil, err
	}
	return &PreparedFork{op: op, to: to}, nil
}

// offer returns the command that refers to the source's bundle.
func (s *ForkService) offer(ctx context.Context, from routing.Target, to *links.Link, fork *skerryv1.ForkOffer) (*raftlogv1.ForkAgent, error) {
	parent := from.Workspace
	res, err := routing.Forward(ctx, from, &skerryv1.OfferReplicaRequest{Workspace: parent.GetId(), Agent: parent.GetAgent(), Epoch: parent.GetEpoch(), Fork: fork},
		from.Link.Transfers.OfferReplica, routing.Reads)
	if err != nil {
		return nil, err
	}
	if proto.Size(res.Msg) > maxForkOffer {
		return nil, problem.Limit("workspace", fmt.Sprintf("%d bytes of environment ids", maxForkOffer), "delete unused environments")
	}
	copies := res.Msg.GetEnvironmentCopies()
	if serves := to.Inventory().Serves; len(copies) > 0 && len(serves) > 0 && !slices.Contains(serves, skerryv1.PermissionEnvironments) {
		return nil, problem.Invalid("runner", "choose another runner", "runner %q has environments disabled, and the workspace has some", to.Name)
	}
	ws := &raftlogv1.Workspace{Id: fork.GetWorkspace(), Runner: to.Name, EnvironmentIds: slices.Sorted(maps.Values(copies)),
		ReplicationPolicy: parent.GetReplicationPolicy(), ReplicationIntervalS: parent.GetReplicationIntervalS(),
		Restore: &raftlogv1.Replica{Runner: from.Link.Name, Digest: res.Msg.GetHead().GetDigest(), ForkOf: parent.GetId(), ForkBundle: res.Msg.GetBundle()}}
	for original, parents := range s.Store.Read().Agent(parent.GetAgent()).GetEnvironmentCopies() {
		if own := copies[parents]; own != "" {
			copies[original] = own
		}
	}
	return &raftlogv1.ForkAgent{Workspace: ws, EnvironmentCopies: copies}, nil
}

// restore starts the first attempt and waits briefly for it. The caller needs the
// child's secret whatever happens. The leader's task waits for the attempt, which
// ends with the runner's link at the latest, and repeats it if it fails.
func (s *ForkService) restore(ctx context.Context, id string) *skerryv1.Workspace {
	done := make(chan error, 1)
	go func() { done <- s.Restorer.restoreMoved(context.WithoutCancel(ctx), id) }()
	var err error
	select {
	case err = <-done:
	case <-time.After(forkGrace):
	}
	ws := s.Workspaces.apiWorkspace(s.Store.Read().Workspace(id))
	if err != nil {
		ws.Detail = waitDetail(failedAttempt(s.Store.Read().Workspace(id), err))
	}
	return ws
}

// fromFork has the source offer the bundle that it prepared.
func (r *Restorer) fromFork(ctx context.Context, ws *raftlogv1.Workspace, source, to *links.Link) (*skerryv1.AdoptWorkspaceRequest, error) {
	from := ws.GetRestore()
	_, pull, err := r.Replicator.offer(ctx, source, to.Name, &skerryv1.OfferReplicaRequest{Fork: &skerryv1.ForkOffer{Workspace: ws.GetId(), Bundle: from.GetForkBundle()}})
	if connect.CodeOf(err) == connect.CodeNotFound {
		err = errSourceMissing
	}
	return &skerryv1.AdoptWorkspaceRequest{Tree: from.GetDigest(), Bundle: from.GetForkBundle(), ForkOf: from.GetForkOf(), Source: pull}, err
}

// releaseFork ends the source's lease on a fork's bundle, which otherwise expires.
func (r *Restorer) releaseFork(ctx context.Context, workspace, source string) {
	l := r.Links.Get(source)
	if l == nil {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), links.AskTimeout)
	defer cancel()
	if _, err := l.Transfers.OfferReplica(ctx, connect.NewRequest(&skerryv1.OfferReplicaRequest{Fork: &skerryv1.ForkOffer{Workspace: workspace, Release: true}})); err != nil {
		r.Logger.WarnContext(ctx, "source of a fork not released", "workspace", workspace, "runner", source, "error", err)
	}
}
