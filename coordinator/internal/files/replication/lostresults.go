package replication

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"skerry.internal/coordinator/internal/base/input"
	"skerry.internal/coordinator/internal/base/statestore"
	"skerry.internal/coordinator/internal/exec/routing"
	"skerry.internal/coordinator/internal/fleet/links"
	"skerry.internal/coordinator/state"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// maxLostResults limits the executions that one inbox entry names.
const maxLostResults = 20

// lostResultsTimeout limits the search, which delays the next move of the workspace.
const lostResultsTimeout = time.Minute

// reportLostResults names the executions whose changes a restore from a copy has left out. A home has the records
// of its workspaces' visits. ws is the record from before the end of the restore. A failure is only
// logged, because the notice of the restore already says that later changes are missing.
func (r *Restorer) reportLostResults(ctx context.Context, ws *raftlogv1.Workspace, home *links.Link) {
	view, from := r.Store.Read(), ws.GetRestore()
	if from.GetForkOf() != "" || view.PoolRunner(home.Name) || !view.Reclaims() {
		return
	}
	lost, err := findLostResults(ctx, ws, home)
	if len(lost) > 0 {
		err = errors.Join(err, statestore.PostNotice(ctx, r.Store, lostResultsEntry(ws, lost, err == nil)))
	}
	if err != nil {
		r.Logger.WarnContext(ctx, "agent not notified of all lost results", "workspace", ws.GetId(), "error", err)
	}
}

// findLostResults returns the ids of the executions whose results are lost, oldest first. With an error, it returns those found so far.
// It reads all of the agent's records, because they are ordered by submission, and any number can follow the last one that ended.
func findLostResults(ctx context.Context, ws *raftlogv1.Workspace, home *links.Link) (lost []string, err error) {
	ctx, cancel := context.WithTimeout(ctx, lostResultsTimeout)
	defer cancel()
	at := routing.Target{Link: home, Workspace: &raftlogv1.Workspace{Agent: ws.GetAgent(), Runner: home.Name}}
	req := &skerryv1.ListExecutionsRequest{Limit: recentExecutions}
	for {
		page, err := routing.Forward(ctx, at, req, home.Executions.ListExecutions, routing.Reads)
		if err != nil {
			return lost, err
		}
		lost = slices.Concat(lostResults(ws, page.Msg.GetExecutions()), lost)
		req.PageToken = page.Msg.GetNextPageToken()
		if req.GetPageToken() == "" {
			return lost, nil
		}
	}
}

// lostResults returns the ids of the executions that changed files after the copy that ws is restored from, oldest first.
func lostResults(ws *raftlogv1.Workspace, newestFirst []*skerryv1.Execution) (lost []string) {
	from := ws.GetRestore()
	for _, e := range slices.Backward(newestFirst) {
		// Other epochs use the same sequence numbers for other snapshots.
		sameHistory := e.GetWorkspace() == ws.GetId() && from.GetEpoch() <= e.GetEpoch() && e.GetEpoch() < ws.GetEpoch()
		changes := e.GetChanges()
		changedFiles := len(changes.GetCreated())+len(changes.GetModified())+len(changes.GetDeleted()) > 0
		if sameHistory && changedFiles && e.GetSnapshot().GetSeq() > from.GetSeq() {
			lost = append(lost, input.Clip(e.GetId(), input.MaxDigest))
		}
	}
	return lost
}

func lostResultsEntry(ws *raftlogv1.Workspace, lost []string, complete bool) *raftlogv1.InboxEntry {
	named := strings.Join(lost[:min(len(lost), maxLostResults)], ", ")
	if len(lost) > maxLostResults {
		named += fmt.Sprintf(" and %d later ones", len(lost)-maxLostResults)
	}
	if !complete {
		named += "; earlier commands could not be checked"
	}
	text := fmt.Sprintf("workspace %s has lost the results of commands that had ended; run them again if you need their files: %s", ws.GetId(), named)
	return &raftlogv1.InboxEntry{Agent: ws.GetAgent(), Kind: state.EntryWorkspaceRestored, Id: ws.GetId(), Text: text}
}
