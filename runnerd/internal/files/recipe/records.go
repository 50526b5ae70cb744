package recipe

import (
	"context"
	"slices"

	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

type records interface {
	Get(ctx context.Context, agent, id string) (*skerryv1.Execution, error)
}

// recordSet has the records of an agent's executions for one request.
type recordSet struct {
	local records
	agent string
	// given are records from other runners.
	given []*skerryv1.Execution
	// unknown are the executions that were asked for in vain.
	unknown []string
}

// get returns nil if there is no record.
func (r *recordSet) get(ctx context.Context, id string) (*skerryv1.Execution, error) {
	if i := slices.IndexFunc(r.given, func(e *skerryv1.Execution) bool { return e.GetId() == id }); i >= 0 {
		return r.given[i], nil
	}
	e, err := r.local.Get(ctx, r.agent, id)
	if problem.Of(err).GetReason() != problem.NotFound {
		return e, err
	}
	if len(r.unknown) < maxCandidates && !slices.Contains(r.unknown, id) {
		r.unknown = append(r.unknown, id)
	}
	return nil, nil //nolint:nilnil // as the comment says
}
