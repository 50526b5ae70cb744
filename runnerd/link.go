package runnerd

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"

	"connectrpc.com/connect"

	"skerry.internal/internal/format/textfile"
	"skerry.internal/proto/ids"
	"skerry.internal/proto/link"
	"skerry.internal/proto/problem"
	"skerry.internal/runnerd/internal/instance/instances"
)

// attach is called by the coordinator before any other call of a link. A runner
// belongs to one cluster for ever, or to one that goes on with the state of a
// former one: its ids carry the number that it got there.
func (d *Daemon) attach(ctx context.Context, cluster string, number uint32, former ...string) error {
	if number == 0 || number > ids.MaxRunner {
		return problem.Invalid("runnerNumber", "send a number from 1 to 16777215", "%d is out of range", number)
	}
	// The number first: a cluster that gives another one is not taken for the former.
	for _, meta := range [][2]string{{metaNumber, strconv.FormatUint(uint64(number), 10)}, {metaCluster, cluster}} {
		key, value := meta[0], meta[1]
		have, err := d.journal.Meta(ctx, key)
		if err != nil {
			return err
		}
		goesOn := key == metaCluster && slices.Contains(former, have)
		if have != "" && have != value && !goesOn {
			return problem.New(connect.CodeFailedPrecondition, problem.InvalidArgument, "give the runner a new data_dir, or its old coordinator",
				"this runner's %s is %s, not %s", key, have, value)
		}
		if have != value {
			if err := d.journal.SetMeta(ctx, map[string]string{key: value}); err != nil {
				return err
			}
		}
	}
	d.engine.SetNumber(number)
	return nil
}

func (d *Daemon) setAttached(attached bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.attached = attached
	close(d.changed)
	d.changed = make(chan struct{})
}

// AwaitAttached returns when a coordinator is attached, or with ctx's error.
func (d *Daemon) AwaitAttached(ctx context.Context) error {
	for {
		d.mu.Lock()
		attached, changed := d.attached, d.changed
		d.mu.Unlock()
		if attached {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// Ready reports whether a coordinator is attached.
func (d *Daemon) Ready() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.attached
}

// Run serves the coordinators until ctx ends. Calls that wait are answered then,
// so that the link can close in order. token is for a runner without a certificate.
// A pilot also returns at the end of its handover; see SetAllocation.
// After an error that matches cas.ErrFailed, the disk works again, and a new Daemon can continue.
func (d *Daemon) Run(ctx context.Context, token func() (string, error)) error {
	ctx, cancel := context.WithCancel(ctx)
	ended := make(chan error, 2)
	confirm := func(ctx context.Context) {
		if d.deps.ConfirmAllocation != nil {
			d.deps.ConfirmAllocation(ctx, d)
		}
	}
	go func() {
		ended <- d.allocation.Run(ctx, confirm, cutOff(d.engine, d.allocation))
		cancel()
	}()
	go func() {
		ended <- superviseDisk(ctx, d)
		cancel()
	}()
	err := d.serve(ctx, token)
	cancel()
	return errors.Join(err, <-ended, <-ended)
}

func (d *Daemon) serve(ctx context.Context, token func() (string, error)) error {
	defer context.AfterFunc(ctx, func() {
		d.engine.Stop()
		d.workspaces.StopWatching()
	})()
	cfg, keep, err := d.membership.enter(ctx, token)
	if err != nil || ctx.Err() != nil {
		return err
	}
	d.relay.prepare(cfg.TLS, cfg.Token, cfg.Proxy)
	if cfg.Token != nil {
		d.token, cfg.CurrentTLS = cfg.Token, d.trust.Load
		d.trust.Store(cfg.TLS)
	}
	defer d.relay.close()
	cfg.Name, cfg.OnLink = d.cfg.Name, d.onLink
	var kept sync.WaitGroup
	defer kept.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	kept.Go(func() { keep(ctx) })
	kept.Go(func() { d.health.Run(ctx) })
	kept.Go(func() { d.disk.Run(ctx, func(detail string) { instances.MarkDiskTrouble(d.instances, detail) }) })
	return link.Run(ctx, cfg, d.handler, d.deps.Logger)
}

func (d *Daemon) onLink(endpoint string, up bool) {
	d.relay.onLink(endpoint, up)
	if !up {
		d.setAttached(false)
	}
}

// Token reads the configured token file; each dial calls it, so that a new
// token is used without a restart.
func (c Config) Token() (string, error) {
	b, err := textfile.Read(c.TokenFile)
	if err != nil {
		return "", fmt.Errorf("token_file: %w", err)
	}
	return strings.TrimSpace(string(b)), nil
}

func (t TLS) config() (*tls.Config, error) {
	c := &tls.Config{MinVersion: tls.VersionTLS13}
	if t.CAFile == "" {
		return c, nil
	}
	pem, err := textfile.Read(t.CAFile)
	if err != nil {
		return nil, fmt.Errorf("tls.ca_file: %w", err)
	}
	c.RootCAs = x509.NewCertPool()
	if !c.RootCAs.AppendCertsFromPEM(pem) {
		return nil, fmt.Errorf("tls.ca_file: %s has no PEM certificate", t.CAFile)
	}
	return c, nil
}
