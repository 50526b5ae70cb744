// Package relay lets an HTTP handler pass a request's body on while it writes the response.
package relay

import (
	"io"
	"net/http"
	"sync/atomic"
)

// Handler wraps a reverse proxy, whose transport reads the request's body in a goroutine of its own.
//
// An HTTP/1 server that will reuse a connection discards the rest of the body when the response
// starts. If the end of a chunked body has not arrived by then, the transport fails and cuts the
// response short. Such a connection is therefore not reused.
//
// ResponseController.EnableFullDuplex is no alternative. If a handler returns before the body's end,
// net/http leaves a read pending, and the next request's body panics in the transport's goroutine.
func Handler(proxy http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.ProtoMajor == 1 && r.ContentLength < 0 {
			w.Header().Set("Connection", "close")
		}
		if r.ProtoMajor == 1 {
			r = r.WithContext(r.Context()) // a copy, because the server inspects the original's body
			r.Body = Body(r.Body)
		}
		proxy.ServeHTTP(w, r)
	})
}

// Body leaves it to the server to close the body of an HTTP/1 request. A reverse proxy closes the body before
// it returns, and that would wait for the transport's read. The response would not end until the client sends more.
func Body(of io.Reader) io.ReadCloser { return &body{source: of} }

type body struct {
	source io.Reader
	closed atomic.Bool
}

// Read implements io.Reader.
func (b *body) Read(p []byte) (int, error) {
	if b.closed.Load() {
		return 0, http.ErrBodyReadAfterClose
	}
	return b.source.Read(p)
}

// Close implements io.Closer.
func (b *body) Close() error {
	b.closed.Store(true)
	return nil
}
