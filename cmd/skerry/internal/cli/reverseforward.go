package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"skerry.internal/cmd/skerry/internal/display"
	"skerry.internal/internal/adapter/reverse"
)

// hostPortFlag is for the wrappers.
func hostPortFlag(c *cobra.Command, ports *reverse.Ports, noun string) {
	c.Flags().Var(ports, "host-port", "let "+noun+" reach a port of this host as host.docker.internal:PORT; write PORT or [HOST:]LOCAL:PORT (repeatable; needs the permission host-ports)")
}

func forwardInReverse(ctx context.Context, a *app, id, ports string) error {
	cfg := reverse.Config{Loopback: true, Remedy: "run: skerry port-forward --reverse " + id + " %d",
		Warn: func(text string) { fmt.Fprintf(a.stderr, "skerry: %s\n", display.OneLine(text)) }}
	if err := cfg.Ports.Set(ports); err != nil {
		return fmt.Errorf("PORT: %w", err)
	}
	if !isInstance(id) {
		return fmt.Errorf("--reverse: %.64q is not the ID of an instance; use one from skerry instance list", id)
	}
	c, err := a.connect()
	if err != nil {
		return err
	}
	if ended, err := hasEnded(ctx, c, id, 0); err != nil || ended {
		return cmp.Or(err, fmt.Errorf("instance %s has ended", id))
	}
	life, end := context.WithCancel(context.WithoutCancel(ctx)) // the ports are closed in order after an interrupt
	defer end()
	serving, leave := context.WithCancelCause(ctx)
	defer leave(nil)
	cfg.Failed = leave
	host, err := reverse.Open(life, c, cfg)
	if err != nil {
		return err
	}
	defer host.Leave()
	addresses, err := host.Serve(ctx, id)
	if err != nil {
		return err
	}
	for _, port := range cfg.Ports.Numbers() {
		fmt.Fprintf(a.stderr, "skerry: forwarding %s of %s to %s\n", addressesOf(port, addresses), id, cfg.Ports[port])
	}
	(&forwarder{id: id, leave: leave}).watch(serving, c)
	switch cause := context.Cause(serving); {
	case errors.Is(cause, errEnded):
		fmt.Fprintf(a.stderr, "skerry: instance %s has ended\n", id)
	case ctx.Err() == nil:
		return cause
	}
	return nil
}

// addressesOf names only the port if the instance is still starting.
func addressesOf(port uint32, addresses []string) string {
	own := slices.DeleteFunc(slices.Clone(addresses), func(address string) bool { return !strings.HasSuffix(address, fmt.Sprint(":", port)) })
	return display.OneLine(cmp.Or(strings.Join(own, " and "), fmt.Sprint("host port ", port)))
}
