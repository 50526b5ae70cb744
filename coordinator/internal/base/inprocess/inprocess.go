// Package inprocess sends HTTP requests to a handler without a connection.
package inprocess

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"sync"

	"skerry.internal/internal/telemetry/panics"
)

// BaseURL is never resolved.
const BaseURL = "http://coordinator"

// Unary takes ownership of r, runs the handler in the calling goroutine, and returns
// its whole response.
func Unary(handler http.Handler, r *http.Request) *http.Response {
	var body bytes.Buffer
	w := newWriter(&body)
	serve(handler, w, r)
	w.Flush()
	return w.response(r, io.NopCloser(&body))
}

// Stream takes ownership of r and streams the response. The handler runs until the
// response is read or closed, or the request's context ends.
func Stream(handler http.Handler, r *http.Request) *http.Response {
	body, out := io.Pipe()
	w := newWriter(out)
	go func() {
		defer context.AfterFunc(r.Context(), func() { out.CloseWithError(r.Context().Err()) })()
		defer w.Flush()
		defer func() {
			if value := recover(); value != nil { // as in http.Server; a reverse proxy aborts this way
				panics.Report(nil, r.URL.Path, value)
				out.CloseWithError(fmt.Errorf("the call was interrupted: %v", value))
			}
			_ = out.Close()
		}()
		serve(handler, w, r)
	}()
	return w.response(r, body)
}

func serve(handler http.Handler, w *writer, r *http.Request) {
	r.Header.Del("Accept-Encoding")
	r.Header.Del("Connect-Accept-Encoding")
	r.RequestURI = r.URL.RequestURI()
	handler.ServeHTTP(w, r)
}

// writer is the http.ResponseWriter of an in-process call.
type writer struct {
	body   io.Writer
	header http.Header
	once   sync.Once
	head   chan *http.Response
}

func newWriter(body io.Writer) *writer {
	return &writer{body: body, header: http.Header{}, head: make(chan *http.Response, 1)}
}

// response waits for the header.
func (w *writer) response(r *http.Request, body io.ReadCloser) *http.Response {
	res := <-w.head
	res.Body, res.Request = body, r
	return res
}

// Header implements http.ResponseWriter.
func (w *writer) Header() http.Header { return w.header }

// WriteHeader implements http.ResponseWriter.
func (w *writer) WriteHeader(status int) {
	w.once.Do(func() {
		w.head <- &http.Response{StatusCode: status, Status: http.StatusText(status), ProtoMajor: 1, ProtoMinor: 1, Header: w.header.Clone(), ContentLength: -1}
	})
}

// Write implements http.ResponseWriter.
func (w *writer) Write(p []byte) (int, error) {
	w.Flush()
	return w.body.Write(p)
}

// Flush implements http.Flusher.
func (w *writer) Flush() { w.WriteHeader(http.StatusOK) }
