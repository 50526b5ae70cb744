package mcp

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"skerry.internal/internal/api/outcome"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// A result has at most shownRanks ranks, each with these limits on its lists of changed paths.
const (
	shownRanks = 16
	rankPaths  = 5
	rankText   = 150
)

type branchArgs struct {
	Branch string `json:"branch,omitempty" jsonschema:"Read the files of a rank: its branch from execution_status."`
}

// selector is nil for the agent's workspace.
func (a branchArgs) selector(ctx context.Context) (*skerryv1.WorkspaceSelector, error) {
	if a.Branch == "" {
		return nil, nil //nolint:nilnil // requests take nil
	}
	if placeOf(ctx) != "" {
		return nil, problem.Invalid("branch", `pass "none" as the instance`, "does not apply in an instance")
	}
	return &skerryv1.WorkspaceSelector{Branch: a.Branch}, nil
}

// boundRanks keeps the first ranks and the one that failed.
func boundRanks(ctx context.Context, e *skerryv1.Execution) {
	e.Ranks = slices.DeleteFunc(e.Ranks, func(r *skerryv1.Rank) bool { return r.Rank >= shownRanks && r.Rank != e.GetVerdict().GetRank() })
	for _, r := range e.Ranks {
		r.WaitingFor = clipText(explain(ctx, r.WaitingFor), rankText)
		if r.Verdict != nil {
			r.Verdict.Detail, r.Verdict.Hint = clipText(r.Verdict.Detail, rankText), ""
		}
		boundChanges(r.Changes, rankPaths, rankText)
	}
}

func writeRanks(ctx context.Context, out *strings.Builder, e *skerryv1.Execution) {
	if len(e.Ranks) < 2 {
		return
	}
	for _, r := range e.Ranks {
		fmt.Fprintf(out, "rank %d on %s %s\n", r.Rank, cmp.Or(r.Runner, "no runner"), stateText(&skerryv1.Execution{State: r.State, Verdict: r.Verdict, WaitingFor: r.WaitingFor}))
		if changes := outcome.RankChanges(r); changes != "" {
			fmt.Fprintf(out, "  its own copy, branch %s, kept until %s: %s", r.Branch, stamp(r.BranchExpires), changes)
			if written := slices.Concat(r.Changes.Created, r.Changes.Modified); len(written) > 0 {
				fmt.Fprintf(out, " (%s)", firstOf(written, int(r.Changes.CreatedCount+r.Changes.ModifiedCount)))
			}
			fmt.Fprintln(out, explain(ctx, "; call read_file or list_files with branch"))
		}
	}
	if more := int(e.GetCommand().GetNodes()) - len(e.Ranks); more > 0 {
		fmt.Fprintf(out, "[... %d more ranks ...]\n", more)
	}
}
