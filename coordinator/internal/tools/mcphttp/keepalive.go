package mcphttp

import (
	"io"
	"maps"
	"net/http"
	"sync"
)

const eventStream = "text/event-stream"

// keptResponse is a response that can be written to while its handler is silent, so
// that a proxy does not close it. The filler is a comment in an event stream, and
// leading white space in JSON.
type keptResponse struct {
	http.ResponseWriter
	// header is the handler's own, because keepAlive may send the real one at any time.
	header http.Header
	// expected is the content type of a successful response.
	expected string

	mu sync.Mutex
	// started is set once the header is sent, and written once the handler has sent data.
	started, written bool
}

func newKeptResponse(w http.ResponseWriter, events bool) *keptResponse {
	k := &keptResponse{ResponseWriter: w, header: http.Header{}, expected: "application/json"}
	if events {
		k.expected = eventStream
	}
	return k
}

// Header implements http.ResponseWriter.
func (k *keptResponse) Header() http.Header { return k.header }

// WriteHeader implements http.ResponseWriter.
func (k *keptResponse) WriteHeader(status int) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.start(status, k.header)
}

// Write implements http.ResponseWriter. The MCP SDK writes each event in one call.
func (k *keptResponse) Write(p []byte) (int, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.start(http.StatusOK, k.header)
	k.written = true
	return k.ResponseWriter.Write(p)
}

// FlushError is for http.ResponseController.
func (k *keptResponse) FlushError() error {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.start(http.StatusOK, k.header)
	return http.NewResponseController(k.ResponseWriter).Flush()
}

func (k *keptResponse) start(status int, header http.Header) {
	if !k.started {
		k.started = true
		maps.Copy(k.ResponseWriter.Header(), header)
		k.ResponseWriter.WriteHeader(status)
	}
}

func (k *keptResponse) keepAlive() {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.start(http.StatusOK, http.Header{"Content-Type": {k.expected}, "Cache-Control": {"no-cache, no-transform"}})
	filler := " "
	if k.ResponseWriter.Header().Get("Content-Type") == eventStream {
		filler = ": keep-alive\n\n"
	} else if k.written {
		return
	}
	if _, err := io.WriteString(k.ResponseWriter, filler); err == nil {
		_ = http.NewResponseController(k.ResponseWriter).Flush() // it fails only if the client has left
	}
}
