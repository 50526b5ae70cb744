package console

import (
	skerryv1 "skerry.internal/proto/skerry/v1"
)

type changesData struct {
	place
	From    string
	Changes *skerryv1.Changes
	// SeveralCommits is set if Changes may include some from before the snapshot From.
	SeveralCommits bool
}

// changesPage lists the paths that an execution changed, or that differ between the snapshots from and snapshot.
func changesPage(v *visit) (any, error) {
	if id := v.Query("execution"); id != "" {
		return executionChanges(v, id)
	}
	p, err := placeOf(v)
	if err != nil {
		return nil, err
	}
	return changesSince(v, p, v.Query("from"))
}

func changesSince(v *visit, p place, from string) (changesData, error) {
	res, err := call(v, v.api.workspaces.Diff, &skerryv1.DiffRequest{Workspace: p.selector(), From: from, To: p.Snapshot, Limit: 300})
	p.Snapshot = res.GetTo()
	return changesData{place: p, From: res.GetFrom(), Changes: res.GetChanges()}, err
}

// executionChanges uses the execution's final commit if that has all its changes.
// Checkpoints and concurrent calls commit some of them earlier.
func executionChanges(v *visit, id string) (any, error) {
	res, err := call(v, v.api.executions.GetExecution, &skerryv1.GetExecutionRequest{ExecutionId: id})
	if err != nil {
		return nil, err
	}
	e := res.Execution
	p := place{Workspace: e.Workspace, Snapshot: e.Snapshot.GetDigest()}
	if e.Checkpoint == nil && len(e.Overlapping) == 0 {
		if last, err := changesSince(v, p, e.Snapshot.GetParent()); err == nil && counts(last.Changes) == counts(e.Changes) {
			return last, nil
		}
	}
	return changesData{place: p, Changes: e.Changes, SeveralCommits: true}, nil
}

func counts(c *skerryv1.Changes) [3]uint32 {
	return [3]uint32{c.GetCreatedCount(), c.GetModifiedCount(), c.GetDeletedCount()}
}
