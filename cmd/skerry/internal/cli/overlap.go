package cli

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"skerry.internal/cmd/skerry/internal/display"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// warnStale reports, once per run, that a committed read may be out of date.
func (a *app) warnStale(running []string) {
	if len(running) > 0 && !a.warnedStale {
		a.warnedStale = true
		_, _ = fmt.Fprintf(a.stderr, "skerry: committed files only; use --live to see the changes of running executions: %s\n", strings.Join(running, ", "))
	}
}

// warnUnfinished reports files and processes that were active when a command ended.
func (a *app) warnUnfinished(e *skerryv1.Execution) {
	if files := unstableText(e.Snapshot); files != "" {
		_, _ = fmt.Fprintf(a.stderr, "skerry: note: still being written by another execution, so not updated in the snapshot: %s\n", files)
	}
	if n := e.GetVerdict().GetLeftoverProcesses(); n > 0 {
		_, _ = fmt.Fprintf(a.stderr, "skerry: leftover background processes killed: %d; to keep one running, start it with --background --concurrent\n", n)
	}
}

func unstableText(s *skerryv1.Snapshot) string {
	const most = 8
	shown := s.GetUnstable()[:min(len(s.GetUnstable()), most)]
	text := display.OneLine(strings.Join(shown, ", "))
	if more := int(s.GetUnstableCount()) - len(shown); more > 0 {
		text += fmt.Sprintf(" and %d more", more)
	}
	return text
}

// overlapRows returns the status rows about concurrent work that apply to an execution.
func overlapRows(e *skerryv1.Execution) [][]string {
	return slices.DeleteFunc([][]string{
		{"waits for", e.GetWaitingFor()},
		{"joins", e.GetCommand().GetJoin()},
		{"overlapping", strings.Join(e.GetOverlapping(), ", ")},
		{"checkpoint", e.GetCheckpoint().GetDigest()},
		{"unstable", unstableText(cmp.Or(e.GetSnapshot(), e.GetCheckpoint()))},
		{"leftovers killed", fmt.Sprint(e.GetVerdict().GetLeftoverProcesses())},
	}, func(row []string) bool { return row[1] == "" || row[1] == "0" })
}

// waitingSuffix says what a queued execution waits for.
func waitingSuffix(e *skerryv1.Execution) string {
	if e.GetProblem() != "" {
		return " (" + display.OneLine(e.GetProblem()) + ")"
	}
	if e.GetWaitingFor() == "" {
		return ""
	}
	return " (waits for " + display.OneLine(e.WaitingFor) + ")"
}

// madeBy names the source of a commit and the executions that may have contributed.
func madeBy(r *skerryv1.Revision) string {
	by := r.GetSourceKind() + " " + r.GetSource()
	if len(r.GetOverlapping()) > 0 {
		by += " (overlapping: " + strings.Join(r.Overlapping, ", ") + ")"
	}
	return by
}
