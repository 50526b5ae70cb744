package mcp

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"google.golang.org/protobuf/types/known/timestamppb"

	"skerry.internal/internal/api/ending"
	"skerry.internal/internal/api/outcome"
	"skerry.internal/internal/telemetry/mask"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// listedExecutions is how many executions a list has at most.
const listedExecutions = 50

func executionResult(ctx context.Context, e *skerryv1.Execution) (*result, error) {
	b, err := boundExecution(ctx, e)
	if err != nil {
		return nil, err
	}
	r, changes := &result{structured: b.json, text: []string{b.text}}, b.execution.GetChanges()
	r.compact = func() string { return compactExecution(ctx, b.execution) }
	written := slices.Concat(changes.GetCreated(), changes.GetModified())
	for _, path := range written[:min(len(written), linkedFiles)] {
		r.links = append(r.links, fileLink(path))
	}
	r.ref, r.paged = outputRef(b.execution), true
	return r, nil
}

// executionText tells about one execution: first what happened, last the output.
func executionText(ctx context.Context, e *skerryv1.Execution) string {
	var out strings.Builder
	fmt.Fprintf(&out, "execution %s %s\n", e.Id, stateText(e))
	if !skerryv1.Terminal(e.State) {
		fmt.Fprintln(&out, explain(ctx, "not finished; wait with execution_status (wait_ms); read output with execution_logs; stop it with execution_cancel"))
		if limit := time.Duration(e.GetCommand().GetTimeoutS()) * time.Second; limit > 0 {
			fmt.Fprintln(&out, timeLimitText(ctx, e, limit))
		}
	}
	if hint := e.GetVerdict().GetHint(); hint != "" {
		fmt.Fprintf(&out, "hint: %s\n", hint)
	}
	if e.Emulated != "" {
		fmt.Fprintf(&out, "emulated: linux/%.16s, many times slower than native\n", e.Emulated)
	}
	if e.Problem != "" {
		fmt.Fprintf(&out, "problem: %s\n", clipText(e.Problem, 1000))
	}
	if c := e.GetCommand(); c.GetInstance() != "" {
		fmt.Fprintln(&out, strings.TrimSuffix("instance "+c.Instance+", user "+pathText(c.User), ", user "))
	}
	if e.Workspace != "" {
		writePlacement(&out, e)
	}
	writeOverlap(ctx, &out, e)
	writeChanges(&out, e)
	writeRanks(ctx, &out, e)
	writeOutput(&out, "stdout", e.Stdout)
	writeOutput(&out, "stderr", e.Stderr)
	return out.String()
}

func timeLimitText(ctx context.Context, e *skerryv1.Execution, limit time.Duration) string {
	text := "it is stopped after running for " + strings.NewReplacer("h0m0s", "h", "m0s", "m").Replace(limit.String())
	if e.Workload != nil { // the operator sets the limit
		return text
	}
	return explain(ctx, text+"; for longer work, start it with a larger timeout_s")
}

func writePlacement(out *strings.Builder, e *skerryv1.Execution) {
	fmt.Fprintf(out, "runner %s, workspace %s", e.Runner, e.Workspace)
	if e.Tier != "" {
		fmt.Fprintf(out, ", sandbox tier %s", e.Tier)
	}
	if d := ran(e.Times); d > 0 {
		fmt.Fprintf(out, ", ran %s", d)
	}
	out.WriteByte('\n')
}

func stateText(e *skerryv1.Execution) string {
	if e.Verdict != nil {
		return e.State + ": " + verdictText(e.Verdict)
	}
	out := "is " + e.State
	if e.State == skerryv1.StateQueued && e.QueuePosition > 0 {
		out += fmt.Sprintf(", position %d", e.QueuePosition)
	}
	if e.WaitingFor != "" {
		out += ", waiting for " + clipText(e.WaitingFor, 500)
	}
	return out
}

func verdictText(v *skerryv1.Verdict) string {
	out := v.Kind
	if v.ExitCode != nil {
		out += fmt.Sprintf(" with code %d", *v.ExitCode)
	}
	if v.Signal != "" {
		out += ", signal " + v.Signal
	}
	if v.Limit != "" {
		out += ", limit " + v.Limit
	}
	if v.Detail != "" {
		out += ", " + clipText(v.Detail, 1000)
	}
	if notice := ending.Notice(v); notice != "" {
		out += "; it was " + notice + ", so this is not the command's own result"
	}
	if late := outcome.Suspicions(ending.Deadlines(v.Suspicions)); late != "" {
		out += "; " + late
	}
	return out
}

func ran(t *skerryv1.Times) time.Duration {
	if t.GetStarted() == nil || t.GetEnded() == nil {
		return 0
	}
	return outcome.Span(t.Started, t.Ended).Round(time.Millisecond)
}

func writeOverlap(ctx context.Context, out *strings.Builder, e *skerryv1.Execution) {
	if n := e.GetVerdict().GetLeftoverProcesses(); n > 0 {
		fmt.Fprintln(out, leftoverText(ctx, n))
	}
	if n := len(e.Overlapping); n > 0 {
		fmt.Fprintf(out, "changes may include those of overlapping executions: %s\n", firstOf(e.Overlapping, n))
	}
	if e.Checkpoint != nil {
		fmt.Fprintf(out, "last checkpoint %s\n", snapshotText(e.Checkpoint))
	}
}

func leftoverText(ctx context.Context, n uint32) string {
	return explain(ctx, fmt.Sprintf("leftover background processes killed: %d; to keep one running, start it with background and concurrent", n))
}

func snapshotText(s *skerryv1.Snapshot) string {
	if s.GetUnstableCount() == 0 {
		return s.GetDigest()
	}
	return s.Digest + "; still being written, so not updated: " + firstOf(s.Unstable, int(s.UnstableCount))
}

func writeChanges(out *strings.Builder, e *skerryv1.Execution) {
	if s := e.Snapshot; s != nil {
		fmt.Fprintf(out, "snapshot %s\n", snapshotText(s))
		if s.SkippedCount > 0 {
			fmt.Fprintf(out, "not stored: %d, such as %s\n", s.SkippedCount, firstSkipped(s))
		}
	}
	c := e.Changes
	if c == nil {
		return
	}
	fmt.Fprintf(out, "files: %d created, %d modified, %d deleted\n", c.CreatedCount, c.ModifiedCount, c.DeletedCount)
	writeChanged(out, "A", c.Created, c.CreatedCount, c.Bulk, (*skerryv1.BulkChange).GetCreatedCount)
	writeChanged(out, "M", c.Modified, c.ModifiedCount, c.Bulk, (*skerryv1.BulkChange).GetModifiedCount)
	writeChanged(out, "D", c.Deleted, c.DeletedCount, c.Bulk, (*skerryv1.BulkChange).GetDeletedCount)
}

// writeChanged lists one kind of change, with one line for each bulk directory.
func writeChanged(out *strings.Builder, mark string, paths []string, left uint32, bulk []*skerryv1.BulkChange, count func(*skerryv1.BulkChange) uint32) {
	for _, p := range paths {
		if !slices.ContainsFunc(bulk, func(b *skerryv1.BulkChange) bool { return strings.HasPrefix(p+"/", b.Directory+"/") }) {
			fmt.Fprintf(out, "%s %s\n", mark, pathText(p))
			left--
		}
	}
	for _, b := range bulk {
		if n := count(b); n > 0 {
			fmt.Fprintf(out, "%s %s (%d paths)\n", mark, pathText(b.Directory+"/"), n)
			left -= min(n, left)
		}
	}
	if left > 0 {
		fmt.Fprintf(out, "%s [... %d more ...]\n", mark, left)
	}
}

func firstSkipped(s *skerryv1.Snapshot) string {
	if len(s.Skipped) == 0 {
		return "unlisted paths"
	}
	first := s.Skipped[0]
	return pathText(first.Path) + " (" + first.Kind + ": " + first.Reason + ")"
}

func writeOutput(out *strings.Builder, name string, o *skerryv1.Output) {
	if o.GetTotalBytes() == 0 && o.GetText() == "" {
		return
	}
	fmt.Fprintf(out, "--- %s, %d bytes", name, o.TotalBytes)
	if o.OmittedBytes > 0 {
		fmt.Fprintf(out, ", %d of them omitted here", o.OmittedBytes)
	}
	if o.CollapsedBytes > 0 {
		out.WriteString(", redraws and colour codes removed")
	}
	if o.Binary {
		out.WriteString(", binary: shown with U+FFFD; for text in another encoding, pipe it through iconv")
	}
	out.WriteString(" ---\n" + o.Text)
	if !strings.HasSuffix(o.Text, "\n") {
		out.WriteByte('\n')
	}
}

// executionList shows what tells executions apart; the rest is one call away.
func executionList(page *skerryv1.ListExecutionsResponse, state string) (*result, error) {
	more := page.NextPageToken != ""
	out := &skerryv1.ListExecutionsResponse{UnreachableRunners: page.UnreachableRunners}
	var rows strings.Builder
	for _, e := range page.Executions {
		b := summary(e)
		row := fmt.Sprintf("%s  %s  %s  %s\n", b.Id, stamp(b.GetTimes().GetAccepted()), stateText(b), asked(b.Command))
		if rows.Len()+len(row) > maxText/2 {
			more = true
			break
		}
		rows.WriteString(row)
		out.Executions = append(out.Executions, b)
	}
	if state != "" {
		state += " "
	}
	head := fmt.Sprintf("%d %sexecutions, newest first\n", len(out.Executions), state)
	if more {
		head = fmt.Sprintf("the newest %d %sexecutions; there are more: filter by state\n", len(out.Executions), state)
	}
	if len(out.UnreachableRunners) > 0 {
		head += "partial list; unreachable runners: " + clipText(strings.Join(out.UnreachableRunners, ", "), 500) + "\n"
	}
	r, err := message(out, head+rows.String())
	if err == nil {
		r.compact = func() string { return head + compactExecutions(out.Executions) }
	}
	return r, err
}

// summary is an execution without what can be long.
func summary(e *skerryv1.Execution) *skerryv1.Execution {
	b := &skerryv1.Execution{Id: e.Id, Agent: e.Agent, Runner: e.Runner, Workspace: e.Workspace, State: e.State, Tier: e.Tier, Backend: e.Backend,
		Verdict: e.Verdict, Times: e.Times, Command: e.Command, IdempotencyKey: e.IdempotencyKey, QueuePosition: e.QueuePosition,
		Epoch: e.Epoch, WaitingFor: clipText(e.WaitingFor, 300), Problem: clipText(inToolTerms(e.Problem), 200)}
	boundCommand(b.Command, 100)
	if b.Verdict != nil {
		b.Verdict.Detail, b.Verdict.Hint = clipText(b.Verdict.Detail, 200), ""
	}
	return b
}

func asked(c *skerryv1.Command) string { return pathText(mask.Command(c)) }

// pathText is a name that an agent chose, on one line.
func pathText(p string) string {
	if strings.ContainsFunc(p, func(r rune) bool { return !unicode.IsPrint(r) }) {
		return strconv.Quote(p)
	}
	return p
}

func stamp(t *timestamppb.Timestamp) string {
	if t == nil {
		return "-"
	}
	return t.AsTime().UTC().Format(time.RFC3339)
}

// rows concatenates the text of each item.
func rows[T any](items []T, text func(T) string) string {
	var out strings.Builder
	for _, item := range items {
		out.WriteString(text(item))
	}
	return out.String()
}

// truncate keeps the first items of a list and returns a heading that counts them.
func truncate[T any](items *[]T, most int, noun string) string {
	total := len(*items)
	if total <= most {
		return fmt.Sprintf("%d %s\n", total, noun)
	}
	*items = (*items)[:most]
	return fmt.Sprintf("the first %d of %d %s\n", most, total, noun)
}

func nextPage(ctx context.Context, cursor string) string {
	if cursor == "" {
		return ""
	}
	if advise(ctx, "set cursor") == "" {
		return "this is only the first part; narrow the path or pattern to see others\n"
	}
	return fmt.Sprintf("next page: cursor %q\n", cursor)
}

// withContent returns a summary block and, unless it is empty, a content block.
func withContent(summary, content string) []string {
	if content == "" {
		return []string{summary}
	}
	return []string{summary, content}
}
