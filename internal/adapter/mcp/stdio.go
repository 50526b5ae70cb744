package mcp

import (
	"context"
	"io"
	"sync"
	"time"

	"github.com/modelcontextprotocol/go-sdk/jsonrpc"
	sdk "github.com/modelcontextprotocol/go-sdk/mcp"
)

// Stdio is the transport of a program that a client starts: a JSON message a
// line. When the input ends, calls that were read are still answered before the
// session ends; a client that only pipes its requests in gets all answers. A line
// that is no message is answered with an error.
func Stdio(in io.ReadCloser, out io.WriteCloser) sdk.Transport {
	answers := &whole{WriteCloser: out}
	return stdio{&sdk.IOTransport{Reader: newLines(in, answers), Writer: answers, MaxLineLength: maxFrame + 1}, out}
}

type stdio struct {
	lines *sdk.IOTransport
	out   io.Writer
}

// Connect implements sdk.Transport.
func (s stdio) Connect(ctx context.Context) (sdk.Connection, error) {
	c, err := s.lines.Connect(ctx)
	if err != nil {
		return nil, err
	}
	return &drained{Connection: c, out: s.out, open: map[jsonrpc.ID]struct{}{}, idle: make(chan struct{}), closed: make(chan struct{})}, nil
}

// drained holds back the end of the input until no call is open.
type drained struct {
	sdk.Connection
	out     io.Writer
	closing sync.Once
	closed  chan struct{}

	mu    sync.Mutex
	open  map[jsonrpc.ID]struct{} // calls that were read and not yet answered
	ended bool                    // the input has
	idle  chan struct{}           // closed once ended and nothing is open
}

// Read implements sdk.Connection.
func (d *drained) Read(ctx context.Context) (jsonrpc.Message, error) {
	m, err := d.Connection.Read(ctx)
	if err != nil {
		d.end()
		d.awaitResponses(ctx)
		return nil, err
	}
	if req, ok := m.(*jsonrpc.Request); ok && req.IsCall() {
		d.mu.Lock()
		d.open[req.ID] = struct{}{}
		d.mu.Unlock()
	}
	return m, nil
}

// awaitResponses waits for the open calls while the client can still read. Calls
// that kept waiting for a dead client would keep its completions from the inbox.
func (d *drained) awaitResponses(ctx context.Context) {
	for !hungUp(d.out) {
		select {
		case <-time.After(hangupPoll):
			continue
		case <-d.idle:
		case <-d.closed:
		case <-ctx.Done():
		}
		return
	}
}

// Write implements sdk.Connection.
func (d *drained) Write(ctx context.Context, m jsonrpc.Message) error {
	err := d.Connection.Write(ctx, m)
	if res, ok := m.(*jsonrpc.Response); ok {
		d.mu.Lock()
		delete(d.open, res.ID)
		d.settle()
		d.mu.Unlock()
	}
	return err
}

// Close implements sdk.Connection.
func (d *drained) Close() error {
	d.closing.Do(func() { close(d.closed) })
	return d.Connection.Close()
}

func (d *drained) end() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.ended = true
	d.settle()
}

// settle tells that all is answered. d.mu is held.
func (d *drained) settle() {
	if !d.ended || len(d.open) > 0 {
		return
	}
	select {
	case <-d.idle:
	default:
		close(d.idle)
	}
}
