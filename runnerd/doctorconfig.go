package runnerd

import (
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"skerry.internal/config"
	"skerry.internal/runnerd/internal/exec/launch"
)

// warnings describes settings that are valid but probably not what was meant.
func (c Config) warnings() []string {
	var out []string
	warn := func(format string, args ...any) { out = append(out, fmt.Sprintf(format, args...)) }
	if err := unix.Access(nearest(c.DataDir), unix.W_OK); err != nil {
		warn("data_dir: this user cannot write to %s (%v), so the daemon would not start; choose another directory", nearest(c.DataDir), err)
	}
	if dir := noexecIn(c.DataDir); dir != "" && !c.StorageOnly {
		warn("data_dir: %s is mounted noexec, so programs in workspaces, environments and images cannot run; "+
			"mount it with exec, or choose another data_dir (for a pilot, another scratch directory)", dir)
	}
	if c.Sandbox.shows(c.DataDir) {
		warn("sandbox.read_only: contains data_dir, so only file permissions hide other agents' data; list narrower directories")
	}
	if c.Limits.CPUs > float64(runtime.NumCPU()) {
		warn("limits.cpus: is %v, but the host has %d", c.Limits.CPUs, runtime.NumCPU())
	}
	for key, size := range map[string]config.Bytes{"tmp_bytes": c.Limits.TmpBytes, "shm_bytes": c.Limits.ShmBytes, "workspace_bytes": c.Limits.WorkspaceBytes, "file_bytes": c.Limits.FileBytes} {
		if size > 0 && size < 1<<20 {
			warn("limits.%s: is only %d bytes; for megabytes, write %[2]dM", key, uint64(size))
		}
	}
	for name, v := range c.Volumes {
		if _, err := (launch.Volume{Path: v.Path}).Source(); err != nil {
			warn("volumes.%s.path: %v; commands that request it will fail", name, err)
		}
	}
	out = append(out, c.bindWarnings()...)
	for _, name := range c.Network.host() {
		p := c.Network.Policies[name]
		if link, err := launch.FindLink(p.Interface); err != nil {
			warn("network.policies.%s.interface: %v; gangs that use the policy will fail", name, err)
		} else if link.Address.IsLoopback() && p.Interface == "" {
			warn("network.policies.%s: the host has only a loopback address, which ranks on other hosts cannot reach", name)
		}
		if p.Public {
			warn("network.policies.%s.public: every token can reach this host's network and loopback services; grant the policy per token", name)
		}
	}
	e, defaults := c.Environments, defaultEnvironments()
	for key, path := range map[string]string{"python": e.Python, "uv": e.UV, "r": e.R, "conda": e.Conda} {
		if path == "" || path == defaults.Python || path == defaults.R {
			continue
		}
		if _, err := os.Stat(path); err != nil {
			warn("environments.%s: %v", key, err)
		} else if !strings.HasPrefix(path, "/usr/") && !strings.HasPrefix(path, "/bin/") && !c.Sandbox.shows(path) {
			warn("environments.%s: sandboxes cannot see %s; add its installation to sandbox.read_only", key, path)
		}
	}
	slices.Sort(out)
	return out
}

// noexecIn returns dataDir or one of its entries if that is on a noexec mount, or else "".
func noexecIn(dataDir string) string {
	paths := []string{nearest(dataDir)}
	entries, _ := os.ReadDir(dataDir) // it need not exist
	for _, entry := range entries {
		paths = append(paths, filepath.Join(dataDir, entry.Name()))
	}
	for _, path := range paths {
		var fs unix.Statfs_t
		if unix.Statfs(path, &fs) == nil && fs.Flags&unix.ST_NOEXEC != 0 {
			return path
		}
	}
	return ""
}
