package leases

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/time/rate"

	"skerry.internal/internal/base/pause"
	"skerry.internal/internal/format/decodelimit"
	"skerry.internal/internal/linux/lease"
)

// The limits of one instance. A caller beyond them waits.
const (
	maxConnections = 96
	// maxWaiting leaves connections for the leases that were submitted.
	maxWaiting           = 32
	leasesPerSecond      = 10
	connectionsPerSecond = 500
	// patience limits the wait for a request, and for space for a reply.
	patience = 5 * time.Second
)

// ownConnections is how many unread connections, and how many callers that want the turn, each instance gets regardless.
// Its submitted leases can so continue while its family has no more.
const ownConnections = 4

// connections counts the others, of all instances.
var connections = decodelimit.NewSharedBudget(decodelimit.Descriptors(8, 4096))

// occupy counts a connection until leave. It returns errCrowded if ctx's caller can have no more.
func occupy(ctx context.Context, count *atomic.Int32, most int32) (leave func(), err error) {
	var reserved *decodelimit.Reservation
	nth := count.Add(1)
	leave = func() {
		reserved.Release()
		count.Add(-1)
	}
	if nth > ownConnections {
		reserved, err = connections.Reserve(ctx, decodelimit.Caller(ctx), 1)
	}
	if err != nil || nth > most {
		leave()
		return nil, errCrowded
	}
	return leave, nil
}

// channel serves one instance's socket.
type channel struct {
	commands Commands
	// unread counts the connections whose request has not arrived.
	unread atomic.Int32
	// waiting counts the callers that want the turn. Only the one that has it may submit.
	waiting atomic.Int32
	turn    chan struct{}
	pace    *rate.Limiter
	// callers has a *caller by key, while it waits for its proxy.
	callers sync.Map
}

func newChannel(commands Commands) *channel {
	return &channel{commands: commands, turn: make(chan struct{}, 1), pace: rate.NewLimiter(leasesPerSecond, leasesPerSecond)}
}

func (c *channel) accept(ctx context.Context, listener *net.UnixListener) {
	var serving errgroup.Group
	serving.SetLimit(maxConnections)
	for pace := rate.NewLimiter(connectionsPerSecond, maxConnections); pace.Wait(ctx) == nil; {
		conn, err := listener.AcceptUnix()
		if err != nil { // the daemon may be out of descriptors
			pause.For(ctx, time.Second)
			continue
		}
		serving.Go(func() error {
			defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
			c.serve(ctx, conn)
			return conn.Close()
		})
	}
	_ = serving.Wait() // a connection may have been closed twice
}

func (c *channel) serve(ctx context.Context, conn *net.UnixConn) {
	leave, err := occupy(ctx, &c.unread, maxConnections)
	if err != nil {
		return // the other side repeats its request
	}
	message := make([]byte, lease.MaxMessage)
	_ = conn.SetReadDeadline(time.Now().Add(patience)) // Read reports a closed connection
	n, err := conn.Read(message)
	leave()
	if err != nil {
		return
	}
	switch q, err := lease.ParseRequest(message[:n]); {
	case err != nil:
		send(conn, lease.Reply{End: lease.Failure(err)}, nil)
	case q.Stage != lease.Fetch:
		(&caller{channel: c, conn: conn, request: q}).serve(ctx)
	default:
		if found, ok := c.callers.LoadAndDelete(q.Key); ok {
			found.(*caller).meet(conn)
		}
	}
}

// send ignores a failure, because the other side repeats a request that gets no response.
func send(conn *net.UnixConn, message any, rights []byte) {
	data, _ := json.Marshal(message)
	_ = conn.SetWriteDeadline(time.Now().Add(patience))
	_, _, _ = conn.WriteMsgUnix(data, rights, nil)
}

var errCrowded = errors.New("too many callers")

// submit waits until the instance's grant has room for the request. If it has none, it calls waits first.
func (c *channel) submit(ctx context.Context, q lease.Request, waits func(what string)) (string, error) {
	fits := func() bool {
		held, granted := c.commands.Held()
		return held+q.Count <= granted
	}
	_, granted := c.commands.Held()
	if q.Count > granted {
		return "", fmt.Errorf("--npu: this instance may lease at most %d; start one with a higher --lease-npu", granted)
	}
	if !fits() {
		waits(fmt.Sprintf("other leases of this instance, which may have %d at a time", granted))
	}
	leave, err := occupy(ctx, &c.waiting, maxWaiting)
	if err != nil {
		return "", err
	}
	defer leave()
	select {
	case c.turn <- struct{}{}:
		defer func() { <-c.turn }()
	case <-ctx.Done():
		return "", ctx.Err()
	}
	for !fits() {
		if !pause.For(ctx, time.Second/leasesPerSecond) {
			return "", ctx.Err()
		}
	}
	if err := c.pace.Wait(ctx); err != nil {
		return "", err
	}
	return c.commands.Submit(ctx, q)
}
