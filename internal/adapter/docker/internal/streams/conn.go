// Package streams carries an execution's input and output in the forms of Docker's attach, exec and logs.
package streams

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/moby/moby/api/types"

	"skerry.internal/client"
	"skerry.internal/internal/adapter/instanceio"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Conn is the hijacked connection of an attach or an exec.
type Conn struct {
	// Keys, if set before Serve, close the connection when the client types them.
	Keys Keys

	conn     net.Conn
	input    *bufio.Reader
	headRead sync.Once
}

// MediaType is that of the output of a process with or without a terminal.
func MediaType(terminal bool) string {
	if terminal {
		return types.MediaTypeRawStream
	}
	return types.MediaTypeMultiplexedStream
}

// Hijack responds to a request, and takes its connection. The caller closes that.
func Hijack(w http.ResponseWriter, r *http.Request, terminal bool) (*Conn, error) {
	conn, buffer, err := http.NewResponseController(w).Hijack()
	if err != nil {
		return nil, err
	}
	status := "200 OK"
	if r.Header.Get("Upgrade") != "" {
		status = "101 UPGRADED\r\nConnection: Upgrade\r\nUpgrade: tcp"
	}
	fmt.Fprintf(conn, "HTTP/1.1 %s\r\nContent-Type: %s\r\n\r\n", status, MediaType(terminal))
	return &Conn{conn: conn, input: buffer.Reader}, nil
}

// Write first lets the client read the response's head. Docker's Python SDK loses what arrives together with that.
func (c *Conn) Write(data []byte) (int, error) {
	c.headRead.Do(func() { awaitRead(c.conn) })
	return c.conn.Write(data)
}

// ClientLeft reports whether the client has closed the connection. The end of its input alone does not count. It accepts nil.
func (c *Conn) ClientLeft() bool { return c != nil && hasHungUp(c.conn) }

// Close ends the output first. A socket that is closed with unread input resets its peer.
func (c *Conn) Close() {
	if half, ok := c.conn.(interface{ CloseWrite() error }); ok {
		_ = half.CloseWrite()
	}
	_ = c.conn.SetReadDeadline(time.Now().Add(time.Minute))
	_, _ = io.Copy(io.Discard, c.conn)
	_ = c.conn.Close()
}

// feed passes the client's input on until either side ends. closes says that the client's end is also the process's.
func (c *Conn) feed(ctx context.Context, to instanceio.Input, closes bool) error {
	buf := make([]byte, 64<<10)
	for {
		n, end := c.input.Read(buf)
		data, detached := c.Keys.scan(buf[:n])
		err := to.Write(ctx, data, end != nil && closes)
		switch {
		case ctx.Err() != nil:
			return nil //nolint:nilerr // the process has ended
		case errors.Is(err, instanceio.ErrInputClosed), problem.Of(err).GetReason() == problem.NotRunning:
			_, _ = c.input.WriteTo(io.Discard) // the client may write all before it reads
			return nil
		case err != nil:
			return fmt.Errorf("write standard input: %w", err)
		case detached:
			return c.conn.Close()
		case end != nil:
			return nil //nolint:nilerr // any end of the client's input
		}
	}
}

// Serve relays an execution's output from a cursor on, and with stdin its input, until it ends.
func (c *Conn) Serve(ctx context.Context, api *client.Client, execution string, out *Output, stdin, closes bool) (*skerryv1.Execution, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	if stdin {
		go func() { // Close ends it
			if err := c.feed(ctx, instanceio.NewInput(api.Executions, execution, 0), closes); err != nil {
				cancel(err)
			}
		}()
	}
	e, err := out.Follow(ctx, api, execution)
	if err != nil {
		err = cmp.Or(context.Cause(ctx), err)
	}
	return e, err
}
