// Package host opens the sandbox backend and the network gateway. The packages below it
// measure the host's limits, memory and health, and decide which of its paths can be mounted.
package host

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"

	"github.com/prometheus/client_golang/prometheus"

	"skerry.internal/internal/base/netfallback"
	"skerry.internal/runnerd/internal/exec/launch"
	"skerry.internal/runnerd/internal/host/health"
	"skerry.internal/sandbox"
	"skerry.internal/sandbox/egress"
)

// Runner is what every group knows of its daemon.
type Runner struct {
	Name, Version, DataDir string
	// StorageOnly is set if the runner executes nothing.
	StorageOnly bool
	Log         *slog.Logger
	Metrics     prometheus.Registerer
	// Step gets each step after which a test may crash the daemon. It may be nil.
	Step func(step string)
}

// Path returns an entry of the data directory.
func (r Runner) Path(name string) string { return filepath.Join(r.DataDir, name) }

// supervisorDirs lists the supervisors' directories of all executions and instances.
func (r Runner) supervisorDirs() (dirs []string, _ error) {
	for parent, below := range map[string]string{"executions": "", "instances": "run"} {
		entries, err := os.ReadDir(r.Path(parent))
		if err != nil && !errors.Is(err, os.ErrNotExist) {
			return nil, err
		}
		for _, e := range entries {
			dirs = append(dirs, filepath.Join(r.Path(parent), e.Name(), below))
		}
	}
	return dirs, nil
}

// Config says how the host makes sandboxes.
type Config struct {
	Shim     string
	Accounts launch.Accounts
	Network  egress.Config
	// OpenBackend probes the configured backends, and returns the first that works.
	OpenBackend func(sandbox.Config) (*sandbox.Host, error)
	// TryLaunch runs an empty command with the current mounts and limits.
	TryLaunch func(context.Context) error
}

// Group has what all sandboxes of the host share.
type Group struct {
	Shim      string
	Accounts  launch.Accounts
	Sandboxes *sandbox.Host
	Gateway   *egress.Gateway
	Health    *health.Monitor
}

// Open fails if the host cannot make sandboxes that are as strong as the configuration requires.
func (g *Group) Open(r Runner, c Config) (err error) {
	g.Shim, g.Accounts = c.Shim, c.Accounts
	state := r.Path("sandbox")
	if err := os.MkdirAll(state, 0o755); err != nil {
		return err
	}
	if g.Sandboxes, err = c.OpenBackend(sandbox.Config{Shim: c.Shim, StateDir: state}); err != nil {
		return err
	}
	dirs, err := r.supervisorDirs()
	if err != nil {
		return err
	}
	g.Sandboxes.AdoptFamilies(dirs)
	g.Health = health.New(c.TryLaunch, r.Log)
	g.Gateway, err = egress.New(c.Network, r.Log, r.Metrics)
	return err
}

// NetworkFallback returns what replaces network namespaces on this host, or "" if it has them.
func (g *Group) NetworkFallback() string { return FallbackOf(g.Sandboxes.Report()) }

// FallbackOf is Group.NetworkFallback for a host that was only probed.
func FallbackOf(report sandbox.Report) string {
	_, fallback := netfallback.Split(string(report.Tier))
	return fallback
}

// ToolProgram returns the path of runnerd-tools, or "" if it is not installed.
func (g *Group) ToolProgram() string {
	path, _ := filepath.EvalSymlinks(filepath.Join(filepath.Dir(g.Shim), "runnerd-tools"))
	return path
}

// CloseGateway ends the sandboxes' connections.
func (g *Group) CloseGateway() {
	if g.Gateway != nil {
		g.Gateway.Close()
	}
}

// Close leaves all sandboxes running.
func (g *Group) Close() error {
	if g.Sandboxes == nil {
		return nil
	}
	return g.Sandboxes.Close()
}
