package sandbox

import (
	"cmp"
	"context"
	"errors"
	"os"
	"path/filepath"
	"time"

	"skerry.internal/sandbox/supervisor"
)

// maxTried bounds what Try keeps of an output, in bytes.
const maxTried = 64 << 10

const (
	triedPrefix = ".probe-"
	// triedLong is longer than any sandbox of Try's lasts.
	triedLong = time.Hour
)

// sweepTried removes what a daemon that was killed left of Try's sandboxes. Young
// ones may be another program's, which looks at the same host.
func sweepTried(stateDir string) error {
	left, err := filepath.Glob(filepath.Join(stateDir, triedPrefix+"*"))
	for _, dir := range left {
		if info, gone := os.Stat(dir); gone == nil && time.Since(info.ModTime()) > triedLong {
			err = errors.Join(err, os.RemoveAll(dir))
		}
	}
	return err
}

// Try runs a command in a sandbox that is gone afterwards, with an empty
// workspace, as the user of probes. stdout is the first of its output. When ctx
// ends before, so does the command.
func (h *Host) Try(ctx context.Context, p Policy, timeout time.Duration) (exit supervisor.Exit, stdout []byte, err error) {
	if err := h.report.Require(needed(h.config.Backend)...); err != nil {
		return supervisor.Exit{}, nil, err
	}
	dir, err := os.MkdirTemp(h.config.StateDir, triedPrefix)
	if err != nil {
		return supervisor.Exit{}, nil, err
	}
	defer os.RemoveAll(dir)
	exit, stdout, notMade, err := h.tryIn(ctx, dir, p, timeout)
	return exit, stdout, cmp.Or(err, notMade)
}

// tryIn is Try in a directory of the caller's. notMade is why the backend could
// make no sandbox.
func (h *Host) tryIn(ctx context.Context, dir string, p Policy, timeout time.Duration) (exit supervisor.Exit, stdout []byte, notMade, err error) {
	workspace, exec := filepath.Join(dir, "workspace"), filepath.Join(dir, "exec")
	for _, d := range []string{workspace, exec} {
		if err := os.Mkdir(d, 0o700); err != nil {
			return exit, nil, nil, err
		}
	}
	p.Workspace, p.tried = workspace, true
	if os.Getuid() == 0 {
		p.HostUID, p.HostGID = h.config.ProbeUID, h.config.ProbeGID
		if err := os.Chown(workspace, int(p.HostUID), int(p.HostGID)); err != nil {
			return exit, nil, nil, err
		}
	}
	spec, err := h.command(filepath.Base(dir)[1:], p)
	if err != nil {
		return exit, nil, nil, err
	}
	spec.Timeout = timeout
	exit, notMade, err = h.supervise(ctx, exec, spec, p)
	if err != nil {
		return exit, nil, notMade, err
	}
	out, _, err := supervisor.Summary(exec, maxTried)
	return exit, out.Head, notMade, err
}

// supervise runs spec to its end; when ctx ends before, so does the execution.
func (h *Host) supervise(ctx context.Context, dir string, spec supervisor.Spec, p Policy) (exit supervisor.Exit, notMade, err error) {
	started, err := supervisor.Start(ctx, h.config.Shim, dir, spec)
	if err != nil {
		return supervisor.Exit{}, nil, err
	}
	notMade = h.Begin(ctx, spec.ID, started, p)
	exit, err = started.Wait(ctx)
	defer func() { _ = h.End(context.WithoutCancel(ctx), spec.ID) }()
	if err != nil && ctx.Err() != nil {
		late := context.WithoutCancel(ctx)
		_ = started.Cancel(late, "the probe was called off")
		_, _ = started.Wait(late)
	}
	return exit, notMade, err
}
