package transfer

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/base/input"
	"skerry.internal/coordinator/internal/base/rpcerr"
	"skerry.internal/coordinator/internal/base/statestore"
	"skerry.internal/coordinator/internal/base/task"
	"skerry.internal/coordinator/internal/fleet/links"
	"skerry.internal/coordinator/state"
	"skerry.internal/internal/base/pause"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	// How long one question about a transfer waits for its end.
	directWait = 10 * time.Second
	// Between two attempts at what cannot be done now.
	directRetry = 500 * time.Millisecond
	// A source walks all that is to be copied before it answers.
	prepareTimeout = 5 * time.Minute
)

// Director drives transfers. All progress is in the replicated state or on runners,
// so another leader can take over at any time.
type Director struct {
	Store  statestore.Store
	Links  links.Directory
	Grants *Grants
	Logger *slog.Logger
	// Started is Service.Started.
	Started chan struct{}
}

// DirectTransfers is a leader's task.
func (d *Director) DirectTransfers(ctx context.Context) {
	var pool task.Pool
	defer pool.Wait()
	for {
		changed := d.Store.Changed()
		for _, t := range d.Store.Read().OpenTransfers() {
			// One whose outcome is unknown resolves when its target is back.
			if t.GetState() != skerryv1.StateUnknown || d.Links.Get(t.GetTargetRunner()) != nil {
				pool.Go(t.GetId(), func() error { d.drive(ctx, t.GetId()); return nil })
			}
		}
		if !task.WaitChangeOr(ctx, changed, d.Started) {
			return
		}
	}
}

// drive brings one transfer to its end, or as far as is known.
func (d *Director) drive(ctx context.Context, id string) {
	run := &transferRun{c: d, id: id}
	for ctx.Err() == nil {
		done, err := run.step(ctx)
		if done {
			return
		}
		if err != nil {
			d.Logger.DebugContext(ctx, "transfer waits", "transfer", id, "error", err)
			pause.For(ctx, directRetry)
		}
	}
}

// transferRun is one transfer being driven.
type transferRun struct {
	c        *Director
	id       string
	prepared *skerryv1.PrepareTransferResponse
}

// step does the next thing. done: there is nothing left to do now.
func (r *transferRun) step(ctx context.Context) (done bool, err error) {
	t := r.c.Store.Read().Transfer(r.id)
	switch {
	case t == nil:
		return true, nil
	case skerryv1.TransferEnded(t.GetState()) && t.GetState() != skerryv1.StateUnknown:
		r.release(ctx, t)
		return true, nil
	case t.GetState() == skerryv1.StateQueued:
		return false, r.prepare(ctx, t)
	}
	return r.follow(ctx, t)
}

// prepare has the source make the tree, and marks the transfer as begun before
// the target learns of it: from then on only the target knows how it ends.
func (r *transferRun) prepare(ctx context.Context, t *raftlogv1.Transfer) error {
	if sourceLost(r.c.Store.Read(), t) {
		return r.sourceRemoved(ctx, t)
	}
	if err := r.ask(ctx, t); err != nil {
		return r.failed(ctx, t, err)
	}
	p := r.prepared
	return r.commit(ctx, &raftlogv1.UpdateTransfer{State: skerryv1.StateRunning, Snapshot: input.Clip(p.GetSnapshot(), input.MaxDigest), Bytes: p.GetBytes(),
		Counts: &raftlogv1.Counts{Pending: p.GetEntries(), Failed: uint64(len(p.GetProblems()))}})
}

// ask asks the source for what is to be copied.
func (r *transferRun) ask(ctx context.Context, t *raftlogv1.Transfer) error {
	l := r.c.Links.Get(t.GetSourceRunner())
	if l == nil {
		return rpcerr.Unreachable(t.GetSourceRunner())
	}
	ctx, cancel := context.WithTimeout(ctx, prepareTimeout)
	defer cancel()
	source := r.c.Store.Read().Workspace(t.GetSource())
	res, err := l.Transfers.PrepareTransfer(ctx, connect.NewRequest(&skerryv1.PrepareTransferRequest{TransferId: t.GetId(), Agent: source.GetAgent(),
		Workspace: t.GetSource(), Epoch: t.GetSourceEpoch(), Snapshot: t.GetSnapshot(), Mappings: apiMappings(t.GetMappings())}))
	if err != nil {
		return err
	}
	r.prepared = res.Msg
	return nil
}

// sourceLost reports whether the source's runner was removed, though another may
// have its name by now.
func sourceLost(view state.Reader, t *raftlogv1.Transfer) bool {
	ws := view.Workspace(t.GetSource())
	return view.Runner(t.GetSourceRunner()) == nil || (ws.GetLost() && ws.GetRunner() == t.GetSourceRunner() && ws.GetEpoch() == t.GetSourceEpoch())
}

// sourceRemoved ends a transfer that nobody will prepare any more.
func (r *transferRun) sourceRemoved(ctx context.Context, t *raftlogv1.Transfer) error {
	return r.commit(ctx, &raftlogv1.UpdateTransfer{State: skerryv1.StateFailed, Reason: problem.WorkspaceLost,
		Message: sourceGone(t), Counts: &raftlogv1.Counts{Failed: uint64(len(t.GetMappings()))}})
}

// failed ends a transfer whose source refuses it for good; else it gives err.
func (r *transferRun) failed(ctx context.Context, t *raftlogv1.Transfer, err error) error {
	p, final := refusedForGood(err)
	if !final || t.GetState() != skerryv1.StateQueued {
		return err
	}
	return r.commit(ctx, &raftlogv1.UpdateTransfer{State: skerryv1.StateFailed, Reason: input.Clip(p.GetReason(), input.MaxDigest), Message: input.Clip(p.GetMessage(), input.MaxDetail),
		Counts: &raftlogv1.Counts{Failed: uint64(len(t.GetMappings()))}})
}

// refusedForGood tells a runner's refusal from a link that broke and from what
// may succeed later.
func refusedForGood(err error) (*skerryv1.TransferProblem, bool) {
	var wire *connect.Error
	p := problem.Of(err)
	if p == nil || p.GetRetryable() || !errors.As(err, &wire) || !connect.IsWireError(err) {
		if connect.CodeOf(err) == connect.CodeUnimplemented && connect.IsWireError(err) {
			return &skerryv1.TransferProblem{Reason: problem.Unsupported, Message: "the runner is too old for transfers; upgrade it"}, true
		}
		return nil, false
	}
	if p.GetReason() == problem.Internal || p.GetReason() == problem.ShuttingDown || p.GetReason() == problem.StoreFailed {
		return nil, false
	}
	return &skerryv1.TransferProblem{Reason: p.GetReason(), Message: wire.Message()}, true
}

// follow asks the target how far it is; the first question begins the transfer.
func (r *transferRun) follow(ctx context.Context, t *raftlogv1.Transfer) (done bool, err error) {
	l := r.c.Links.Get(t.GetTargetRunner())
	if l == nil || r.c.Store.Read().Workspace(t.GetTarget()).GetLost() {
		return r.targetAway(ctx, t)
	}
	status, err := r.progress(ctx, l, t)
	if err != nil {
		if p, final := refusedForGood(err); final && p.GetReason() == problem.Unsupported {
			return false, r.commit(ctx, &raftlogv1.UpdateTransfer{State: skerryv1.StateFailed, Reason: p.GetReason(), Message: p.GetMessage()})
		}
		return false, err
	}
	if !skerryv1.TransferEnded(status.GetState()) {
		return false, nil
	}
	return false, r.commit(ctx, endOf(status))
}

// targetAway: the transfer goes on when the target is back, unless it lost the
// workspace meanwhile or was removed: then nobody knows how far it came.
func (r *transferRun) targetAway(ctx context.Context, t *raftlogv1.Transfer) (done bool, err error) {
	view := r.c.Store.Read()
	ws := view.Workspace(t.GetTarget())
	moved := ws.GetRunner() != t.GetTargetRunner() || ws.GetEpoch() != t.GetTargetEpoch() || ws.GetLost()
	if !moved && view.Runner(t.GetTargetRunner()) != nil {
		return false, rpcerr.Unreachable(t.GetTargetRunner())
	}
	if t.GetState() == skerryv1.StateUnknown {
		return true, nil
	}
	return true, r.commit(ctx, &raftlogv1.UpdateTransfer{State: skerryv1.StateUnknown, Reason: problem.Fenced,
		Message: "the target runner is unreachable and its workspace has moved; committed files will be available as a branch when the runner returns"})
}

// progress tells the target what it needs and gives its status.
func (r *transferRun) progress(ctx context.Context, l *links.Link, t *raftlogv1.Transfer) (*skerryv1.TransferStatus, error) {
	if sourceLost(r.c.Store.Read(), t) {
		return r.withoutSource(ctx, l, t)
	}
	if t.GetCancelRequested() {
		if status, err := stopAt(ctx, l, t.GetId()); err != nil || skerryv1.TransferEnded(status.GetState()) {
			return status, err
		}
	}
	if r.prepared == nil {
		if err := r.ask(ctx, t); err != nil {
			return r.statusOnly(ctx, l, t, err)
		}
	}
	spec, err := r.spec(t)
	if err != nil {
		return nil, err
	}
	res, err := l.Transfers.RunTransfer(ctx, connect.NewRequest(spec))
	if err != nil {
		return nil, err
	}
	return res.Msg.GetStatus(), nil
}

// withoutSource stops a transfer that was begun and whose source is gone for
// good, and gives how far it came. What the target has committed stays; one that
// never came to the target is cancelled there, so that it does not begin late.
func (r *transferRun) withoutSource(ctx context.Context, l *links.Link, t *raftlogv1.Transfer) (*skerryv1.TransferStatus, error) {
	status, err := stopAt(ctx, l, t.GetId())
	if err != nil {
		return nil, err
	}
	if !skerryv1.TransferEnded(status.GetState()) {
		return nil, fmt.Errorf("%s, and the target is still stopping", sourceGone(t))
	}
	if status.GetProblem().GetReason() == "" && status.GetState() != skerryv1.StateCompleted {
		status.Problem = &skerryv1.TransferProblem{Reason: problem.WorkspaceLost, Message: sourceGone(t)}
	}
	return status, nil
}

func sourceGone(t *raftlogv1.Transfer) string {
	return fmt.Sprintf("the source's runner %q was removed", t.GetSourceRunner())
}

// statusOnly: without its source a transfer that the target knows may end all the same.
func (r *transferRun) statusOnly(ctx context.Context, l *links.Link, t *raftlogv1.Transfer, cause error) (*skerryv1.TransferStatus, error) {
	ctx, cancel := context.WithTimeout(ctx, links.AskTimeout)
	defer cancel()
	res, err := l.Transfers.ListTransferFiles(ctx, connect.NewRequest(&skerryv1.ListTransferFilesRequest{TransferId: t.GetId(), Limit: 1}))
	if err != nil {
		return nil, errors.Join(cause, err)
	}
	if !skerryv1.TransferEnded(res.Msg.GetStatus().GetState()) {
		return nil, cause
	}
	return res.Msg.GetStatus(), nil
}

func (r *transferRun) spec(t *raftlogv1.Transfer) (*skerryv1.RunTransferRequest, error) {
	p := r.prepared
	target := r.c.Store.Read().Workspace(t.GetTarget())
	spec := &skerryv1.RunTransferRequest{TransferId: t.GetId(), Agent: target.GetAgent(), Workspace: t.GetTarget(), Epoch: t.GetTargetEpoch(), Root: p.GetRoot(),
		Mappings: apiMappings(t.GetMappings()), Problems: p.GetProblems(), Conflict: t.GetConflict(), Entries: p.GetEntries(), Bytes: p.GetBytes(),
		Source: &skerryv1.PullSource{Runner: t.GetSourceRunner(), Peer: p.GetPeer()}, WaitMs: uint32(directWait.Milliseconds())}
	if p.GetRoot() == "" || t.GetSourceRunner() == t.GetTargetRunner() {
		return spec, nil
	}
	var err error
	spec.Source.Grant, err = r.c.Grants.SignGrant(p.GetRoot(), t.GetSourceRunner(), t.GetTargetRunner())
	return spec, err
}

func stopAt(ctx context.Context, l *links.Link, id string) (*skerryv1.TransferStatus, error) {
	ctx, cancel := context.WithTimeout(ctx, links.AskTimeout)
	defer cancel()
	res, err := l.Transfers.StopTransfer(ctx, connect.NewRequest(&skerryv1.StopTransferRequest{TransferId: id}))
	if err != nil {
		return nil, err
	}
	return res.Msg.GetStatus(), nil
}

func endOf(s *skerryv1.TransferStatus) *raftlogv1.UpdateTransfer {
	return &raftlogv1.UpdateTransfer{State: s.GetState(), Counts: raftCounts(s.GetCounts()), Bytes: s.GetBytes(), BytesCompleted: s.GetBytesCompleted(),
		Reason: input.Clip(s.GetProblem().GetReason(), input.MaxDigest), Message: input.Clip(s.GetProblem().GetMessage(), input.MaxDetail), Route: input.Clip(s.GetRoute(), input.MaxDigest)}
}

// release lets the source forget; what it kept ends by itself, too.
func (r *transferRun) release(ctx context.Context, t *raftlogv1.Transfer) {
	l := r.c.Links.Get(t.GetSourceRunner())
	if l == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, links.AskTimeout)
	defer cancel()
	if _, err := l.Transfers.ReleaseTransfer(ctx, connect.NewRequest(&skerryv1.ReleaseTransferRequest{TransferId: t.GetId()})); err != nil {
		r.c.Logger.DebugContext(ctx, "source keeps the tree of an ended transfer for a while", "transfer", t.GetId(), "error", err)
	}
}

func (r *transferRun) commit(ctx context.Context, u *raftlogv1.UpdateTransfer) error {
	u.Id = r.id
	if _, err := r.c.Store.Apply(ctx, &raftlogv1.Command{Op: &raftlogv1.Command_UpdateTransfer{UpdateTransfer: u}}); err != nil {
		return fmt.Errorf("record transfer %s: %w", r.id, err)
	}
	return nil
}
