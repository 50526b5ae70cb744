package runnerd

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"strings"
	"time"

	"skerry.internal/internal/format/textfile"
)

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
		ended <- d.allocation.Run(ctx, confirm, cutOff(d.exec.Engine, d.allocation))
		cancel()
	}()
	go func() {
		ended <- d.disk.Supervise(ctx, d.allocation)
		cancel()
	}()
	err := d.serve(ctx, token)
	cancel()
	return errors.Join(err, <-ended, <-ended)
}

func (d *Daemon) serve(ctx context.Context, token func() (string, error)) error {
	defer context.AfterFunc(ctx, func() {
		d.stopWork()
		d.files.Workspaces.StopWatching()
	})()
	d.awaitDevices(ctx)
	watchDisk := func(ctx context.Context) { d.disk.Health.Run(ctx, d.instance.MarkDiskTrouble) }
	return d.cluster.Serve(ctx, token, d.handler, d.host.Health.Run, watchDisk, d.reportUIDs)
}

// stopWork leaves all unfinished work to the next daemon. Changes of environments stop first,
// because they would record the engine's refusal of their next step as their failure.
func (d *Daemon) stopWork() {
	d.environment.Stop()
	d.exec.Engine.Stop()
}

// defaultScanWait is half of the shortest replication.reassign_after.
const defaultScanWait = 5 * time.Second

// awaitDevices delays the link until the first scan has ended, so that the runner is not up without its
// chips. A runner with unfinished executions does not wait, because a gang ends if a runner stays away.
func (d *Daemon) awaitDevices(ctx context.Context) {
	running, queued := d.exec.Engine.Load()
	if d.device.Devices == nil || running+queued > 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, cmp.Or(d.deps.scanWait, defaultScanWait))
	defer cancel()
	if err := d.device.Devices.Scanned(ctx); errors.Is(err, context.DeadlineExceeded) {
		d.deps.Logger.Warn("the first scan of devices is slow; the runner offers them when it ends")
	}
}

// AwaitAttached returns when a coordinator is attached, or with ctx's error.
func (d *Daemon) AwaitAttached(ctx context.Context) error { return d.cluster.AwaitAttached(ctx) }

// Ready reports whether a coordinator is attached.
func (d *Daemon) Ready() bool { return d.cluster.Ready() }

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
