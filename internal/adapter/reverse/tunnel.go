package reverse

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/internal/api/tunnel"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	// readyWait is how long the second direction may take to reach the runner.
	readyWait = 20 * time.Second
	dialWait  = 30 * time.Second
	// maxConnections limits what one runner can make the client open.
	maxConnections = 16384
)

var (
	errOneWay = errors.New("the tunnel for host ports works in one direction only; if a proxy is in front of the coordinator, turn its buffering of requests off")
	errLeave  = errors.New("the client leaves")
)

// serveTunnel returns when a tunnel has ended.
func (l *link) serveTunnel() error {
	ctx, cancel := context.WithCancelCause(l.c.ctx)
	defer cancel(nil)
	mux := tunnel.New(ctx)
	defer mux.Close(nil)
	defer context.AfterFunc(l.c.leaving, func() { mux.Close(errLeave) })()
	context.AfterFunc(mux.Context(), func() {
		if cause := context.Cause(mux.Context()); !errors.Is(cause, errLeave) { // otherwise the runner ends the calls
			cancel(cause)
		}
	})
	in, err := l.c.api.ReadHostTunnel(ctx, connect.NewRequest(&skerryv1.ReadHostTunnelRequest{Runner: l.runner, ClientId: l.c.id}))
	if err != nil {
		return err
	}
	if in.Receive() {
		go l.write(ctx, mux, in.Msg().TunnelId)
		err = l.read(mux, in)
	}
	err = cmp.Or(err, context.Cause(ctx), in.Err())
	cancel(nil) // first: closing reads the stream to its end
	_ = in.Close()
	return err
}

func (l *link) read(mux *tunnel.Mux, in *connect.ServerStreamForClient[skerryv1.ReadHostTunnelResponse]) error {
	oneWay := time.AfterFunc(readyWait, func() { mux.Close(errOneWay) })
	defer oneWay.Stop()
	for in.Receive() {
		if in.Msg().Ready && oneWay.Stop() {
			go func() {
				l.claimAgain(mux.Context())
				l.setReady()
			}()
		}
		if err := mux.Receive(in.Msg().Frames, func(f *tunnel.Frame) { l.announced(mux, f) }); err != nil {
			return err
		}
	}
	return nil
}

// write leaves the cause of a failure to the other direction, or to the next tunnel.
func (l *link) write(ctx context.Context, mux *tunnel.Mux, id string) {
	out := l.c.api.WriteHostTunnel(ctx)
	next := &skerryv1.WriteHostTunnelRequest{Runner: l.runner, TunnelId: id}
	for out.Send(next) == nil && !next.Leave {
		frames, err := mux.Next()
		next = &skerryv1.WriteHostTunnelRequest{Frames: frames, Leave: errors.Is(err, errLeave)}
		if !next.Leave && (err != nil || len(frames) == 0 && mux.Len() == 0 && l.retire()) {
			break
		}
	}
	mux.Close(io.EOF)
	_, _ = out.CloseAndReceive()
}

// announced takes a notice, or the first frame of a connection.
func (l *link) announced(mux *tunnel.Mux, f *tunnel.Frame) {
	c := l.c
	switch f.Notice {
	case "":
		conn := mux.Accept(f.Connection)
		ctx, target := c.servedContext(f.InstanceId), c.cfg.Ports[f.Port]
		if ctx == nil || target == "" || mux.Len() > maxConnections {
			go conn.Abort()
			return
		}
		go c.forward(ctx, conn, target)
	case tunnel.Gone:
		c.forget(f.InstanceId, l.runner)
	case tunnel.ClosedPort:
		if c.cfg.Ports[f.Port] == "" { // otherwise it came before the claim
			c.warn("a connection to host port %d was refused, because that port is not forwarded; %s", f.Port, fmt.Sprintf(c.cfg.Remedy, f.Port))
		}
	case tunnel.TooMany:
		c.warn("instance %.64q has reached its limit of %d connections to host ports, so further ones were reset; reuse or close them", f.InstanceId, tunnel.MaxConnections)
	}
}

func (c *Client) forward(ctx context.Context, conn *tunnel.Conn, target string) {
	server, err := (&net.Dialer{Timeout: dialWait}).DialContext(ctx, "tcp", target)
	if err != nil {
		if ctx.Err() == nil {
			c.warn("a connection to a host port was reset: %v; start a server at %s", err, target)
		}
		conn.Abort()
		return
	}
	_ = conn.Run(ctx, server.(*net.TCPConn)) // the runner records a fault
	_ = server.Close()
}
