// Package visitors lists the workspaces of other runners that a runner holds.
package visitors

import (
	"context"

	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/files/homelimits"
	"skerry.internal/runnerd/journal"
)

// Visitor is a workspace that is visiting the runner, or the copy that it has left.
type Visitor struct {
	Agent   string
	HasLeft bool
	Limits  *skerryv1.WorkspaceLimits
}

// List returns the visitors in a runner's journal.
func List(ctx context.Context, j *journal.Journal) (visitors []Visitor, err error) {
	all, err := j.Workspaces(ctx)
	if err != nil {
		return nil, err
	}
	for _, w := range all {
		limits, err := homelimits.Read(ctx, j, w.ID)
		if err != nil {
			return nil, err
		}
		if limits != nil {
			visitors = append(visitors, Visitor{Agent: w.Agent, HasLeft: w.State == skerryv1.WorkspaceFenced, Limits: limits})
		}
	}
	return visitors, nil
}
