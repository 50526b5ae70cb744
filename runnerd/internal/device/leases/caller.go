package leases

import (
	"context"
	"errors"
	"net"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/linux/lease"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// caller is one connection of skerry-lease.
type caller struct {
	*channel
	conn    *net.UnixConn
	request lease.Request
	// interrupt ends its wait, and done is closed when it has been served.
	interrupt context.CancelCauseFunc
	done      chan struct{}
	proxy     *net.UnixConn
}

// Why a caller's wait ends, other than with the daemon or the instance.
var (
	errLeft         = errors.New("skerry-lease ended before its command started")
	errProxyArrived = errors.New("the proxy has connected")
)

// meet returns when the proxy has the caller's connection, or will not get it.
func (c *caller) meet(proxy *net.UnixConn) {
	c.proxy = proxy
	c.interrupt(errProxyArrived)
	<-c.done
}

func (c *caller) serve(ctx context.Context) {
	waiting, interrupt := context.WithCancelCause(ctx)
	defer interrupt(nil)
	c.interrupt, c.done = interrupt, make(chan struct{})
	defer close(c.done)
	stopWatching := c.watch()
	id, final, err := c.await(waiting)
	cause := context.Cause(waiting)
	stopWatching()
	switch {
	case ctx.Err() != nil:
	case errors.Is(cause, errProxyArrived):
		c.handOver(id)
	case cause != nil:
		if id != "" && c.request.Stage == lease.Queue {
			c.commands.Kill(ctx, id, cause.Error())
		}
	case errors.Is(err, errCrowded):
	case err != nil:
		send(c.conn, refusal(err), nil)
	default:
		send(c.conn, result(final.GetVerdict(), c.request.Stage), nil)
	}
}

// watch interrupts the wait when the caller ends. After stop, nothing reads the connection.
func (c *caller) watch() (stop func()) {
	var reading sync.WaitGroup
	_ = c.conn.SetReadDeadline(time.Time{}) // Read reports a closed connection
	reading.Go(func() {
		_, _ = c.conn.Read(make([]byte, 1)) // a caller sends the daemon nothing more
		c.interrupt(errLeft)
	})
	return func() {
		_ = c.conn.SetReadDeadline(time.Now())
		reading.Wait()
	}
}

// await also returns the execution's id with an error, if there is one.
func (c *caller) await(ctx context.Context) (id string, final *skerryv1.Execution, err error) {
	var said string
	waits := func(what string) {
		if what != "" && what != said {
			said = what
			send(c.conn, lease.Reply{Waiting: what}, nil)
		}
	}
	q := c.request
	switch id, err = c.commands.Find(ctx, q); {
	case err != nil || id != "":
	case q.Stage == lease.Verdict:
		err = errors.New("the runner has no record of the command any more, so its result is unknown")
	default:
		id, err = c.submit(ctx, q, waits)
	}
	if err == nil && q.Stage == lease.Queue {
		c.callers.Store(q.Key, c)
		defer c.callers.CompareAndDelete(q.Key, c)
	}
	for err == nil && !skerryv1.Terminal(final.GetState()) {
		waits(final.GetWaitingFor())
		final, err = c.commands.Await(ctx, id, time.Second/2)
	}
	return id, final, err
}

func (c *caller) handOver(id string) {
	variables, err := c.commands.Variables(id)
	if err != nil { // a new daemon may not have read the devices yet, and both sides connect again
		return
	}
	if raw, err := c.conn.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { send(c.proxy, variables, unix.UnixRights(int(fd))) }) // it fails only at a shutdown
	}
}
