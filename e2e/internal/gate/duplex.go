package gate

import (
	"errors"
	"io"
	"net/http"
	"sync/atomic"

	"skerry.internal/internal/base/relay"
)

// serveFullDuplex lets a response begin before the end of the request's body. An HTTP/1 connection is then
// not reused, because net/http would leave a read pending on it, and break it at the next call.
func serveFullDuplex(next http.Handler, w http.ResponseWriter, r *http.Request) {
	if r.ProtoMajor != 1 || r.ContentLength == 0 {
		next.ServeHTTP(w, r)
		return
	}
	_ = http.NewResponseController(w).EnableFullDuplex() // the gate's server supports it
	body := &watchedBody{ReadCloser: relay.Body(r.Body)}
	r = r.WithContext(r.Context()) // a copy, because the server inspects the original's body
	r.Body = body
	next.ServeHTTP(earlyCloser{w, body}, r)
}

type watchedBody struct {
	io.ReadCloser
	ended atomic.Bool
}

// Read implements io.Reader.
func (b *watchedBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	if errors.Is(err, io.EOF) {
		b.ended.Store(true)
	}
	return n, err
}

// earlyCloser ends the connection after a response that begins before the body's end.
type earlyCloser struct {
	http.ResponseWriter
	body *watchedBody
}

// WriteHeader implements http.ResponseWriter.
func (w earlyCloser) WriteHeader(status int) {
	if status >= http.StatusOK && !w.body.ended.Load() {
		w.Header().Set("Connection", "close")
	}
	w.ResponseWriter.WriteHeader(status)
}

// Unwrap is for http.ResponseController.
func (w earlyCloser) Unwrap() http.ResponseWriter { return w.ResponseWriter }
