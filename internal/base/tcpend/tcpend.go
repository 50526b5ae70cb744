// Package tcpend tells a reset from an end of file, for relays that read a socket while they write to it.
// The kernel reports a reset once, so after a write has got that error, a plain read gets an end of file.
package tcpend

import (
	"cmp"
	"errors"
	"io"
	"os"
	"sync"
	"syscall"
	"time"
)

// Socket is a net.Conn or an os.File. A sandbox's init must not import net.
type Socket interface {
	io.ReadWriter
	SetWriteDeadline(time.Time) error
}

// Conn returns io.EOF only if its peer has sent one. One goroutine may read while another writes.
type Conn struct {
	socket Socket
	// end is nil until a read has got an end of file.
	end error

	// turn is held while a read interrupts the writer, and guards deadline.
	turn     sync.Mutex
	deadline time.Time
	// writing is held during a write, and guards reset.
	writing sync.Mutex
	reset   error
}

// New takes over a socket's reads, writes and write deadline. The caller closes the socket.
func New(s Socket) *Conn { return &Conn{socket: s} }

// Read implements io.Reader.
func (c *Conn) Read(b []byte) (int, error) {
	n, err := c.socket.Read(b)
	if !errors.Is(err, io.EOF) {
		return n, err
	}
	if c.end == nil {
		c.end = cmp.Or(c.writersError(), io.EOF)
	}
	return n, c.end
}

// writersError interrupts a write that waits, because only its return shows whether it has got a reset.
func (c *Conn) writersError() error {
	c.turn.Lock()
	defer c.turn.Unlock()
	_ = c.socket.SetWriteDeadline(time.Unix(1, 0)) // it fails only after Close, which ends the write too
	c.writing.Lock()
	defer c.writing.Unlock()
	_ = c.socket.SetWriteDeadline(c.deadline)
	return c.reset
}

// Write implements io.Writer.
func (c *Conn) Write(b []byte) (int, error) {
	n, err := c.write(b)
	if !errors.Is(err, os.ErrDeadlineExceeded) {
		return n, err
	}
	more, err := c.write(b[n:]) // a read interrupts only once, and the caller's own deadline fails again
	return n + more, err
}

func (c *Conn) write(b []byte) (int, error) {
	c.turn.Lock()
	c.writing.Lock()
	defer c.writing.Unlock()
	c.turn.Unlock()
	n, err := c.socket.Write(b)
	// With EPIPE, the peer had closed its side first.
	if !errors.Is(err, syscall.EPIPE) && !errors.Is(err, os.ErrDeadlineExceeded) {
		c.reset = cmp.Or(c.reset, err)
	}
	return n, err
}

// SetWriteDeadline implements Socket.
func (c *Conn) SetWriteDeadline(t time.Time) error {
	c.turn.Lock()
	defer c.turn.Unlock()
	c.deadline = t
	return c.socket.SetWriteDeadline(t)
}
