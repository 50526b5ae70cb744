package mcp

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"

	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	// logPageText bounds the text of one page.
	logPageText = 40 << 10
	// logFetch is what one call to the API reads and logScan what one page
	// looks through in all when it shows one stream of two.
	logFetch = 1 << 20
	logScan  = 16 << 20
)

var logTools = []tool{{
	name: "execution_logs", title: "Read an execution's output", toolset: "executions", permission: skerryv1.PermissionFiles, effect: readOnly,
	description: "Read up to 40 KiB of the output of a running or finished execution. The first text block reports next_cursor, " +
		"whether the output is complete, and how many bytes log retention has dropped. The second block is the output.",
	handler: typed(func(ctx context.Context, c Clients, a struct {
		ID     string  `json:"execution_id" jsonschema:"Execution to read."`
		Cursor *uint64 `json:"cursor,omitempty" jsonschema:"Byte offset to start at: next_cursor of the previous page. It counts both streams. Default: 0."`
		Stream string  `json:"stream,omitempty" enum:"stdout,stderr" jsonschema:"Read only this stream. Default: both, in order of arrival."`
		Tail   uint32  `json:"tail,omitempty" min:"1" max:"40960" clamp:"1" jsonschema:"Read this many bytes from the end (of the stream, if set). Cannot be combined with cursor."`
	}) (*result, error) {
		r := logRequest{client: c.Executions, id: a.ID, stream: a.Stream}
		switch {
		case a.Tail == 0:
			return r.page(ctx, *cmp.Or(a.Cursor, new(uint64)))
		case a.Cursor != nil && *a.Cursor > 0:
			return nil, problem.Invalid("tail", "remove one of them", "cannot be combined with cursor")
		}
		return r.tail(ctx, int(a.Tail))
	}),
}}

// logPage is the structured form of a page of output.
type logPage struct {
	ExecutionID string `json:"executionId"`
	State       string `json:"state"`
	Stream      string `json:"stream,omitempty"`
	// Cursor is where the page really starts.
	Cursor     uint64 `json:"cursor"`
	NextCursor uint64 `json:"nextCursor"`
	// DroppedBytes counts what retention no longer has between the two.
	DroppedBytes uint64 `json:"droppedBytes"`
	// Binary says that some bytes were no text and are shown as U+FFFD.
	Binary bool `json:"binary"`
	// End says that the execution has ended and nothing follows.
	End  bool   `json:"end"`
	Text string `json:"text"`
}

func (p *logPage) result() (*result, error) {
	b, err := json.Marshal(p)
	if err != nil {
		return nil, fmt.Errorf("encode result: %w", err)
	}
	head := fmt.Sprintf("execution %s is %s; %s from cursor %d, next_cursor %d", p.ExecutionID, p.State, cmp.Or(p.Stream, "output"), p.Cursor, p.NextCursor)
	switch {
	case p.End:
		head += "; this is the end"
	case p.Text == "":
		head += "; nothing more yet"
	}
	if p.DroppedBytes > 0 {
		head += fmt.Sprintf("; %d bytes are no longer kept", p.DroppedBytes)
	}
	if p.Binary {
		head += "; invalid UTF-8 is shown as U+FFFD: write binary output to a file instead"
	}
	return &result{structured: b, text: withContent(head, p.Text), paged: true}, nil
}

// logRequest reads pages. It always fetches both streams: only then do the
// cursors show where retention left a gap.
type logRequest struct {
	client     Executions
	id, stream string
}

// page fills a page from cursor on. For one stream it looks further when the
// other one fills what was fetched.
func (r logRequest) page(ctx context.Context, cursor uint64) (*result, error) {
	t := newLogText(r.stream, cursor, logPageText)
	size, scan := uint32(logPageText), uint64(logPageText)
	if r.stream != "" {
		size, scan = logFetch, logScan
	}
	for {
		before := t.at
		got, err := invoke(ctx, r.client.ReadExecutionLogs, &skerryv1.ReadExecutionLogsRequest{ExecutionId: r.id, Cursor: before, MaxBytes: size})
		if err != nil {
			return nil, err
		}
		t.addPage(got)
		present := got.End || got.NextCursor-before < uint64(size) // nothing more is there now
		if t.full || present || t.at-cursor >= scan {
			return r.finish(t, cursor, got).result()
		}
	}
}

// tail is the page of the last n bytes. For one stream they are looked for in
// the last logFetch bytes of both.
func (r logRequest) tail(ctx context.Context, n int) (*result, error) {
	bytes := uint32(n)
	if r.stream != "" {
		bytes = logFetch
	}
	got, err := invoke(ctx, r.client.ReadExecutionLogs, &skerryv1.ReadExecutionLogsRequest{ExecutionId: r.id, MaxBytes: logFetch, TailBytes: &bytes})
	if err != nil {
		return nil, err
	}
	start := got.NextCursor - got.DroppedBytes
	for _, record := range got.Records {
		start -= uint64(len(record.Data))
	}
	if r.stream != "" {
		got.Records, start = lastBytes(got.Records, r.stream, n, start)
	}
	start = startAtCharacter(got.Records, start)
	t := newLogText(r.stream, start, logPageText)
	t.addPage(got)
	return r.finish(t, start, got).result()
}

func (r logRequest) finish(t *logText, cursor uint64, last *skerryv1.ReadExecutionLogsResponse) *logPage {
	end := last.End && !t.full && t.at >= last.NextCursor
	t.finish(end)
	return &logPage{ExecutionID: r.id, State: last.State, Stream: r.stream, Cursor: cursor, NextCursor: t.at,
		DroppedBytes: t.dropped, Binary: t.binary, End: end, Text: string(t.text)}
}
