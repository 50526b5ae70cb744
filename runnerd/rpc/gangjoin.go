package rpc

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"maps"
	"net/http"

	"connectrpc.com/connect"

	"skerry.internal/cas"
	"skerry.internal/envmgr"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/execution"
	"skerry.internal/runnerd/workspace"
)

// usedEnvironment is the revision that rank 0 was given.
type usedEnvironment struct {
	Environment envmgr.Environment `json:"environment"`
	Revision    envmgr.Revision    `json:"revision"`
}

func (s *submitter) encodeEnvironment(ctx context.Context, h http.Header, use *skerryv1.EnvironmentUse) ([]byte, error) {
	env, rev, err := s.environmentHead(ctx, h, "environmentId", use.GetEnvironmentId())
	if err == nil && rev.ID != use.GetRevisionId() {
		err = problem.New(connect.CodeUnavailable, problem.WorkspaceBusy, "repeat the call", "the environment changed during the call").Retry()
	}
	if err != nil {
		return nil, err
	}
	return json.Marshal(usedEnvironment{env, rev})
}

// joiner is in the context of a request that becomes a rank other than 0. That request takes
// the usual way, but with these instead of the agent's workspace and environments.
type joiner struct {
	*skerryv1.JoinGangRequest
	copy        *workspace.Workspace
	environment usedEnvironment
	prefix      string
}

type joinerKey struct{}

func joinerOf(ctx context.Context) *joiner {
	j, _ := ctx.Value(joinerKey{}).(*joiner)
	return j
}

func (j *joiner) apply(record *skerryv1.Execution, l *execution.Launch) error {
	index := int(j.GetRank().GetRank())
	if l.Rank == nil || l.Rank.Size != int(j.GetNodes()) || index < 1 || index >= l.Rank.Size {
		return problem.Invalid("nodes", "give all runners the same workload", "does not match the gang")
	}
	l.Rank.Index, l.Rank.Prefix, l.CheckpointEvery = index, j.prefix, 0
	record.RankOf, record.Workload, record.IdempotencyKey = j.GetRank(), nil, ""
	return nil
}

// JoinGang implements GangControlService.
func (s gangCalls) JoinGang(ctx context.Context, req *connect.Request[skerryv1.JoinGangRequest]) (*connect.Response[skerryv1.JoinGangResponse], error) {
	h, done := req.Header(), &skerryv1.JoinGangResponse{}
	id, agent := h.Get(skerryv1.HeaderExecution), h.Get(skerryv1.HeaderAgent)
	if err := cmp.Or(requireAgent(h), s.executions.engine.Instances.Open()); err != nil {
		return nil, err
	}
	if _, _, err := s.executions.engine.Owner(ctx, id); problem.Of(err).GetReason() != problem.NotFound {
		return answer(done, err)
	}
	lease := "rank-in:" + id
	defer func() { _ = s.copies.Store.EndLease(context.WithoutCancel(ctx), lease) }() // it also expires
	tree, err := s.bring(ctx, lease, req.Msg.GetSnapshot(), req.Msg.GetSnapshotSource())
	if err != nil {
		return nil, err
	}
	w, release, err := s.copies.Take(ctx, agent, tree)
	if err != nil {
		return nil, err
	}
	defer release()
	j := &joiner{JoinGangRequest: req.Msg, copy: w}
	if err := s.borrowEnvironment(ctx, lease, j); err != nil {
		return nil, err
	}
	return answer(done, s.submit(context.WithValue(ctx, joinerKey{}, j), h, req.Msg.GetRequest()))
}

func (s gangCalls) bring(ctx context.Context, lease, digest string, from *skerryv1.PullSource) (tree cas.Digest, err error) {
	if digest == skerryv1.NoSnapshot {
		if tree, err = s.copies.Store.PutDirectory(ctx, &cas.Directory{}); err != nil {
			return tree, err
		}
		from = nil
	} else if tree, err = cas.ParseDigest(digest); err != nil {
		return tree, problem.Invalid("snapshot", "call through a coordinator", "is not a digest")
	}
	return tree, s.transfers.Bring(ctx, lease, tree, from)
}

func (s gangCalls) borrowEnvironment(ctx context.Context, lease string, j *joiner) error {
	if len(j.GetEnvironment()) == 0 {
		return nil
	}
	rev := &j.environment.Revision
	invalid := json.Unmarshal(j.GetEnvironment(), &j.environment)
	tree, err := cas.ParseDigest(rev.Digest)
	if errors.Join(invalid, err) != nil {
		return problem.Invalid("environment", "call through a coordinator", "is not the record of a revision")
	}
	rev.Imported = true
	if err := rev.CheckHost(); err != nil {
		return err
	}
	j.prefix, err = s.copies.Prefixes.Borrow(ctx, j.copy, tree, func() error { return s.transfers.Bring(ctx, lease, tree, j.GetEnvironmentSource()) })
	return err
}

func (s gangCalls) submit(ctx context.Context, h http.Header, req *skerryv1.HeldRequest) (err error) {
	switch r := req.GetRequest().(type) {
	case *skerryv1.HeldRequest_Shell:
		_, err = s.executions.RunShell(ctx, requestWith(h, r.Shell))
	case *skerryv1.HeldRequest_Command:
		_, err = s.executions.RunCommand(ctx, requestWith(h, r.Command))
	case *skerryv1.HeldRequest_Job:
		err = s.jobs.submitAccepted(ctx, h, req)
	default:
		err = problem.Invalid("request", "call through a coordinator", "is empty")
	}
	return err
}

func requestWith[T any](h http.Header, msg *T) *connect.Request[T] {
	req := connect.NewRequest(msg)
	maps.Copy(req.Header(), h)
	return req
}
