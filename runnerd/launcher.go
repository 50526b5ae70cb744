package runnerd

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"skerry.internal/internal/base/netfallback"
	"skerry.internal/internal/linux/sandboxnet"
	"skerry.internal/runnerd/environments"
	"skerry.internal/runnerd/internal/device/leases"
	"skerry.internal/runnerd/internal/exec/launch"
	"skerry.internal/runnerd/internal/host/binds"
	"skerry.internal/sandbox"
	"skerry.internal/sandbox/egress"
	"skerry.internal/sandbox/supervisor"
)

// openHost probes the host. A host that cannot make sandboxes at all, or not
// as strong ones as the configuration requires, is an error that says why.
func (d *Daemon) openHost(ctx context.Context) (err error) {
	cfg := d.cfg
	if d.shim, err = findShim(cfg.Sandbox.Shim); err != nil {
		return err
	}
	if err := cfg.Sandbox.findReadOnly(); err != nil {
		return err
	}
	if d.accounts, err = cfg.accounts(ctx); err != nil {
		return err
	}
	state := filepath.Join(cfg.DataDir, "sandbox")
	if err := os.MkdirAll(state, 0o755); err != nil {
		return err
	}
	if d.host, err = openSandbox(ctx, cfg, sandbox.Config{Shim: d.shim, StateDir: state}, d.deps.Logger); err != nil {
		return err
	}
	d.images = cfg.Sandbox.allowedImages(d.host)
	network, err := cfg.Network.gateway(filepath.Join(cfg.DataDir, "egress"), sandbox.EgressSocket, cfg.Name)
	if err == nil {
		d.gateway, err = egress.New(network, d.deps.Logger, d.deps.Metrics)
	}
	return err
}

// openLauncher needs the host and its devices.
func (d *Daemon) openLauncher() error {
	cpus, err := sandbox.NewProcessors()
	if err != nil {
		return err
	}
	build := d.cfg.Environments.Limits
	hostFallback := networkFallback(d.host.Report()) == netfallback.Host
	settings := func() launch.Settings {
		s := d.settings.Load().launch
		s.HostFallback = hostFallback
		return s
	}
	d.leases = leases.New()
	d.launcher = launch.New(launch.Config{DataDir: d.cfg.DataDir, Shim: d.shim, ToolProgram: d.toolProgram, ExecutionDir: d.cfg.executionDir,
		Settings: settings, Prefixes: func() *environments.Prefixes { return d.prefixes },
		BuildLimits: sandbox.Limits{CPUs: build.CPUs, MemoryBytes: int64(build.Memory)}, Accounts: d.accounts,
		Binds: binds.New(filepath.Join(d.cfg.DataDir, "bind-users.json")),
		Peers: func(instance string) []sandboxnet.Peer { return d.instances.Groups().Peers(instance) },
		Host:  d.host, CPUs: cpus, Images: d.images, ImageStore: d.imageStore, Gateway: d.gateway, Devices: d.devices, Leases: d.leases, Log: d.deps.Logger})
	return nil
}

// closeHost leaves all sandboxes running.
func (d *Daemon) closeHost() error {
	if d.devices != nil {
		d.devices.Close()
	}
	if d.gateway != nil {
		d.gateway.Close()
	}
	if d.launcher != nil {
		d.launcher.Close()
	}
	if d.host == nil {
		return nil
	}
	return d.host.Close()
}

// findShim gives the supervisor's program: as configured, or beside this one.
func findShim(configured string) (string, error) {
	shim := configured
	if shim == "" {
		self, err := os.Executable()
		if err != nil {
			return "", err
		}
		shim = filepath.Join(filepath.Dir(self), "runnerd-shim")
	}
	info, err := os.Stat(shim)
	if err == nil && (!info.Mode().IsRegular() || info.Mode()&0o111 == 0) {
		err = errors.New("not an executable file")
	}
	if err != nil {
		return "", fmt.Errorf("sandbox.shim: %w; install runnerd-shim beside the daemon, or set its path", err)
	}
	return filepath.Abs(shim)
}

// basePolicy is the part of a policy that the configuration decides.
func (c Config) basePolicy() sandbox.Policy {
	limits := c.Limits
	policy := sandbox.Policy{
		TmpBytes: int64(limits.TmpBytes),
		ShmBytes: int64(limits.ShmBytes),
		Network:  sandbox.NetworkNone,
		Limits: sandbox.Limits{CPUs: limits.CPUs, MemoryBytes: int64(limits.Memory), MaxProcs: int64(limits.Processes),
			NoFile: limits.OpenFiles, FileSize: uint64(limits.FileBytes)},
		ThreadsHint: limits.ThreadsHint,
	}
	for _, p := range c.Sandbox.ReadOnly {
		policy.ReadOnly = append(policy.ReadOnly, sandbox.Bind{Source: p, Target: p})
	}
	return policy
}

func (c Config) launchSettings() (launch.Settings, error) {
	s := launch.Settings{Base: c.basePolicy(), Grace: c.Grace.D(), Networks: map[string]launch.Network{}, Volumes: map[string]launch.Volume{},
		Binds: c.bindSettings(), MaxTmpfs: uint64(c.Resources.MaxShm), Log: supervisor.LogLimits{HeadBytes: int64(c.Limits.LogHead), TailBytes: int64(c.Limits.LogTail)}}
	for name, v := range c.Volumes {
		s.Volumes[name] = launch.Volume{Path: v.Path, Writable: v.Writable, Projects: v.Projects}
	}
	policies, err := c.Network.policies()
	for name, p := range c.Network.Policies {
		n := launch.Network{Policy: policies[name], Host: p.Host, Interface: p.Interface}
		for _, secret := range p.Secrets {
			n.Secrets = append(n.Secrets, sandbox.Secret{Path: secret.ValueFile, Env: secret.Env, File: secret.File})
		}
		s.Networks[name] = n
	}
	return s, err
}
