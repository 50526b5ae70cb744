package mcphttp

import (
	"bytes"
	"context"
	"encoding/json"
	"net/http"
	"sync"

	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/coordinator/internal/base/task"
	"skerry.internal/coordinator/internal/exec/inbox"
)

// mcpDelivery writes the response to one MCP request. A tool call can outlive
// its client, so the completions that it observes count as seen only when they
// are written to a client that still waits. The others go to the inbox.
type mcpDelivery struct {
	http.ResponseWriter
	seen *inbox.Seen
	// id parses the JSON-RPC id on demand; few requests are ever cancelled.
	id        func() string
	abandon   context.CancelFunc
	abandoned <-chan struct{}

	mu        sync.Mutex
	completed []string
}

// include records that the response will report an execution's completion.
func (d *mcpDelivery) include(execution string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.completed = append(d.completed, execution)
}

// Write implements http.ResponseWriter. It checks for the client first, because
// a client may disconnect as soon as it has the response.
func (d *mcpDelivery) Write(p []byte) (int, error) {
	select {
	case <-d.abandoned:
		return d.ResponseWriter.Write(p)
	default:
	}
	n, err := d.ResponseWriter.Write(p)
	if err != nil {
		return n, err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, execution := range d.completed {
		d.seen.Add(execution)
	}
	d.completed = nil
	return n, nil
}

// Unwrap is for http.ResponseController.
func (d *mcpDelivery) Unwrap() http.ResponseWriter { return d.ResponseWriter }

// mcpDeliveries tracks the MCP requests in flight by token.
type mcpDeliveries struct {
	seen    *inbox.Seen
	byToken task.Registry[mcpDelivery]
}

// begin tracks a request until end is called.
func (s *mcpDeliveries) begin(ctx context.Context, w http.ResponseWriter, body []byte) (d *mcpDelivery, end func()) {
	ctx, abandon := context.WithCancel(ctx)
	d = &mcpDelivery{ResponseWriter: w, seen: s.seen, abandon: abandon, abandoned: ctx.Done(),
		id: sync.OnceValue(func() string { return string(parseMCPEnvelope(body).ID) })}
	remove := s.byToken.Add(auth.Caller(ctx).TokenID, d)
	return d, func() { abandon(); remove() }
}

// abandonCancelled handles body if it is a cancellation. A client that times out
// may send one, keep the connection open and discard the response. If two clients
// share a token and an id, the worst result is a redundant inbox entry.
func (s *mcpDeliveries) abandonCancelled(ctx context.Context, body []byte) {
	if !bytes.Contains(body, []byte("cancelled")) {
		return
	}
	message := parseMCPEnvelope(body)
	if message.Method != "notifications/cancelled" {
		return
	}
	for _, d := range s.byToken.Of(auth.Caller(ctx).TokenID) {
		if d.id() == string(message.Params.RequestID) {
			d.abandon()
		}
	}
}

type mcpEnvelope struct {
	ID     json.RawMessage `json:"id"`
	Method string          `json:"method"`
	Params struct {
		RequestID json.RawMessage `json:"requestId"`
	} `json:"params"`
}

func parseMCPEnvelope(body []byte) (message mcpEnvelope) {
	_ = json.Unmarshal(body, &message) // the MCP server reports malformed messages
	return message
}
