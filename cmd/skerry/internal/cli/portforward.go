package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"strconv"
	"strings"
	"sync"
	"time"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"

	"skerry.internal/client"
	"skerry.internal/cmd/skerry/internal/display"
	"skerry.internal/internal/adapter/instanceio"
	"skerry.internal/internal/base/pause"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/proto/skerry/v1/skerryv1connect"
)

func portForwardCommand(a *app) *cobra.Command {
	var address string
	var backward, stdio bool
	c := &cobra.Command{
		Use: "port-forward EXECUTION [LOCAL:]PORT", Short: "Forward a local port into an execution's sandbox or an instance",
		Long: "Forward a local port to PORT on the sandbox's loopback interface. This also works for sandboxes without network access.\n" +
			"LOCAL defaults to PORT; 0 picks a free port. EXECUTION may be the ID of an instance. Forwarding stops when it ends or you interrupt it.\n" +
			"With --reverse, the instance connects to PORT and reaches LOCAL, which may be HOST:LOCAL. Separate several with commas.",
		Example: "  skerry port-forward ex_01... 8888\n  skerry port-forward in_01... 6007:6006\n  skerry port-forward --reverse in_01... 8000\n  skerry port-forward --stdio in_01... 22",
		Args:    cobra.ExactArgs(2),
		RunE: func(cmd *cobra.Command, args []string) error {
			if backward {
				return forwardInReverse(cmd.Context(), a, args[0], args[1])
			}
			local, remote, err := parsePorts(args[1])
			switch {
			case err != nil:
				return err
			case stdio && local != remote:
				return fmt.Errorf("PORT: --stdio opens no local port; use %d", remote)
			case stdio:
				return forwardStdio(cmd.Context(), a, args[0], remote)
			}
			return portForward(cmd.Context(), a, args[0], net.JoinHostPort(address, strconv.Itoa(int(local))), remote)
		},
	}
	c.Flags().StringVar(&address, "address", "127.0.0.1", "local address to listen on; connections to it are not authenticated")
	c.Flags().BoolVar(&backward, "reverse", false, "let an instance reach a local port as host.docker.internal:PORT and 127.0.0.1:PORT; needs the permission host-ports")
	c.Flags().BoolVar(&stdio, "stdio", false, "forward one connection on standard input and output, as for ssh's ProxyCommand")
	c.MarkFlagsMutuallyExclusive("address", "reverse", "stdio")
	return c
}

func forwardStdio(ctx context.Context, a *app, id string, port uint32) error {
	c, err := a.connect()
	if err != nil {
		return err
	}
	return instanceio.ForwardStreams(ctx, c.Executions, id, port, a.stdin, a.stdout)
}

func parsePorts(text string) (local, remote uint32, err error) {
	before, after, pair := strings.Cut(text, ":")
	if !pair {
		after = before
	}
	r, err := strconv.ParseUint(after, 10, 16)
	if err != nil || r == 0 {
		return 0, 0, fmt.Errorf("PORT: %q is not in 1..65535", after)
	}
	l, err := strconv.ParseUint(before, 10, 16)
	if err != nil {
		return 0, 0, fmt.Errorf("PORT: %q is not in 0..65535", before)
	}
	return uint32(l), uint32(r), nil
}

// forwarder listens for connections to one port of an execution.
type forwarder struct {
	app    *app
	client skerryv1connect.ExecutionServiceClient
	id     string
	port   uint32
	// leave ends it all.
	leave context.CancelCauseFunc
	open  sync.WaitGroup
}

var errEnded = errors.New("the execution has ended")

func portForward(ctx context.Context, a *app, id, address string, port uint32) error {
	c, err := a.connect()
	if err != nil {
		return err
	}
	what := "execution"
	if isInstance(id) {
		what = "instance"
	}
	if ended, err := hasEnded(ctx, c, id, 0); err != nil || ended {
		return cmp.Or(err, fmt.Errorf("%s %s has ended", what, id))
	}
	listener, err := net.Listen("tcp", address)
	if err != nil {
		return fmt.Errorf("listen: %w; choose another local port, as in 0:%d, or add --reverse if the instance should reach your server", err, port)
	}
	defer func() { _ = listener.Close() }()
	_, _ = fmt.Fprintf(a.stderr, "skerry: forwarding %s to port %d of %s\n", listener.Addr(), port, id)
	ctx, leave := context.WithCancelCause(ctx)
	defer leave(nil)
	f := &forwarder{app: a, client: c.Executions, id: id, port: port, leave: leave}
	go f.watch(ctx, c)
	f.accept(ctx, listener)
	if errors.Is(context.Cause(ctx), errEnded) {
		_, _ = fmt.Fprintf(a.stderr, "skerry: %s %s has ended\n", what, id)
	}
	return nil
}

// watch ends the forwarding with the execution. Daemons that are away for a
// while do not.
func (f *forwarder) watch(ctx context.Context, c *client.Client) {
	for {
		switch ended, err := hasEnded(ctx, c, f.id, maxWaitMS); {
		case ctx.Err() != nil:
			return
		case ended:
			f.leave(errEnded)
			return
		case err != nil && !pause.For(ctx, resumePause):
			return
		}
	}
}

// hasEnded reports whether an execution or an instance has ended. It waits at most waitMS for that.
func hasEnded(ctx context.Context, c *client.Client, id string, waitMS uint32) (bool, error) {
	if !isInstance(id) {
		res, err := c.Executions.GetExecution(ctx, connect.NewRequest(&skerryv1.GetExecutionRequest{ExecutionId: id, WaitMs: &waitMS}))
		return err == nil && skerryv1.Terminal(res.Msg.Execution.State), err
	}
	pause.For(ctx, min(time.Duration(waitMS)*time.Millisecond, time.Second)) // GetInstance waits only for a start
	res, err := c.Instances.GetInstance(ctx, connect.NewRequest(&skerryv1.GetInstanceRequest{InstanceId: id}))
	if err != nil {
		return connect.CodeOf(err) == connect.CodeNotFound, err
	}
	return instanceio.Started(res.Msg.Instance) != nil, nil
}

// accept serves until ctx ends, and returns when all connections are closed.
func (f *forwarder) accept(ctx context.Context, listener net.Listener) {
	defer f.open.Wait()
	stop := context.AfterFunc(ctx, func() { _ = listener.Close() })
	defer stop()
	for {
		conn, err := listener.Accept()
		if err != nil {
			return
		}
		f.open.Go(func() {
			if err := instanceio.Forward(ctx, f.client, f.id, f.port, conn.(*net.TCPConn)); err != nil && ctx.Err() == nil {
				text := display.Message(err)
				if field := problem.Of(err).GetField(); field != "" {
					text = strings.TrimPrefix(text, field+": ")
				}
				_, _ = fmt.Fprintf(f.app.stderr, "skerry: port %d: %s\n", f.port, display.OneLine(text))
			}
		})
	}
}
