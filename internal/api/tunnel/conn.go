package tunnel

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"sync"
	"time"

	"skerry.internal/internal/base/tcpend"
)

const (
	readSize = 16 << 10
	// lastWords is how long the data before a peer's abort waits for its reader.
	lastWords = time.Second
	// A write of up to eventBytes is an event of a stream if its side has been the only sender for streamAfter.
	eventBytes, streamAfter = 4 << 10, 10 * time.Millisecond
)

// ErrAborted says that a program at either end has broken a connection off.
var ErrAborted = errors.New("the connection was reset")

// Conn is one connection in a tunnel.
type Conn struct {
	// OnRead and OnWrite are called when data has come from the socket, or goes to it. Replace them before Run.
	OnRead, OnWrite func()

	m   *Mux
	id  uint64
	ctx context.Context //nolint:containedctx // its lifetime
	end context.CancelCauseFunc

	mu                sync.Mutex
	arrived, credited sync.Cond
	// inbox waits for the socket. owed counts the bytes for which the peer has no credit yet.
	inbox        []byte
	owed, credit int
	// ended and aborted come from the peer.
	ended, aborted bool
	closed         bool
	// turnBegan is the time of this side's first data after the peer's latest.
	turnBegan time.Time
}

func newConn(m *Mux, id uint64) *Conn {
	c := &Conn{m: m, id: id, credit: Window, OnRead: func() {}, OnWrite: func() {}}
	c.ctx, c.end = context.WithCancelCause(m.ctx)
	c.arrived.L, c.credited.L = &c.mu, &c.mu
	return c
}

// receive returns false if the frame breaks the rules.
func (c *Conn) receive(f *Frame) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.owed+len(f.Data) > Window || int64(f.Credit) > int64(Window-c.credit) || c.ended && len(f.Data) > 0 {
		return false
	}
	if f.Abort && !c.aborted {
		c.aborted = true
		time.AfterFunc(lastWords, func() { c.end(ErrAborted) })
	}
	if len(f.Data) > 0 {
		c.turnBegan = time.Time{}
	}
	c.inbox = append(c.inbox, f.Data...)
	c.owed += len(f.Data)
	c.credit += int(f.Credit)
	c.ended = c.ended || f.End
	c.arrived.Signal()
	c.credited.Signal()
	return true
}

// Abort ends a connection that has no socket.
func (c *Conn) Abort() {
	c.close()
	c.m.Send(&Frame{Connection: c.id, Abort: true})
}

func (c *Conn) close() {
	c.end(ErrAborted)
	c.m.forget(c.id)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.closed = true
	c.arrived.Signal()
	c.credited.Signal()
}

// Run returns nil when both directions have ended in order. Otherwise it returns ErrAborted, also if ctx ends,
// or the cause of the tunnel's end. The caller closes the socket, which after an error resets it.
func (c *Conn) Run(ctx context.Context, tcp *net.TCPConn) error {
	_ = tcp.SetLinger(0) // a read reports a closed socket
	s := tcpend.New(tcp)
	read, written := make(chan error, 1), make(chan error, 1)
	go func() { read <- c.fromSocket(s) }()
	go func() { written <- c.toSocket(s, tcp.CloseWrite) }()
	if err := c.await(ctx, read, written); err != nil {
		c.Abort()
		return err
	}
	c.close()
	_ = tcp.SetLinger(-1) // as above
	return nil
}

// await lets a socket that takes no more data deliver what it has received.
func (c *Conn) await(ctx context.Context, read, written <-chan error) (result error) {
	for range 2 {
		select {
		case <-ctx.Done():
			return ErrAborted
		case <-c.ctx.Done():
			return context.Cause(c.ctx)
		case err := <-read:
			if err != nil {
				return ErrAborted
			}
		case err := <-written:
			if errors.Is(err, ErrAborted) {
				return err
			}
			if err != nil {
				result = ErrAborted
			}
		}
	}
	return result
}

func (c *Conn) fromSocket(s io.Reader) error {
	for buf := make([]byte, readSize); ; {
		n, err := s.Read(buf)
		if n > 0 {
			c.OnRead()
			if !c.spend(n) {
				return ErrAborted
			}
			c.m.enqueue(&Frame{Connection: c.id, Data: bytes.Clone(buf[:n])}, c.isEvent(n))
		}
		if errors.Is(err, io.EOF) {
			c.m.Send(&Frame{Connection: c.id, End: true})
			return nil
		}
		if err != nil {
			return err
		}
	}
}

func (c *Conn) isEvent(n int) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.turnBegan.IsZero() {
		c.turnBegan = time.Now()
	}
	return n <= eventBytes && time.Since(c.turnBegan) >= streamAfter
}

// spend waits for credit, and returns false if the connection ends first.
func (c *Conn) spend(n int) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	for c.credit < n && !c.closed {
		c.credited.Wait()
	}
	c.credit -= n
	return !c.closed
}

func (c *Conn) toSocket(s io.Writer, closeWrite func() error) error {
	for delivered := 0; ; {
		data, err := c.take()
		if errors.Is(err, io.EOF) {
			return closeWrite()
		}
		if err == nil {
			c.OnWrite()
			_, err = s.Write(data)
		}
		if err != nil {
			return err
		}
		delivered += len(data)
		if delivered >= Window/4 {
			c.repay(delivered)
			delivered = 0
		}
	}
}

// take waits for data. After the last, it returns io.EOF or ErrAborted.
func (c *Conn) take() (data []byte, _ error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for len(c.inbox) == 0 {
		switch {
		case c.ended:
			return nil, io.EOF
		case c.aborted, c.closed:
			return nil, ErrAborted
		}
		c.arrived.Wait()
	}
	data, c.inbox = c.inbox, nil
	return data, nil
}

func (c *Conn) repay(n int) {
	c.mu.Lock()
	c.owed -= n
	c.mu.Unlock()
	c.m.Send(&Frame{Connection: c.id, Credit: uint32(n)})
}
