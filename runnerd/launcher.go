package runnerd

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"skerry.internal/runnerd/internal/exec/launch"
	"skerry.internal/runnerd/internal/host/hostlimits"
	"skerry.internal/sandbox"
	"skerry.internal/sandbox/supervisor"
)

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
		Limits: sandbox.Limits{CPUs: limits.CPUs, MemoryBytes: int64(limits.Memory), MaxProcs: cmp.Or(int64(limits.Processes), hostlimits.DefaultProcesses()),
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
