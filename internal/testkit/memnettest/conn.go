package memnettest

import (
	"bytes"
	"io"
	"net"
	"os"
	"sync"
	"syscall"
	"time"
)

// bufferSize is how much a pipe holds before a write waits.
const bufferSize = 4 << 20

// pipe is one direction of a connection.
type pipe struct {
	mu             sync.Mutex
	changed        *sync.Cond
	data           bytes.Buffer
	reader, writer end
}

// end is the state of a pipe's reader or writer.
type end struct {
	closed   bool
	deadline time.Time
	timer    *time.Timer
}

func (e *end) err() error {
	switch {
	case e.closed:
		return net.ErrClosed
	case !e.deadline.IsZero() && !time.Now().Before(e.deadline):
		return os.ErrDeadlineExceeded
	}
	return nil
}

func newPipe() *pipe {
	p := &pipe{}
	p.changed = sync.NewCond(&p.mu)
	return p
}

func (p *pipe) read(to []byte) (int, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for p.reader.err() == nil && p.data.Len() == 0 && !p.writer.closed {
		p.changed.Wait()
	}
	if err := p.reader.err(); err != nil {
		return 0, &net.OpError{Op: "read", Net: "tcp", Err: err}
	}
	if p.data.Len() == 0 {
		return 0, io.EOF
	}
	p.changed.Broadcast()
	return p.data.Read(to)
}

func (p *pipe) write(from []byte) (int, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for p.writer.err() == nil && p.data.Len() >= bufferSize && !p.reader.closed {
		p.changed.Wait()
	}
	if err := p.writer.err(); err != nil {
		return 0, &net.OpError{Op: "write", Net: "tcp", Err: err}
	}
	if p.reader.closed {
		return 0, &net.OpError{Op: "write", Net: "tcp", Err: syscall.EPIPE}
	}
	p.changed.Broadcast()
	return p.data.Write(from)
}

func (p *pipe) wake() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.changed.Broadcast()
}

func (p *pipe) setDeadline(e *end, at time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if e.timer != nil {
		e.timer.Stop()
	}
	e.deadline = at
	if !at.IsZero() && !e.closed {
		e.timer = time.AfterFunc(time.Until(at), p.wake)
	}
}

func (p *pipe) close(e *end) {
	p.setDeadline(e, time.Time{})
	p.mu.Lock()
	defer p.mu.Unlock()
	e.closed = true
	p.changed.Broadcast()
}

// conn implements net.Conn.
type conn struct {
	in, out       *pipe
	local, remote net.Addr
}

func (c *conn) Read(p []byte) (int, error)  { return c.in.read(p) }
func (c *conn) Write(p []byte) (int, error) { return c.out.write(p) }
func (c *conn) LocalAddr() net.Addr         { return c.local }
func (c *conn) RemoteAddr() net.Addr        { return c.remote }

func (c *conn) Close() error {
	c.in.close(&c.in.reader)
	c.out.close(&c.out.writer)
	return nil
}

func (c *conn) SetDeadline(at time.Time) error {
	c.in.setDeadline(&c.in.reader, at)
	return c.SetWriteDeadline(at)
}

func (c *conn) SetReadDeadline(at time.Time) error {
	c.in.setDeadline(&c.in.reader, at)
	return nil
}

func (c *conn) SetWriteDeadline(at time.Time) error {
	c.out.setDeadline(&c.out.writer, at)
	return nil
}
