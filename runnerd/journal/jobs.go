package journal

import (
	"context"
	"fmt"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Jobs are the executions that run a workload of the operator's, for their lists.
const jobSchema = `
CREATE TABLE IF NOT EXISTS jobs (
	agent TEXT NOT NULL,
	id    TEXT NOT NULL,
	PRIMARY KEY (agent, id)
) WITHOUT ROWID;
`

// Jobs gives the agent's executions that run workloads, newest first. before
// limits to older ids; "" means all.
func (j *Journal) Jobs(ctx context.Context, agent, before string, limit int) ([]*skerryv1.Execution, error) {
	all, err := query(ctx, j, scanExecution, `SELECT e.record FROM jobs JOIN executions e ON e.id = jobs.id
		WHERE jobs.agent = ?1 AND (?2 = '' OR jobs.id < ?2) ORDER BY jobs.id DESC LIMIT ?3`, agent, before, limit)
	if err != nil {
		return nil, fmt.Errorf("list jobs: %w", err)
	}
	return all, nil
}
