// Package reverse serves ports of the client's host to its instances, through HostPortService.
// It dials only the targets that it was given, and only for the instances that it has claimed, whatever a runner sends.
package reverse

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/client"
	"skerry.internal/internal/adapter/instanceio"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/proto/skerry/v1/skerryv1connect"
)

const (
	// followWait is how long Follow and Leave wait.
	followWait = 5 * time.Second
	// maxWarnings limits what instances can make a client log.
	maxWarnings = 1000
)

// Config of a Client.
type Config struct {
	Ports Ports
	// Loopback also opens the ports on the instances' 127.0.0.1.
	Loopback bool
	// Remedy says how to forward the port %d.
	Remedy string
	// Warn gets each text once.
	Warn func(string)
	// Failed, if set, is told instead of Warn that an instance's ports are no longer served.
	Failed func(error)
}

// ForWrapper returns the Config for the flag --host-port.
func ForWrapper(ports Ports, log *slog.Logger) Config {
	return Config{Ports: ports, Remedy: "add --host-port %d", Warn: func(text string) { log.Warn(text) }}
}

// Client is safe for concurrent use. A nil Client has no ports, and accepts Ports and Follow.
type Client struct {
	cfg Config
	api skerryv1connect.HostPortServiceClient
	id  string
	ctx context.Context //nolint:containedctx // its lifetime
	// leaving ends with Leave.
	leaving context.Context //nolint:containedctx // a lifetime
	leave   context.CancelFunc

	mu      sync.Mutex
	members map[string]*member
	links   map[string]*link
	warned  map[string]bool
}

// member is an instance that the client serves, or has served.
type member struct {
	id string
	// claiming orders its claims.
	claiming sync.Mutex
	// Client.mu guards these. runner is "" before the first claim. served has ended if it gets no connections.
	runner string
	served context.Context //nolint:containedctx // a lifetime
	stop   context.CancelFunc
}

// Open checks the token and the coordinator. It returns nil without ports. The client serves until ctx ends.
func Open(ctx context.Context, api *client.Client, cfg Config) (*Client, error) {
	if len(cfg.Ports) == 0 {
		return nil, nil
	}
	doer, url, options := api.Connection()
	c := newClient(ctx, skerryv1connect.NewHostPortServiceClient(doer, url, options, connect.WithAcceptCompression("gzip", nil, nil)), cfg)
	_, err := c.api.ClaimHostPorts(ctx, connect.NewRequest(&skerryv1.ClaimHostPortsRequest{}))
	switch connect.CodeOf(err) {
	case connect.CodeUnimplemented:
		return nil, errors.New("the coordinator is too old for host ports; ask an admin to upgrade it")
	case connect.CodePermissionDenied, connect.CodeUnauthenticated:
		return nil, err
	default: // the request names no instance
		return c, nil
	}
}

func newClient(ctx context.Context, api skerryv1connect.HostPortServiceClient, cfg Config) *Client {
	c := &Client{cfg: cfg, api: api, id: rand.Text(), ctx: ctx, members: map[string]*member{}, links: map[string]*link{}, warned: map[string]bool{}}
	c.leaving, c.leave = context.WithCancel(context.WithoutCancel(ctx))
	return c
}

// Ports returns the value of InstanceSpec.HostPorts.
func (c *Client) Ports() []uint32 {
	if c == nil {
		return nil
	}
	return c.cfg.Ports.Numbers()
}

// Serve returns when an instance's connections arrive, with the addresses that it uses.
// Call it again after each start, because the instance may have moved.
func (c *Client) Serve(ctx context.Context, instance string) ([]string, error) {
	return c.serve(ctx, c.set(instance, true))
}

// Follow serves an instance, or ends that immediately. It continues in the background if the cluster is slow, and reports a failure itself.
func (c *Client) Follow(instance string, served bool) {
	if c == nil {
		return
	}
	m, done := c.set(instance, served), make(chan struct{})
	go func() {
		defer close(done)
		_, err := c.serve(c.ctx, m)
		c.fail(err)
	}()
	select {
	case <-done:
	case <-time.After(followWait):
	}
}

// Leave closes the ports. Otherwise their connections wait for another client, and those that break count as a fault.
func (c *Client) Leave() {
	c.mu.Lock()
	var ends []chan struct{}
	for _, l := range c.links {
		ends = append(ends, l.done)
	}
	c.mu.Unlock()
	c.leave()
	limit, cancel := context.WithTimeout(c.ctx, followWait)
	defer cancel()
	for _, done := range ends {
		select {
		case <-done:
		case <-limit.Done():
		}
	}
}

func (c *Client) set(instance string, served bool) *member {
	c.mu.Lock()
	defer c.mu.Unlock()
	m := c.members[instance]
	if m == nil {
		m = &member{id: instance}
		c.members[instance] = m
	}
	if m.served == nil || m.served.Err() != nil {
		m.served, m.stop = context.WithCancel(context.WithoutCancel(c.ctx))
	}
	if !served {
		m.stop()
	}
	return m
}

func (c *Client) serve(ctx context.Context, m *member) ([]string, error) {
	var l *link
	addresses, err := instanceio.Retry(ctx, func(bool) (addresses []string, err error) {
		addresses, l, err = c.claim(ctx, m)
		return addresses, err
	})
	if err != nil {
		c.forget(m.id, "")
	}
	if l == nil {
		return nil, err
	}
	return addresses, l.awaitReady(ctx)
}

// claim tells the runner what the client wants now. The link is nil unless it serves the instance.
func (c *Client) claim(ctx context.Context, m *member) (addresses []string, _ *link, _ error) {
	m.claiming.Lock()
	defer m.claiming.Unlock()
	req := &skerryv1.ClaimHostPortsRequest{InstanceId: m.id, ClientId: c.id, Loopback: c.cfg.Loopback}
	if c.servedContext(m.id) != nil {
		req.HostPorts = c.Ports()
	}
	res, err := c.api.ClaimHostPorts(ctx, connect.NewRequest(req))
	if err != nil {
		return nil, nil, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	m.runner = res.Msg.Runner
	if len(req.HostPorts) > 0 {
		return res.Msg.Addresses, c.linkTo(m.runner), nil
	}
	if m.served.Err() != nil && c.members[m.id] == m {
		delete(c.members, m.id)
	}
	return nil, nil, nil
}

// servedContext returns nil for an instance that gets no connections.
func (c *Client) servedContext(instance string) context.Context {
	c.mu.Lock()
	defer c.mu.Unlock()
	if m := c.members[instance]; m != nil && m.served.Err() == nil && c.leaving.Err() == nil {
		return m.served
	}
	return nil
}

// forget removes an instance, unless it is on another runner by now.
func (c *Client) forget(instance, runner string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if m := c.members[instance]; m != nil && m.runner == runner {
		delete(c.members, instance)
	}
}

// fail ignores nil, and an instance or a runner that is gone.
func (c *Client) fail(err error) {
	switch {
	case err == nil, c.ctx.Err() != nil, connect.CodeOf(err) == connect.CodeNotFound:
	case c.cfg.Failed != nil:
		c.cfg.Failed(err)
	default:
		c.warn("host ports are not served: %v", err)
	}
}

func (c *Client) warn(format string, args ...any) {
	text := fmt.Sprintf(format, args...)
	c.mu.Lock()
	fresh := !c.warned[text] && len(c.warned) < maxWarnings
	if fresh {
		c.warned[text] = true
	}
	c.mu.Unlock()
	if fresh {
		c.cfg.Warn(text)
	}
}
