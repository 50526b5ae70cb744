package instancecmd

import (
	"context"

	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/exec/live"
)

// Journal has the records of executions.
type Journal interface {
	Execution(ctx context.Context, id string) (*skerryv1.Execution, error)
}

// Final waits for an execution's final record. It returns nil if there is none, or ctx ends first.
func Final(ctx context.Context, all *live.Set, j Journal, id string) *skerryv1.Execution {
	e := all.Find(id)
	if e == nil {
		record, _ := j.Execution(ctx, id)
		return record
	}
	select {
	case <-e.Done:
		return e.Record()
	case <-ctx.Done():
		return nil
	}
}
