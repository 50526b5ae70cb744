// Package streambody keeps a cancelled upload from being taken for a complete one. Go's transports notice a
// cancellation in another goroutine, so a stream that is closed just afterwards could still end in order.
package streambody

import (
	"context"
	"errors"
	"io"
	"net/http"
)

// Guard returns r with a body that fails instead of ending if r's context has ended.
// A body of a known length is left as it is, because the server notices a missing part.
func Guard(r *http.Request) *http.Request {
	if r.Body == nil || r.ContentLength >= 0 {
		return r
	}
	guarded := *r
	guarded.Body = body{r.Body, r.Context()}
	return &guarded
}

type body struct {
	io.ReadCloser
	ctx context.Context
}

// Read implements io.Reader.
func (b body) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	if errors.Is(err, io.EOF) && b.ctx.Err() != nil {
		return n, b.ctx.Err()
	}
	return n, err
}
