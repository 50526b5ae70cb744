package mcp

import (
	"context"
	"encoding/json"
	"fmt"

	"google.golang.org/protobuf/proto"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

// compactListBytes limits the rows of a compact execution list.
const compactListBytes = 4400

// compactExecution omits the placement, and the snapshot and changes if they are
// unremarkable.
func compactExecution(ctx context.Context, e *skerryv1.Execution) string {
	e = proto.CloneOf(e)
	e.Workspace = ""
	if s := e.Snapshot; s.GetSkippedCount() == 0 && s.GetUnstableCount() == 0 {
		e.Snapshot = nil
	}
	if proto.Size(e.Changes) == 0 {
		e.Changes = nil
	}
	return executionText(ctx, e)
}

// compactExecutions has one line for each execution. Commands share the space that
// is left.
func compactExecutions(all []*skerryv1.Execution) string {
	return rows(all, func(e *skerryv1.Execution) string {
		row := e.Id + " " + e.State
		if v := e.GetVerdict(); v.GetExitCode() != 0 {
			row += fmt.Sprint(" exit ", v.GetExitCode())
		} else if e.State == skerryv1.StateFailed {
			row += " " + v.GetKind()
		}
		return row + "  " + clipEncoded(asked(e.Command), compactListBytes/len(all)-len(row)-6) + "\n"
	})
}

// clipEncoded shortens text to size bytes of JSON, where & and > take six each.
func clipEncoded(text string, size int) string {
	for i, r := range text {
		encoded, _ := json.Marshal(string(r))
		if size -= len(encoded) - len(`""`); size < 0 {
			return text[:i] + "..."
		}
	}
	return text
}
