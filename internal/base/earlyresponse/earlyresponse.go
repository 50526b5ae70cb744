// Package earlyresponse lets an HTTP/1 client read a response that arrives before its request's body is sent.
//
// A server or proxy that refuses an upload may close the connection without reading the rest. The client's
// next write then fails, and net/http closes the connection too, although the response is still in the socket.
// This package reports such a failure to net/http only after the response has been read.
package earlyresponse

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// maxDelay ends the wait if the reader needs the writer, as TLS does to update its keys.
	maxDelay = 10 * time.Second
	// maxReadAhead is more than the response to an upload needs.
	maxReadAhead = 1 << 20
)

// Keep changes t's dialer, and returns the transport to use. t must not use HTTP/2 without TLS.
// A caller that reads the response only after it has written the request's body also needs ReadAhead.
func Keep(t *http.Transport) http.RoundTripper {
	dial := t.DialContext
	if dial == nil {
		dial = new(net.Dialer).DialContext
	}
	t.DialContext = func(ctx context.Context, network, address string) (net.Conn, error) {
		c, err := dial(ctx, network, address)
		if err != nil {
			return nil, err
		}
		return newConn(c), nil
	}
	return keeper{t}
}

type keeper struct{ next http.RoundTripper }

// RoundTrip implements http.RoundTripper.
func (k keeper) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.Body == nil || r.Body == http.NoBody {
		return k.next.RoundTrip(r)
	}
	ctx, finish := context.WithCancel(r.Context())
	trace := &httptrace.ClientTrace{GotConn: func(info httptrace.GotConnInfo) {
		if c := http1Conn(info.Conn); c != nil {
			c.finished.Store(new(ctx.Done()))
		}
	}}
	res, err := k.next.RoundTrip(r.WithContext(httptrace.WithClientTrace(r.Context(), trace)))
	if err != nil || res.StatusCode == http.StatusSwitchingProtocols {
		finish()
		return res, err
	}
	res.Body = body{res.Body, finish}
	return res, nil
}

// body lets a failed write return when it is closed.
type body struct {
	io.ReadCloser
	finish func()
}

// Close implements io.Closer.
func (b body) Close() error {
	b.finish()
	return b.ReadCloser.Close()
}

// http1Conn returns the conn below c's layers of TLS. It returns nil for HTTP/2, whose reader must be able to write.
func http1Conn(c net.Conn) *conn {
	for {
		secure, ok := c.(*tls.Conn)
		if !ok {
			found, _ := c.(*conn)
			return found
		}
		if secure.ConnectionState().NegotiatedProtocol == "h2" {
			return nil
		}
		c = secure.NetConn()
	}
}

type conn struct {
	net.Conn
	// finished is closed when the latest request with a body needs no more reads. It is nil before the first.
	finished atomic.Pointer[<-chan struct{}]
	// unreadable is closed by stopReading, when a read has failed or the connection is closed.
	unreadable  chan struct{}
	stopReading func()
}

func newConn(c net.Conn) *conn {
	unreadable := make(chan struct{})
	return &conn{Conn: c, unreadable: unreadable, stopReading: sync.OnceFunc(func() { close(unreadable) })}
}

// Write implements net.Conn. A failure waits for the reader, which soon reaches the end of the response or of the connection.
func (c *conn) Write(p []byte) (int, error) {
	n, err := c.Conn.Write(p)
	if finished := c.finished.Load(); err != nil && finished != nil {
		select {
		case <-*finished:
		case <-c.unreadable:
		case <-time.After(maxDelay):
		}
	}
	return n, err
}

// Read implements net.Conn.
func (c *conn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if err != nil {
		c.stopReading()
	}
	return n, err
}

// Close implements net.Conn.
func (c *conn) Close() error {
	defer c.stopReading()
	return c.Conn.Close()
}

// ReadAhead reads the response to a streamed HTTP/1 request as soon as it arrives. If that is early, net/http
// then closes the request's body, and so stops its writer. It suits calls that have one response message.
type ReadAhead struct{ Next http.RoundTripper }

// RoundTrip implements http.RoundTripper.
func (t ReadAhead) RoundTrip(r *http.Request) (*http.Response, error) {
	res, err := t.Next.RoundTrip(r)
	if err != nil || r.ContentLength >= 0 || res.ProtoMajor != 1 {
		return res, err
	}
	var start bytes.Buffer
	_, err = io.CopyN(&start, res.Body, maxReadAhead)
	if err != nil && !errors.Is(err, io.EOF) {
		res.Body.Close()
		return nil, fmt.Errorf("read the response: %w", err)
	}
	res.Body = struct {
		io.Reader
		io.Closer
	}{io.MultiReader(&start, res.Body), res.Body}
	return res, nil
}
