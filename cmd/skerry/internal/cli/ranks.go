package cli

import (
	"fmt"
	"time"

	"skerry.internal/cmd/skerry/internal/display"
	"skerry.internal/internal/api/outcome"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// gangPrefix marks a gang, or one of its ranks, in a list.
func gangPrefix(e *skerryv1.Execution) string {
	if text := outcome.Gang(e); text != "" {
		return "[" + text + "] "
	}
	return ""
}

// printRanks prints a gang's ranks, and the changes of those that have a copy of the workspace.
func printRanks(a *app, e *skerryv1.Execution) error {
	if len(e.GetRanks()) < 2 {
		return nil
	}
	rows := [][]string{{"RANK", "RUNNER", "STATE", "VERDICT", "CHIPS", "DETAIL"}}
	for _, r := range e.Ranks {
		rank := &skerryv1.Execution{Verdict: r.Verdict, Devices: r.Devices}
		detail := r.GetVerdict().GetDetail()
		if r.WaitingFor != "" {
			detail = "waits for " + r.WaitingFor
		}
		rows = append(rows, []string{fmt.Sprint(r.Rank), display.OrDash(r.Runner), r.State, display.VerdictText(rank), devicesText(rank), display.OrDash(detail)})
	}
	_, _ = fmt.Fprintln(a.stdout)
	if err := a.table(rows); err != nil {
		return err
	}
	for _, r := range e.Ranks {
		if text := rankFilesText(r); text != "" {
			_, _ = fmt.Fprintf(a.stdout, "\n%s\n", text)
			printChanges(a.stdout, r.Changes)
		}
	}
	return nil
}

// rankFilesText says how to fetch what a rank changed.
func rankFilesText(r *skerryv1.Rank) string {
	changes := outcome.RankChanges(r)
	switch {
	case changes == "":
		return ""
	case r.BranchExpires != nil && r.BranchExpires.AsTime().Before(time.Now()):
		return fmt.Sprintf("rank %d: %s; its copy expired at %s", r.Rank, changes, display.Stamp(r.BranchExpires))
	}
	return fmt.Sprintf("rank %d: %s; fetch them before %s with: skerry file get --branch %s -r PATH", r.Rank, changes, display.Stamp(r.BranchExpires), display.OneLine(r.Branch))
}

// warnRankFiles reports changes that are not in the workspace.
func (a *app) warnRankFiles(e *skerryv1.Execution) {
	var changed []string
	for _, r := range e.GetRanks() {
		if text := rankFilesText(r); text != "" {
			changed = append(changed, text)
		}
	}
	if len(changed) > 1 {
		_, _ = fmt.Fprintf(a.stderr, "skerry: %d ranks changed files in their own copies of the workspace; see: skerry exec status %s\n", len(changed), e.Id)
	} else if len(changed) == 1 {
		_, _ = fmt.Fprintf(a.stderr, "skerry: %s\n", changed[0])
	}
}
