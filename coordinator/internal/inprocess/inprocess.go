// Package inprocess sends HTTP requests to a handler without a connection.
package inprocess

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"sync"

	"skerry.internal/internal/panics"
)

// BaseURL is never resolved.
const BaseURL = "http://coordinator"

// Do takes ownership of r and streams the response. The handler runs until the
// response is read or closed, or the request's context ends.
func Do(handler http.Handler, r *http.Request) *http.Response {
	r.Header.Del("Accept-Encoding")
	r.Header.Del("Connect-Accept-Encoding")
	r.RequestURI = r.URL.RequestURI()

	body, out := io.Pipe()
	w := &pipeWriter{PipeWriter: out, header: http.Header{}, response: make(chan *http.Response, 1)}
	go func() {
		defer context.AfterFunc(r.Context(), func() { out.CloseWithError(r.Context().Err()) })()
		defer w.WriteHeader(http.StatusOK)
		defer func() {
			if value := recover(); value != nil { // as in http.Server; a reverse proxy aborts this way
				panics.Report(nil, r.URL.Path, value)
				out.CloseWithError(fmt.Errorf("the call was interrupted: %v", value))
			}
			_ = out.Close()
		}()
		handler.ServeHTTP(w, r)
	}()
	res := <-w.response
	res.Body, res.Request = body, r
	return res
}

// pipeWriter is the http.ResponseWriter of an in-process call.
type pipeWriter struct {
	*io.PipeWriter
	header   http.Header
	once     sync.Once
	response chan *http.Response
}

// Header implements http.ResponseWriter.
func (w *pipeWriter) Header() http.Header { return w.header }

// WriteHeader implements http.ResponseWriter.
func (w *pipeWriter) WriteHeader(status int) {
	w.once.Do(func() {
		w.response <- &http.Response{StatusCode: status, Status: http.StatusText(status), ProtoMajor: 1, ProtoMinor: 1, Header: w.header.Clone(), ContentLength: -1}
	})
}

// Write implements http.ResponseWriter.
func (w *pipeWriter) Write(p []byte) (int, error) {
	w.WriteHeader(http.StatusOK)
	return w.PipeWriter.Write(p)
}

// Flush implements http.Flusher.
func (w *pipeWriter) Flush() { w.WriteHeader(http.StatusOK) }
