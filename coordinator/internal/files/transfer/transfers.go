package transfer

import (
	"cmp"
	"context"
	"crypto/sha256"
	"log/slog"
	"slices"
	"strconv"
	"strings"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/coordinator/internal/base/input"
	"skerry.internal/coordinator/internal/base/rpcerr"
	"skerry.internal/coordinator/internal/base/statestore"
	"skerry.internal/coordinator/internal/exec/routing"
	"skerry.internal/coordinator/internal/fleet/links"
	"skerry.internal/coordinator/state"
	"skerry.internal/proto/ids"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	maxTransferWait     = 30 * time.Second
	defaultTransfers    = 50
	maxTransfers        = 200
	defaultTransferPage = 200
	maxTransferPage     = 1000
	// FamilyTransfers is how many of an agent and its family may be open.
	FamilyTransfers = 1000
)

// Service implements skerry.v1.TransferService.
type Service struct {
	// AwaitTurn waits for a target's ordered commands in the leader's queue.
	AwaitTurn func(context.Context, *raftlogv1.Workspace) error

	Store  statestore.Store
	Links  links.Directory
	Quota  quota
	Router router
	Logger *slog.Logger
	// Started wakes the Director for a new transfer. It has a buffer of one.
	Started chan<- struct{}
}

// StartTransfer implements TransferServiceHandler.
func (s *Service) StartTransfer(ctx context.Context, req *connect.Request[skerryv1.StartTransferRequest]) (*connect.Response[skerryv1.StartTransferResponse], error) {
	id := auth.Caller(ctx)
	t, err := newTransfer(req.Msg)
	if err != nil {
		return nil, err
	}
	t.Agent = id.Subject
	view := s.Store.Read()
	if known := view.TransferByKey(id.Subject, t.GetIdempotencyKey()); t.GetIdempotencyKey() != "" && known != nil && slices.Equal(known.GetRequestHash(), t.GetRequestHash()) {
		return connect.NewResponse(&skerryv1.StartTransferResponse{Transfer: apiTransfer(known)}), nil
	}
	if err := s.setEnds(ctx, t, req.Msg); err != nil {
		return nil, err
	}
	if err := s.Quota.MakeRoom(id, t); err != nil {
		return nil, err
	}
	if id.Role == skerryv1.RoleAgent && openOfFamily(view, id.Subject) >= FamilyTransfers {
		return nil, problem.Limit("", "1000 unfinished transfers per top-level agent and its descendants", "wait for transfers to finish, or cancel some (skerry transfer cancel)")
	}
	number := view.Runner(t.GetTargetRunner()).GetNumber()
	t.Id = ids.New(ids.Transfer, number, s.Store.Now()).String()
	answer, err := s.Store.Apply(ctx, &raftlogv1.Command{Op: &raftlogv1.Command_CreateTransfer{CreateTransfer: &raftlogv1.CreateTransfer{Transfer: t}}})
	if err != nil {
		return nil, err
	}
	select {
	case s.Started <- struct{}{}:
	default:
	}
	return connect.NewResponse(&skerryv1.StartTransferResponse{Transfer: apiTransfer(answer.GetTransfer())}), nil
}

// openOfFamily counts the open transfers of an agent's family, which could take
// all places of state.MaxAllActiveTransfers; few of all are not counted.
func openOfFamily(view state.Reader, agent string) (n int) {
	open := view.OpenTransfers()
	if len(open) < FamilyTransfers {
		return 0
	}
	root := view.Root(agent)
	for _, t := range open {
		if !skerryv1.TransferEnded(t.GetState()) && view.Root(t.GetAgent()) == root {
			n++
		}
	}
	return n
}

// newTransfer checks what is asked for and makes the record of it.
func newTransfer(req *skerryv1.StartTransferRequest) (*raftlogv1.Transfer, error) {
	const maxKey = 128
	mappings, err := checkMappings(req.GetMappings())
	if err != nil {
		return nil, err
	}
	conflict := req.GetConflict()
	switch conflict {
	case "":
		conflict = skerryv1.ConflictReject
	case skerryv1.ConflictReject, skerryv1.ConflictOverwrite:
	default:
		return nil, problem.Invalid("conflict", "use reject or overwrite", "unknown value %.64q", conflict)
	}
	switch {
	case req.GetSource() == "":
		return nil, problem.Invalid("source", "give a workspace id from ListTransferWorkspaces", "is empty")
	case req.GetTarget() == "":
		return nil, problem.Invalid("target", "give a workspace id from ListTransferWorkspaces", "is empty")
	case len(req.GetIdempotencyKey()) > maxKey:
		return nil, problem.Limit("idempotencyKey", "128 bytes", "use a shorter key")
	case len(req.GetSourceSnapshot()) > input.MaxDigest:
		return nil, problem.Limit("sourceSnapshot", "128 bytes", "use a snapshot digest from the workspace's history")
	}
	raw, err := proto.MarshalOptions{Deterministic: true}.Marshal(req)
	if err != nil {
		return nil, err
	}
	hash := sha256.Sum256(raw)
	return &raftlogv1.Transfer{Source: req.GetSource(), Target: req.GetTarget(), SourceBranch: req.GetSourceBranch(), Snapshot: req.GetSourceSnapshot(),
		Mappings: mappings, Conflict: conflict, IdempotencyKey: req.GetIdempotencyKey(), RequestHash: hash[:]}, nil
}

// setEnds finds the workspaces, which must be the caller's to use, and the
// snapshot that is copied from.
func (s *Service) setEnds(ctx context.Context, t *raftlogv1.Transfer, req *skerryv1.StartTransferRequest) error {
	view, id := s.Store.Read(), auth.Caller(ctx)
	source, target := view.Workspace(req.GetSource()), view.Workspace(req.GetTarget())
	if !id.MayUse(s.Store.Read(), source) {
		return problem.Missing("source", "no such workspace")
	}
	if !id.MayUse(s.Store.Read(), target) {
		return problem.Missing("target", "no such workspace")
	}
	if err := s.AwaitTurn(ctx, target); err != nil {
		return err
	}
	source, sourceErr := s.Router.Admit(ctx, source)
	target, targetErr := s.Router.Admit(ctx, target)
	if err := cmp.Or(sourceErr, targetErr, routing.Usable(target)); err != nil {
		return err
	}
	t.TargetRunner, t.TargetEpoch = target.GetRunner(), target.GetEpoch()
	t.SourceRunner, t.SourceEpoch = source.GetRunner(), source.GetEpoch()
	if req.GetSourceBranch() != "" {
		b := view.Branch(req.GetSourceBranch())
		if b == nil || b.GetWorkspace() != source.GetId() || !id.Allows(b.GetRunner()) {
			return problem.Missing("sourceBranch", "no such branch of the source workspace")
		}
		if b.GetState() == skerryv1.BranchLost {
			return routing.LostBranch(b)
		}
		t.SourceRunner, t.SourceEpoch = b.GetRunner(), b.GetEpoch()
		t.Snapshot = cmp.Or(t.Snapshot, b.GetDigest())
	} else if err := routing.Usable(source); err != nil {
		return err
	}
	if sourceLost(view, t) {
		return problem.New(connect.CodeFailedPrecondition, problem.WorkspaceLost, "assign the workspace to another runner from its replica, or copy from another workspace",
			"the source's runner %q was removed", t.GetSourceRunner())
	}
	if t.GetSnapshot() == "" {
		t.Snapshot = s.currentHead(ctx, source)
	}
	if t.GetSnapshot() == "" {
		return problem.New(connect.CodeFailedPrecondition, problem.NotFound, "run a command or write a file there first", "nothing is committed in the source workspace yet")
	}
	return nil
}

// currentHead asks the runner, where it can be asked, since the replicated head
// may be a moment behind.
func (s *Service) currentHead(ctx context.Context, ws *raftlogv1.Workspace) string {
	if live := s.Router.LiveWorkspace(ctx, ws, links.CurrentTimeout); live != nil {
		return live.GetHead().GetDigest()
	}
	return ws.GetHead().GetDigest()
}

// ownTransfer finds a transfer of the caller; others' are answered like none.
func (s *Service) ownTransfer(ctx context.Context, id string) (*raftlogv1.Transfer, error) {
	t := s.Store.Read().Transfer(id)
	if t == nil || !ownsTransfer(s.Store.Read(), auth.Caller(ctx), t) {
		return nil, problem.Missing("transferId", "no such transfer")
	}
	return t, nil
}

// ownsTransfer: the caller's agent started it, between runners that its token is for.
// The record has the runners that its workspaces were on, which they may have been visiting.
func ownsTransfer(view state.Reader, id auth.Identity, t *raftlogv1.Transfer) bool {
	allows := func(workspace, runner string) bool {
		return id.Allows(routing.HomeWhileOn(view, workspace, runner)) || id.MayUse(view, view.Workspace(workspace))
	}
	source := allows(t.GetSource(), t.GetSourceRunner())
	if t.GetSourceBranch() != "" {
		source = id.Allows(t.GetSourceRunner())
	}
	target := allows(t.GetTarget(), t.GetTargetRunner())
	return t.GetAgent() == id.Subject && source && target
}

// GetTransfer implements TransferServiceHandler.
func (s *Service) GetTransfer(ctx context.Context, req *connect.Request[skerryv1.GetTransferRequest]) (*connect.Response[skerryv1.GetTransferResponse], error) {
	ask, err := filesRequest(req.Msg)
	if err != nil {
		return nil, err
	}
	t, err := s.awaitTransfer(ctx, req.Msg.GetTransferId(), time.Duration(req.Msg.GetWaitMs())*time.Millisecond)
	if err != nil {
		return nil, err
	}
	out := &skerryv1.GetTransferResponse{Transfer: apiTransfer(t)}
	s.addFiles(ctx, t, ask, out)
	return connect.NewResponse(out), nil
}

func filesRequest(req *skerryv1.GetTransferRequest) (*skerryv1.ListTransferFilesRequest, error) {
	ask := &skerryv1.ListTransferFilesRequest{TransferId: req.GetTransferId(), Limit: req.GetFileLimit(), State: req.GetFileState()}
	if ask.GetLimit() == 0 {
		ask.Limit = defaultTransferPage
	}
	switch {
	case ask.GetLimit() > maxTransferPage:
		return nil, problem.Limit("fileLimit", "1000 files per page", "request fewer and use nextPageToken")
	case time.Duration(req.GetWaitMs())*time.Millisecond > maxTransferWait:
		return nil, problem.Limit("waitMs", "30000 ms", "wait again")
	}
	if token := req.GetPageToken(); token != "" {
		after, err := strconv.ParseUint(token, 10, 63)
		if err != nil {
			return nil, rpcerr.BadPageToken()
		}
		ask.After = after
	}
	switch ask.GetState() {
	case "", skerryv1.FilePending, skerryv1.FileCopying, skerryv1.StateCompleted, skerryv1.StateFailed, skerryv1.StateCancelled, skerryv1.StateUnknown:
		return ask, nil
	}
	return nil, problem.Invalid("fileState", "use pending, copying, completed, failed, cancelled or unknown", "unknown state")
}

// awaitTransfer gives a transfer when it has ended, or after wait.
func (s *Service) awaitTransfer(ctx context.Context, id string, wait time.Duration) (*raftlogv1.Transfer, error) {
	timeout := time.After(wait)
	for {
		changed := s.Store.Changed()
		t, err := s.ownTransfer(ctx, id)
		if err != nil || skerryv1.TransferEnded(t.GetState()) {
			return t, err
		}
		select {
		case <-changed:
		case <-timeout:
			return t, nil
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// addFiles asks the target for the files' outcomes, and while the transfer goes
// on for its counts.
func (s *Service) addFiles(ctx context.Context, t *raftlogv1.Transfer, ask *skerryv1.ListTransferFilesRequest, out *skerryv1.GetTransferResponse) {
	if t.GetStarted() == nil && skerryv1.TransferEnded(t.GetState()) {
		out.Files = neverBegun(t, ask)
		return
	}
	if t.GetStarted() == nil {
		out.FilesUnavailable = "files are listed once the target runner starts the transfer"
		return
	}
	l := s.Links.Get(t.GetTargetRunner())
	if l == nil {
		out.FilesUnavailable = "the file list is on the target runner, which is not connected"
		return
	}
	ctx, cancel := context.WithTimeout(ctx, links.AskTimeout)
	defer cancel()
	res, err := l.Transfers.ListTransferFiles(ctx, connect.NewRequest(ask))
	if err != nil {
		out.FilesUnavailable = "the target runner did not return the file list"
		return
	}
	out.Files = res.Msg.GetFiles()
	if next := res.Msg.GetNext(); next > 0 {
		out.NextPageToken = strconv.FormatUint(next, 10)
	}
	if status := res.Msg.GetStatus(); !skerryv1.TransferEnded(t.GetState()) && !skerryv1.TransferEnded(status.GetState()) {
		out.Transfer.Counts, out.Transfer.Bytes, out.Transfer.BytesCompleted = status.GetCounts(), status.GetBytes(), status.GetBytesCompleted()
		out.Transfer.Problem, out.Transfer.Route = status.GetProblem(), status.GetRoute()
	}
}

// neverBegun are the files of a transfer that ended before its target knew of
// it: its mappings.
func neverBegun(t *raftlogv1.Transfer, ask *skerryv1.ListTransferFilesRequest) []*skerryv1.TransferFile {
	if ask.GetAfter() > 0 || (ask.GetState() != "" && ask.GetState() != t.GetState()) {
		return nil
	}
	var out []*skerryv1.TransferFile
	for _, m := range t.GetMappings() {
		f := &skerryv1.TransferFile{Path: strings.ToValidUTF8(m.GetTarget(), "\uFFFD"), State: t.GetState()}
		if t.GetReason() != "" {
			f.Problem = &skerryv1.TransferProblem{Reason: t.GetReason(), Message: t.GetMessage()}
		}
		out = append(out, f)
	}
	return out
}

// ListTransfers implements TransferServiceHandler.
func (s *Service) ListTransfers(ctx context.Context, req *connect.Request[skerryv1.ListTransfersRequest]) (*connect.Response[skerryv1.ListTransfersResponse], error) {
	limit := cmp.Or(int(req.Msg.GetLimit()), defaultTransfers)
	if limit > maxTransfers {
		return nil, problem.Limit("limit", "200 transfers", "request fewer and use nextPageToken")
	}
	if token := req.Msg.GetPageToken(); token != "" {
		if _, err := ids.Parse(ids.Transfer, token); err != nil {
			return nil, rpcerr.BadPageToken()
		}
	}
	switch state := req.Msg.GetState(); {
	case state == "" || state == skerryv1.StateQueued || state == skerryv1.StateRunning || skerryv1.TransferEnded(state):
	default:
		return nil, problem.Invalid("state", "use queued, running, completed, partial, failed, cancelled or unknown", "unknown state")
	}
	id, everybody := auth.Caller(ctx), req.Msg.GetEverybody()
	all := s.Store.Read().TransfersOfAgent(id.Subject)
	if everybody {
		if id.Role != skerryv1.RoleAdmin {
			return nil, problem.New(connect.CodePermissionDenied, problem.PermissionDenied, "omit everybody, or use an admin token", "only an admin can list the transfers of all agents")
		}
		all = s.Store.Read().AllTransfers()
	}
	out := &skerryv1.ListTransfersResponse{}
	for _, t := range slices.Backward(all) {
		if (!everybody && !ownsTransfer(s.Store.Read(), id, t)) || (req.Msg.GetPageToken() != "" && t.GetId() >= req.Msg.GetPageToken()) || (req.Msg.GetState() != "" && t.GetState() != req.Msg.GetState()) {
			continue
		}
		if len(out.Transfers) == limit {
			out.NextPageToken = out.GetTransfers()[limit-1].GetId()
			break
		}
		listed := apiTransfer(t)
		if !ownsTransfer(s.Store.Read(), id, t) {
			listed.Mappings, listed.Snapshot = nil, ""
			if listed.Problem != nil {
				listed.Problem.Message = "" // it may name a file
			}
		}
		out.Transfers = append(out.Transfers, listed)
	}
	return connect.NewResponse(out), nil
}

// CancelTransfer implements TransferServiceHandler. The target is told at once
// where it can be; else the director does.
func (s *Service) CancelTransfer(ctx context.Context, req *connect.Request[skerryv1.CancelTransferRequest]) (*connect.Response[skerryv1.CancelTransferResponse], error) {
	if _, err := s.ownTransfer(ctx, req.Msg.GetTransferId()); err != nil {
		return nil, err
	}
	answer, err := s.Store.Apply(ctx, &raftlogv1.Command{Op: &raftlogv1.Command_CancelTransfer{
		CancelTransfer: &raftlogv1.CancelTransfer{Id: req.Msg.GetTransferId()}}})
	if err != nil {
		return nil, err
	}
	t := answer.GetTransfer()
	if l := s.Links.Get(t.GetTargetRunner()); l != nil && t.GetState() == skerryv1.StateRunning {
		if _, err := stopAt(ctx, l, t.GetId()); err != nil {
			s.Logger.DebugContext(ctx, "target not told of the cancel yet", "transfer", t.GetId(), "error", err)
		}
	}
	return connect.NewResponse(&skerryv1.CancelTransferResponse{Transfer: apiTransfer(t)}), nil
}

// ListTransferWorkspaces implements TransferServiceHandler.
func (s *Service) ListTransferWorkspaces(ctx context.Context, _ *connect.Request[skerryv1.ListTransferWorkspacesRequest]) (*connect.Response[skerryv1.ListTransferWorkspacesResponse], error) {
	out := &skerryv1.ListTransferWorkspacesResponse{}
	for _, ws := range auth.Caller(ctx).UsableWorkspaces(s.Store.Read()) {
		state := skerryv1.RunnerDown
		if s.Links.Get(ws.GetRunner()) != nil {
			state = skerryv1.RunnerUp
		}
		out.Workspaces = append(out.Workspaces, &skerryv1.TransferWorkspace{Id: ws.GetId(), Agent: ws.GetAgent(), Runner: cmp.Or(ws.GetVisitHome(), ws.GetRunner()), RunnerState: state,
			Snapshot: ws.GetHead().GetDigest(), Seq: ws.GetHead().GetSeq()})
	}
	return connect.NewResponse(out), nil
}
