// Package top shows a live overview of runners, executions, devices and transfers.
package top

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	tea "charm.land/bubbletea/v2"
	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"skerry.internal/client"
	"skerry.internal/cmd/skerry/internal/display"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/proto/wire"
)

func newWatcher(c *client.Client) *watcher {
	return &watcher{api: c, chips: map[string]*skerryv1.ListDevicesResponse{}}
}

// Print prints the tables once.
func Print(ctx context.Context, c *client.Client, stdout, stderr io.Writer) error {
	o, err := newWatcher(c).round(ctx)
	if err != nil {
		return err
	}
	for i, p := range o.parts(o.at) {
		if i > 0 {
			_, _ = fmt.Fprintln(stdout)
		}
		header := make([]string, 0, len(p.columns))
		for _, c := range p.columns {
			header = append(header, c.title)
		}
		rows := [][]string{header}
		for _, r := range p.rows {
			var texts []string
			for _, c := range r.cells {
				texts = append(texts, c.text)
			}
			rows = append(rows, texts)
		}
		if err := display.Table(stdout, rows); err != nil {
			return err
		}
		if p.missing != "" {
			_, _ = fmt.Fprintf(stderr, "skerry: %s: %s\n", p.name, p.missing)
		}
	}
	return nil
}

// PrintJSON prints the overview once, as lists of API messages.
func PrintJSON(ctx context.Context, c *client.Client, stdout io.Writer) error {
	o, err := newWatcher(c).round(ctx)
	if err != nil {
		return err
	}
	out := map[string]any{"missing": o.missing}
	if err := errors.Join(list(out, partRunners, o.runners), list(out, partExecutions, o.executions), list(out, partChips, o.chips), list(out, partTransfers, o.transfers)); err != nil {
		return err
	}
	return json.NewEncoder(stdout).Encode(out)
}

func list[M proto.Message](out map[string]any, name string, messages []M) error {
	all := make([]json.RawMessage, 0, len(messages))
	for _, m := range messages {
		b, err := wire.MarshalJSON(m)
		if err != nil {
			return err
		}
		all = append(all, b)
	}
	out[name] = all
	return nil
}

// Watch shows the overview on the terminal until the user or a signal ends it.
func Watch(ctx context.Context, c *client.Client, stdin, stdout *os.File) error {
	w := newWatcher(c)
	view := newTopView(topCalls{
		overview: func() tea.Msg {
			began := time.Now()
			o, err := w.round(ctx)
			return overviewMsg{o, err, time.Since(began)}
		},
		output: func(r *outputReader) tea.Msg { return r.next(ctx, w.api) },
		cancel: func(id string) tea.Msg {
			_, err := w.api.Executions.CancelExecution(ctx, connect.NewRequest(&skerryv1.CancelExecutionRequest{ExecutionId: id, Reason: "cancelled in skerry top", WaitMs: new(uint32)}))
			return cancelMsg{id, err}
		},
	})
	_, err := tea.NewProgram(view, tea.WithContext(ctx), tea.WithInput(stdin), tea.WithOutput(stdout), tea.WithoutSignalHandler(), tea.WithFPS(10)).Run()
	if ctx.Err() != nil {
		return nil //nolint:nilerr // a signal
	}
	return err
}
