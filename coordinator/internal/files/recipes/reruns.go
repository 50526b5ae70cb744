package recipes

import (
	"cmp"
	"context"
	"log/slog"
	"sync"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/coordinator/internal/base/statestore"
	"skerry.internal/coordinator/internal/exec/routing"
	"skerry.internal/coordinator/internal/files/artifact"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Reruns starts, reads and deletes the forks in which recipes run.
type Reruns struct {
	store      statestore.Store
	executions *routing.ExecutionService
	recipes    artifact.Recipes
	checkQuota QuotaCheck
	logger     *slog.Logger
	begun      chan struct{}

	mu     sync.Mutex
	starts map[string]*start
}

// QuotaCheck is the check that a direct request would pass.
type QuotaCheck func(ctx context.Context, procedure string, req any) *problem.Error

// NewReruns needs RunStarts and Expire as tasks of the leader.
func NewReruns(store statestore.Store, executions *routing.ExecutionService, recipes artifact.Recipes, checkQuota QuotaCheck, logger *slog.Logger) *Reruns {
	return &Reruns{store: store, executions: executions, recipes: recipes, checkQuota: checkQuota, logger: logger, begun: make(chan struct{}, 1), starts: map[string]*start{}}
}

// find returns the fork of a rerun that the caller or a descendant started.
func (r *Reruns) find(ctx context.Context, id string) (*raftlogv1.Agent, error) {
	view, caller := r.store.Read(), auth.Caller(ctx)
	child := view.Agent(id)
	if parent, refused := r.storedRefusal(id); refused != nil {
		child = &raftlogv1.Agent{Name: id, Parent: parent, DefaultRunner: refused.GetRunner(), Rerun: refused.GetRerun()}
	}
	if !exists(child) || !caller.InFamily(view, child.GetParent()) || !caller.Allows(child.GetDefaultRunner()) {
		e := problem.Missing("rerunId", "no rerun %.64q; its fork is deleted a day after it has ended", id)
		e.Remedy = "start another rerun"
		return nil, e
	}
	return child, nil
}

// asChild returns a context for one call by a rerun's fork. done ends the call, for which a move waits.
func (r *Reruns) asChild(ctx context.Context, id string, starts bool) (_ context.Context, done func(), _ error) {
	view := r.store.Read()
	tokens := view.TokensOf(id)
	if len(tokens) == 0 || starts && !auth.Valid(tokens[0], r.store.Now()) {
		return nil, nil, auth.Unauthenticated("the token that started the rerun was revoked or has expired")
	}
	ctx, done = context.WithCancel(auth.WithIdentity(ctx, auth.IdentityOf(view, tokens[0], false)))
	return ctx, done, nil
}

// describe waits until the rerun has ended or the time has come.
func (r *Reruns) describe(ctx context.Context, child *raftlogv1.Agent, until time.Time) (*skerryv1.Rerun, error) {
	id, want := child.GetName(), child.GetRerun()
	out := &skerryv1.Rerun{Id: id, Path: want.GetPath(), ExpectedDigest: want.GetDigest(), Unfixed: apiUnfixed(want.GetUnfixed()), Checked: want.GetUnfixed()[checkedKey]}
	s := r.startOf(id)
	// A new leader may not have resumed a stored start yet.
	waiting := s != nil && !s.await(ctx, until) || s == nil && pendingStart(r.store.Read().Agent(id)) != nil
	var ws *raftlogv1.Workspace
	if all := r.store.Read().WorkspacesOfAgent(id); len(all) > 0 {
		ws = all[0]
	}
	out.Workspace, out.Runner = ws.GetId(), ws.GetRunner()
	progress := progressOf(r.store.Read().Agent(id))
	switch {
	case progress != nil:
	case waiting:
		out.Detail = cmp.Or(ws.GetHead().GetDetail(), "its files are being copied")
		return out, nil
	default:
		if refusal := r.refusalOf(id, s); refusal != "" {
			out.Workspace, out.Runner = "", child.GetDefaultRunner()
			out.Outcome, out.Detail = skerryv1.RerunInconclusive, "the command did not start: "+refusal
			return out, nil
		}
	}
	var err error
	if progress != nil {
		err = r.describeChain(ctx, want, progress, out)
	} else if out.Execution, err = r.execution(ctx, id, s, until); err == nil {
		err = r.conclude(ctx, want, out)
	}
	if lost(err) {
		out.Outcome, out.Detail = skerryv1.RerunInconclusive, "its runner was removed, or no longer has its files or its record; start another rerun"
		return out, nil
	}
	return out, err
}

// lost reports whether an attempt to read a fork's execution or file shows that it is gone.
func lost(err error) bool {
	reason := problem.Of(err).GetReason()
	return reason == problem.WorkspaceLost || reason == problem.NotFound
}

// execution returns nil if the command was never submitted, or the fork has no token to ask with.
func (r *Reruns) execution(ctx context.Context, id string, s *start, until time.Time) (*skerryv1.Execution, error) {
	if len(r.store.Read().TokensOf(id)) == 0 { // the restore of a backup has dropped it, or it has expired
		return nil, nil //nolint:nilnil // as the comment says
	}
	ctx, done, err := r.asChild(ctx, id, false)
	if err != nil {
		return nil, err
	}
	defer done()
	var execution string
	if s != nil {
		execution = s.execution
	}
	if execution == "" { // another leader submitted it, if any did
		if execution, err = r.submitted(ctx, id); execution == "" {
			return nil, err
		}
	}
	return r.executions.Executions.Read(ctx, execution, uint32(max(0, time.Until(until).Milliseconds())))
}

// submitted returns the id of a fork's last execution, or "" if it has none.
func (r *Reruns) submitted(ctx context.Context, id string) (string, error) {
	ctx, done, err := r.asChild(ctx, id, false)
	if err != nil {
		return "", err
	}
	defer done()
	list, err := r.executions.ListExecutions(ctx, connect.NewRequest(&skerryv1.ListExecutionsRequest{Limit: 1}))
	if err != nil || len(list.Msg.GetExecutions()) == 0 {
		return "", err
	}
	return list.Msg.GetExecutions()[0].GetId(), nil
}

func (r *Reruns) conclude(ctx context.Context, want *raftlogv1.Rerun, out *skerryv1.Rerun) error {
	e := out.GetExecution()
	switch {
	case e == nil:
		out.Outcome, out.Detail = skerryv1.RerunInconclusive, "the coordinators lost track of it in a change of leader or a restore, or its token has ended; start another rerun"
		return nil
	case !skerryv1.Terminal(e.GetState()):
		out.Detail = progressText(e)
		return nil
	}
	out.Runner = e.GetRunner()
	if result, _ := judge(want, e, ""); result != skerryv1.RerunInconclusive { // otherwise its files may be lost
		if err := r.compareResult(ctx, want, e.GetSnapshot().GetDigest(), out); err != nil {
			return err
		}
	}
	out.Outcome, out.Detail = judge(want, e, out.GetDigest())
	if out.GetOutcome() == skerryv1.RerunDifferent && r.inherited(ctx, out.GetId(), want.GetPath()) {
		out.Outcome, out.Detail = skerryv1.RerunMissing, "the command did not change the file, which still has the older content from the input"
	}
	if out.GetOutcome() != skerryv1.RerunDifferent {
		out.Differences = nil
	}
	if out.GetOutcome() != skerryv1.RerunSame {
		return nil
	}
	doubt, err := r.doubt(ctx, out.GetId(), want.GetPath(), e)
	if doubt != "" {
		out.Outcome, out.Detail = skerryv1.RerunInconclusive, doubt
	}
	return err
}

func progressText(e *skerryv1.Execution) string {
	if e.GetWaitingFor() != "" {
		return "the command is " + e.GetState() + ", and waits for " + e.GetWaitingFor()
	}
	return "the command is " + e.GetState()
}

// inherited reports whether a file is known to be as the fork got it.
func (r *Reruns) inherited(ctx context.Context, id, path string) bool {
	ctx, done, err := r.asChild(ctx, id, false)
	if err != nil {
		return false
	}
	defer done()
	to, err := r.executions.Router.RouteSelector(ctx, nil)
	if err != nil {
		return false
	}
	res, err := routing.Forward(ctx, to, &skerryv1.GetFileProvenanceRequest{Path: "./" + path, Limit: 1}, to.Link.Files.GetFileProvenance, routing.Reads)
	return err == nil && res.Msg.GetSource() == "fork"
}

// digest returns "" if the snapshot has no such file.
func (r *Reruns) digest(ctx context.Context, id, path, snapshot string) (string, error) {
	ctx, done, err := r.asChild(ctx, id, false)
	if err != nil {
		return "", err
	}
	defer done()
	to, err := r.executions.Router.RouteSelector(ctx, nil)
	if err != nil {
		return "", err
	}
	res, err := routing.Forward(ctx, to, &skerryv1.ReadFileRequest{Path: "./" + path, Snapshot: snapshot, Limit: 1}, to.Link.Files.ReadFile, routing.Reads)
	if p := problem.Of(err); p.GetField() == "path" { // it is missing, or not a file
		return "", nil
	}
	if err != nil {
		return "", err
	}
	return res.Msg.GetFile().GetDigest(), nil
}
