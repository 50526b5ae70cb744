package cli

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"

	"google.golang.org/protobuf/proto"

	"skerry.internal/client"
	"skerry.internal/cmd/skerry/internal/display"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/proto/wire"
)

// fail prints an error: as JSON with --json, else one line.
func (a *app) fail(err error) {
	if a.running != nil {
		err = a.explainInterrupt(a.running.Context(), err)
	}
	p := problem.Of(err)
	if a.json {
		out := map[string]any{"error": display.Message(err)}
		if p != nil {
			out["reason"], out["field"], out["limit"], out["remedy"], out["retryable"] = p.Reason, p.Field, p.Limit, p.Remedy, p.Retryable
		}
		b, _ := json.Marshal(out)
		_, _ = fmt.Fprintln(a.stderr, string(b))
		return
	}
	text := display.WithCommands(err)
	if p != nil && a.running != nil {
		text = inTypedTerms(a.running, text, p.Field)
	}
	if p != nil {
		text += a.upRemedy(p, text) + " (" + p.Reason + ")"
	}
	var output string
	if errors.As(err, new(*client.InstanceError)) {
		text, output, _ = strings.Cut(text, "\n")
	}
	_, _ = fmt.Fprintf(a.stderr, "skerry: %s\n", display.OneLine(text))
	for line := range strings.Lines(output) {
		_, _ = fmt.Fprintf(a.stderr, "  %s\n", display.OneLine(strings.TrimRight(line, "\r\n")))
	}
}

// print prints v with --json, and otherwise calls text.
func (a *app) print(v any, text func() error) error {
	if a.json {
		return a.printJSON(v)
	}
	return text()
}

// report prints v with --json, and otherwise the formatted text.
func (a *app) report(v any, format string, args ...any) error {
	return a.print(v, func() error { return a.printf(format, args...) })
}

func (a *app) printJSON(v any) error {
	b, err := json.Marshal(v)
	if m, ok := v.(proto.Message); ok {
		b, err = wire.MarshalJSON(m)
	}
	if err != nil {
		return err
	}
	return a.println(string(b))
}

func short(digest string) string {
	const shown = len("sha256:") + 12
	if len(digest) > shown {
		return digest[:shown]
	}
	return display.OrDash(digest)
}

// commandText is the beginning of what an execution runs, for people.
func commandText(c *skerryv1.Command) string { return display.CommandStart(c, 60) }

// printChanges lists changed paths the way people know it from version control.
func printChanges(w io.Writer, c *skerryv1.Changes) {
	for _, part := range []struct {
		mark  string
		paths []string
	}{{"A", c.GetCreated()}, {"M", c.GetModified()}, {"D", c.GetDeleted()}} {
		for _, p := range part.paths {
			_, _ = fmt.Fprintf(w, "%s %s\n", part.mark, display.OneLine(p))
		}
	}
	if c.GetTruncated() {
		_, _ = fmt.Fprintf(w, "in all %d created, %d modified, %d deleted\n", c.CreatedCount, c.ModifiedCount, c.DeletedCount)
	}
}

// brief is a text in a row of a table: its first line and its last, which of a
// trace of calls says what was wrong, each with at most 100 characters.
func brief(s string) string {
	lines := strings.Split(strings.TrimSpace(s), "\n")
	out := clip(lines[0])
	if len(lines) > 1 {
		out += " ... " + clip(strings.TrimSpace(lines[len(lines)-1]))
	}
	return out
}

// warnUnreachable reports the runners that a list leaves out.
func (a *app) warnUnreachable(runners []string) {
	if len(runners) > 0 {
		_, _ = fmt.Fprintf(a.stderr, "skerry: %s\n", display.WithoutRunners(runners))
	}
}

func clip(s string) string { return display.Clip(s, 100) }

func (a *app) printf(format string, args ...any) error {
	_, err := fmt.Fprintf(a.stdout, format, args...)
	return err
}

func (a *app) println(args ...any) error { return a.printf("%s", fmt.Sprintln(args...)) }

func (a *app) table(rows [][]string) error { return display.Table(a.stdout, rows) }

// page prints a table and, if there is a next page, how to get it.
func (a *app) page(rows [][]string, next string) error {
	if err := a.table(rows); err != nil || next == "" {
		return err
	}
	_, err := fmt.Fprintf(a.stderr, "more: --page %s\n", next)
	return err
}
