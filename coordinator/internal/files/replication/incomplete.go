package replication

import (
	"cmp"
	"context"
	"fmt"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/base/input"
	"skerry.internal/coordinator/internal/base/statestore"
	"skerry.internal/coordinator/state"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// leftBehind refuses to move a workspace whose directory has files that no snapshot has.
func leftBehind(ws *raftlogv1.Workspace) error {
	head, anyway := ws.GetHead(), "; to move without them, run: skerry workspace reassign "+ws.GetId()+" --accept-loss"
	switch {
	case ws.GetLost():
	case head.GetState() == skerryv1.WorkspaceNeedsRepair:
		return problem.New(connect.CodeFailedPrecondition, problem.WorkspaceNeedsRepair, "fix the cause, then run: skerry workspace repair --workspace "+ws.GetId()+anyway,
			"it has files that are not committed: %s", head.GetDetail())
	case head.GetState() == skerryv1.WorkspaceReady && head.GetDetail() != "":
		return problem.New(connect.CodeFailedPrecondition, problem.SnapshotIncomplete, "have its agent remove the files or make them readable"+anyway,
			"it has files that cannot be stored: %s", head.GetDetail())
	}
	return nil
}

// reportNotStored notifies an agent that a handover left files on the old runner.
func (r *Restorer) reportNotStored(ctx context.Context, ws *raftlogv1.Workspace, from, omitted string) error {
	if omitted == "" || !r.Store.Read().Reclaims() {
		return nil
	}
	move := cmp.Or(ws.GetHandover(), fmt.Sprintf("%s@%d", ws.GetId(), ws.GetEpoch()))
	if _, told := r.omitted.Load(move); told {
		return nil
	}
	text := fmt.Sprintf("workspace %s moved from runner %q to %q, but %s", ws.GetId(), from, ws.GetRunner(), input.Clip(omitted, input.MaxDetail))
	if from == ws.GetRunner() {
		text = fmt.Sprintf("workspace %s was restored on runner %q, but %s", ws.GetId(), from, input.Clip(omitted, input.MaxDetail))
	}
	err := statestore.PostNotice(ctx, r.Store, &raftlogv1.InboxEntry{Agent: ws.GetAgent(), Kind: state.EntryWorkspaceRestored, Id: ws.GetId(), Text: text})
	if err == nil {
		r.omitted.Store(move, true)
	}
	return err
}
