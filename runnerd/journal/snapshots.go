package journal

import (
	"context"
	"slices"
	"strings"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Bounds of LeftSnapshot: the agent's records that it searches, and the matches that it decodes.
const (
	searchedRecords = 100_000
	decodedRecords  = 100
)

// LeftSnapshot reports whether the record of an execution in a workspace names a snapshot
// whose digest has the prefix, and which was committed before the commit with the number seq.
func LeftSnapshot(ctx context.Context, j *Journal, agent, workspace, prefix string, seq uint64) (bool, error) {
	records, err := query(ctx, j, scanExecution, `SELECT record FROM executions
		WHERE id IN (SELECT id FROM executions WHERE agent = ?1 ORDER BY id DESC LIMIT ?2)
		AND workspace = ?3 AND instr(record, ?4) > 0 ORDER BY id LIMIT ?5`, agent, searchedRecords, workspace, []byte(prefix), decodedRecords)
	return slices.ContainsFunc(records, func(e *skerryv1.Execution) bool {
		s := e.GetSnapshot()
		return s.GetSeq() < seq && (strings.HasPrefix(s.GetDigest(), prefix) || strings.HasPrefix(s.GetParent(), prefix))
	}), err
}
