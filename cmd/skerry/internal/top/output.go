package top

import (
	"bytes"
	"context"
	"slices"
	"strings"

	"connectrpc.com/connect"
	"github.com/charmbracelet/x/ansi"

	"skerry.internal/client"
	"skerry.internal/cmd/skerry/internal/display"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// outputReader follows the output of an execution by its cursor, page by page,
// and keeps the last lines as text that is harmless for a terminal. One call of
// next runs at a time; its message is given to take.
type outputReader struct {
	id     string
	cursor uint64
	begun  bool
	end    bool

	execution *skerryv1.Execution
	lines     []string
	open      []byte // of a line that has not ended
}

const (
	// topTail is what is shown of the output before now.
	topTail  = 64 << 10
	topBytes = 1 << 20
	topLines = 5000
	// longLine is where a line without end is broken.
	longLine = 16 << 10
)

// pageMsg is what a call of next got.
type pageMsg struct {
	reader    *outputReader
	execution *skerryv1.Execution
	page      *skerryv1.ReadExecutionLogsResponse
	err       error
}

// next reads the next page; the record, too, at the beginning and the end, and always for a gang.
func (r *outputReader) next(ctx context.Context, c *client.Client) pageMsg {
	ctx, cancel := context.WithTimeout(ctx, roundLimit)
	defer cancel()
	msg := pageMsg{reader: r}
	req := &skerryv1.ReadExecutionLogsRequest{ExecutionId: r.id, Cursor: r.cursor, MaxBytes: topBytes}
	if !r.begun {
		tail := uint32(topTail)
		req.TailBytes = &tail
	}
	res, err := c.Executions.ReadExecutionLogs(ctx, connect.NewRequest(req))
	if err != nil {
		msg.err = err
		return msg
	}
	if !r.begun || res.Msg.End || res.Msg.State != r.execution.GetState() || len(r.execution.GetRanks()) > 1 {
		record, err := c.Executions.GetExecution(ctx, connect.NewRequest(&skerryv1.GetExecutionRequest{ExecutionId: r.id}))
		if err != nil {
			msg.err = err
			return msg
		}
		msg.execution = record.Msg.Execution
	}
	msg.page = res.Msg
	return msg
}

// take adds a page. Where the command writes faster than it is read, reading
// begins anew near the end.
func (r *outputReader) take(msg pageMsg) {
	if msg.execution != nil {
		r.execution = msg.execution
	}
	if !r.begun {
		r.lines, r.open = nil, nil
	}
	for _, record := range msg.page.Records {
		r.add(record.Data)
	}
	behind := r.begun && msg.page.NextCursor-r.cursor > topBytes/2
	r.begun, r.end, r.cursor = !behind, msg.page.End, msg.page.NextCursor
}

func (r *outputReader) add(data []byte) {
	r.open = append(r.open, data...)
	for {
		line, rest, ended := bytes.Cut(r.open, []byte("\n"))
		if !ended && len(line) <= longLine {
			break
		}
		if !ended {
			line, rest = r.open[:longLine], r.open[longLine:]
		}
		r.lines = append(r.lines, harmless(line))
		r.open = slices.Clone(rest)
	}
	if over := len(r.lines) - topLines; over > 0 {
		r.lines = slices.Delete(r.lines, 0, over)
	}
}

// harmless gives what a line of output shows at its end: no control characters,
// no escape sequences, and of a line that was written over, as progress bars do,
// the last state.
func harmless(line []byte) string {
	line = bytes.TrimRight(line, "\r")
	line = line[bytes.LastIndexByte(line, '\r')+1:]
	text := strings.ReplaceAll(ansi.Strip(strings.ToValidUTF8(string(line), "\uFFFD")), "\t", "    ")
	return display.OneLine(text)
}

// last gives the rows of width cells that fill a screen, skip rows above the end.
func (r *outputReader) last(width, rows, skip int) []string {
	lines := r.lines
	if len(r.open) > 0 {
		lines = append(slices.Clip(lines), harmless(r.open))
	}
	var out []string // from the end
	for i := len(lines) - 1; i >= 0 && len(out) < rows+skip; i-- {
		wrapped := strings.Split(ansi.Hardwrap(lines[i], width, true), "\n")
		slices.Reverse(wrapped)
		out = append(out, wrapped...)
	}
	out = out[min(skip, max(len(out)-rows, 0)):]
	out = out[:min(rows, len(out))]
	slices.Reverse(out)
	return out
}
