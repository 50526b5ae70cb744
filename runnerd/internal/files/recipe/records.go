package recipe

import (
	"context"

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
	// known starts with the records from other runners. It has nil for one that is missing.
	known map[string]*skerryv1.Execution
	// unknown are the executions that were asked for in vain.
	unknown []string
}

func newRecordSet(local records, agent string, given []*skerryv1.Execution) *recordSet {
	r := &recordSet{local: local, agent: agent, known: map[string]*skerryv1.Execution{}}
	for _, e := range given {
		r.known[e.GetId()] = e
	}
	return r
}

// get returns nil if there is no record.
func (r *recordSet) get(ctx context.Context, id string) (*skerryv1.Execution, error) {
	if e, ok := r.known[id]; ok {
		return e, nil
	}
	e, err := r.local.Get(ctx, r.agent, id)
	if problem.Of(err).GetReason() != problem.NotFound {
		return e, err
	}
	r.known[id] = nil
	if len(r.unknown) < maxCandidates+maxSteps {
		r.unknown = append(r.unknown, id)
	}
	return nil, nil //nolint:nilnil // as the comment says
}
