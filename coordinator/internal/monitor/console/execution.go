package console

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"

	"connectrpc.com/connect"

	"skerry.internal/internal/format/termtext"
	"skerry.internal/proto/ids"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// logTail is how much of the existing output a page shows.
const logTail = 32 << 10

type executionData struct {
	Execution *skerryv1.Execution
	Log       string
	LogErr    error
	// Cursor is where Log starts in the output.
	Cursor uint64
	// Build is the environment revision that the execution is a step of, if it still exists.
	Build *skerryv1.EnvironmentRevision
}

// isBuildStep reports whether an execution builds an environment. It then has a revision in place of a workspace.
func isBuildStep(e *skerryv1.Execution) bool {
	return strings.HasPrefix(e.Workspace, string(ids.Revision)+"_")
}

func executionPage(v *visit) (any, error) {
	res, err := call(v, v.api.executions.GetExecution, &skerryv1.GetExecutionRequest{ExecutionId: v.PathValue("id")})
	if err != nil {
		return nil, err
	}
	d := executionData{Execution: res.Execution}
	if isBuildStep(d.Execution) {
		build, _ := call(v, v.api.environments.GetRevision, &skerryv1.GetRevisionRequest{RevisionId: d.Execution.Workspace}) // the log is useful without it
		d.Build = build.GetRevision()
	}
	var tail *skerryv1.ReadExecutionLogsResponse
	if tail, d.LogErr = readTail(v); len(tail.GetRecords()) > 0 {
		d.Cursor = tail.Records[0].Cursor
	}
	update := logText(&termtext.Screen{}, tail.GetRecords(), 0)
	d.Log = update.Final + update.Pending
	return d, nil
}

func readTail(v *visit) (*skerryv1.ReadExecutionLogsResponse, error) {
	return call(v, v.api.executions.ReadExecutionLogs, &skerryv1.ReadExecutionLogsRequest{ExecutionId: v.PathValue("id"), TailBytes: new(uint32(logTail))})
}

// logUpdate is one event of a live log. The browser appends Final and replaces the
// previous Pending, which has the lines that a progress bar may still redraw.
type logUpdate struct {
	Final   string `json:"final"`
	Pending string `json:"pending"`
	End     bool   `json:"end,omitempty"`
}

func logText(screen *termtext.Screen, records []*skerryv1.LogRecord, dropped uint64) logUpdate {
	var final []byte
	if dropped > 0 {
		final = fmt.Appendf(screen.Flush(), "\n[%d bytes are no longer retained]\n", dropped)
		final = append([]byte(nil), final...) // the screen reuses its buffer
	}
	for _, r := range records {
		final = append(final, screen.Add(r.Data)...)
	}
	text := func(b []byte) string { return visible(strings.ReplaceAll(string(b), "\r\n", "\n")) }
	return logUpdate{Final: text(final), Pending: text(screen.Pending())}
}

// streamLog sends server-sent events. Each connection starts with the current tail,
// so a browser that reconnects needs no cursor.
func streamLog(w http.ResponseWriter, v *visit) error {
	tail, err := readTail(v)
	if err != nil {
		return err
	}
	stream, err := v.api.executions.FollowExecutionLogs(v.Context(),
		connect.NewRequest(&skerryv1.FollowExecutionLogsRequest{ExecutionId: v.PathValue("id"), Cursor: tail.NextCursor}))
	if err != nil {
		return err
	}
	defer func() { _ = stream.Close() }()
	w.Header().Set("Content-Type", "text/event-stream")
	var screen termtext.Screen
	for update := logText(&screen, tail.Records, 0); sendEvent(w, update) && stream.Receive(); {
		update = logText(&screen, stream.Msg().Records, stream.Msg().DroppedBytes)
		update.End = stream.Msg().End
	}
	return nil
}

func sendEvent(w http.ResponseWriter, update logUpdate) (sent bool) {
	data, _ := json.Marshal(update) // strings always encode
	_, err := fmt.Fprintf(w, "data: %s\n\n", data)
	return err == nil && http.NewResponseController(w).Flush() == nil
}
