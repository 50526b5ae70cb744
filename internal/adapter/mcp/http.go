package mcp

import (
	"bytes"
	"encoding/json"
	"io"
	"net/http"
	"strings"

	"github.com/modelcontextprotocol/go-sdk/jsonrpc"
	sdk "github.com/modelcontextprotocol/go-sdk/mcp"

	"skerry.internal/internal/format/decodelimit"
)

// HTTP serves the protocol's streamable HTTP transport without sessions: each
// request stands for itself, so that a client keeps nothing here and may send
// its next one to another coordinator. The server for a request is chosen by
// choose. The caller has read the body, within bounds, and knows who calls.
//
// Who asks to hear of progress gets a stream of events, others one JSON message;
// a client that takes only one of the two gets that.
func HTTP(choose func(*http.Request) *sdk.Server) func(w http.ResponseWriter, r *http.Request, body []byte) {
	// A stranger's web page has no token, so that names of the local host need no check.
	options := sdk.StreamableHTTPOptions{Stateless: true, MaxRequestBodyBytes: -1, DisableLocalhostProtection: true, PropagateRequestCancellation: true}
	events := sdk.NewStreamableHTTPHandler(choose, &options)
	options.JSONResponse = true
	single := sdk.NewStreamableHTTPHandler(choose, &options)
	var cancelled cancellations
	return func(w http.ResponseWriter, r *http.Request, body []byte) {
		// One request with many calls would pass as one.
		if r.Method == http.MethodPost && bytes.HasPrefix(bytes.TrimLeft(body, " \t\r\n"), []byte("[")) {
			http.Error(w, "send one message per request: batches are not supported", http.StatusBadRequest)
			return
		}
		if over := decodelimit.Default.JSON(body); over != nil {
			refuseMessage(w, body, overLimit(over.Field, over))
			return
		}
		r = cancelled.route(r, body)
		r.Body = io.NopCloser(bytes.NewReader(body))
		streams := WantsEvents(r.Header, body)
		if takesJSON, takesEvents := accepts(r.Header); takesJSON || takesEvents {
			r.Header.Set("Accept", "application/json, text/event-stream") // the library wants both
		}
		if streams {
			events.ServeHTTP(w, r)
			return
		}
		single.ServeHTTP(w, r)
	}
}

// WantsEvents reports whether a request gets a stream of events instead of one JSON message.
func WantsEvents(h http.Header, body []byte) bool {
	takesJSON, takesEvents := accepts(h)
	return takesEvents && (!takesJSON || bytes.Contains(body, []byte("progressToken")))
}

// refuseMessage writes a JSON-RPC error for a message that the SDK must not decode.
func refuseMessage(w http.ResponseWriter, body []byte, err error) {
	var request struct{ ID json.RawMessage }
	w.Header().Set("Content-Type", "application/json")
	// encoding/json skips the other members without allocating, and stops at 10,000 levels.
	if json.Unmarshal(body, &request) != nil || request.ID == nil || len(request.ID) > 1024 {
		request.ID = nil
		w.WriteHeader(http.StatusBadRequest)
	}
	f := describe(err, nil)
	_ = json.NewEncoder(w).Encode(object{"jsonrpc": "2.0", "id": request.ID, // it fails only if the client has left
		"error": object{"code": jsonrpc.CodeInvalidParams, "message": f.String(), "data": f}})
}

// accepts tells which of the two forms of an answer a client takes. Many name
// none, or only JSON, though the protocol asks for both.
func accepts(h http.Header) (json, events bool) {
	accept := strings.ToLower(strings.Join(h.Values("Accept"), ","))
	all := strings.TrimSpace(accept) == "" || strings.Contains(accept, "*/*")
	return all || strings.Contains(accept, "application/json") || strings.Contains(accept, "application/*"),
		all || strings.Contains(accept, "text/event-stream") || strings.Contains(accept, "text/*")
}
