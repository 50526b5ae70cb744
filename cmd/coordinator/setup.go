package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"skerry.internal/cmd/internal/setup"
	"skerry.internal/coordinator"
	"skerry.internal/internal/api/founding"
	"skerry.internal/internal/base/atomicfile"
	"skerry.internal/internal/base/dirlock"
)

// serviceUser is the user of coordinator.service.
const serviceUser = "skerry-coordinator"

// hostSetup holds what init and join share.
type hostSetup struct {
	name, dataDir, listen, advertise, clusterListen string
	service                                         setup.Service
}

func (h *hostSetup) register(cmd *cobra.Command, clusterUsage string) {
	cmd.Flags().StringVar(&h.name, "name", "", "permanent name of this coordinator (default: the host name)")
	cmd.Flags().StringVar(&h.dataDir, "data-dir", "", "sets data_dir")
	cmd.Flags().StringVar(&h.advertise, "advertise", "", "host[:port] at which other hosts reach this one (default: the host of --listen, or the host name)")
	cmd.Flags().StringVar(&h.listen, "listen", "", "host:port of the API (default: the advertised port on all interfaces)")
	cmd.Flags().StringVar(&h.clusterListen, "cluster-listen", "", clusterUsage)
	h.service.Register(cmd, "coordinator", coordinator.DefaultConfigPath)
}

// keys returns the settings to write. A flag overrides the existing file, which
// overrides the default.
func (h *hostSetup) keys(defaultRaft string) (setup.Keys, error) {
	var old coordinator.Config
	if err := setup.Read(h.service.Config, &old); err != nil {
		return nil, err
	}
	hostname, err := os.Hostname()
	if err != nil {
		return nil, err
	}
	hostname = strings.ToLower(hostname)
	listen := cmp.Or(h.listen, old.Listen)
	api, err := advertised(cmp.Or(h.advertise, old.Advertise), listen, hostname)
	if err != nil {
		return nil, err
	}
	dataDir, err := filepath.Abs(cmp.Or(h.dataDir, old.DataDir, coordinator.DefaultConfig().DataDir))
	keys := setup.Keys{"name": cmp.Or(h.name, old.Name, hostname), "data_dir": dataDir, "tls.cluster": true,
		"advertise": api.String(), "listen": cmp.Or(listen, dialable(":"+api.Port(), loopbackOnly(api.Hostname())))}
	if raft := cmp.Or(h.clusterListen, old.Cluster.Listen, defaultRaft); raft != "" {
		keys["cluster.listen"] = raft
		keys["cluster.advertise"] = cmp.Or(old.Cluster.Advertise, dialable(raft, api.Hostname()))
	}
	return keys, err
}

// advertised completes the advertised address from the listen address.
func advertised(text, listen, hostname string) (*url.URL, error) {
	listen = cmp.Or(listen, ":7420")
	_, port, err := net.SplitHostPort(listen)
	if err != nil || port == "0" {
		return nil, fmt.Errorf("listen: %q is not an address with a fixed port, such as :7420", listen)
	}
	text = strings.TrimSuffix(strings.TrimPrefix(cmp.Or(text, dialable(listen, hostname)), "https://"), "/")
	if host := strings.Trim(text, "[]"); !strings.Contains(text, ":") || net.ParseIP(host) != nil {
		text = net.JoinHostPort(host, port)
	}
	u, err := url.Parse("https://" + text)
	if err != nil || u.Host != text || u.Port() == "" || dialable(text, hostname) != text {
		return nil, fmt.Errorf("advertise: %q is not an address that other hosts can connect to, such as head or 10.0.0.1:7420", text)
	}
	return u, nil
}

// dialable replaces the wildcard host of a listen address.
func dialable(listen, host string) string {
	if own, port, err := net.SplitHostPort(listen); err == nil && (own == "" || net.ParseIP(own).IsUnspecified()) {
		return net.JoinHostPort(host, port)
	}
	return listen
}

// loopbackOnly returns host if no other machine can reach it, and otherwise "".
func loopbackOnly(host string) string {
	if host == "localhost" || net.ParseIP(host).IsLoopback() {
		return host
	}
	return ""
}

// configure writes the configuration once create has filled a new data directory.
func (h *hostSetup) configure(ctx context.Context, keys setup.Keys, create func(coordinator.Config) error) error {
	cfg := coordinator.DefaultConfig()
	err := setup.Edit(h.service.Config, keys, &cfg, func() error {
		lock, err := claimDataDir(cfg.DataDir)
		if err != nil {
			return fmt.Errorf("data_dir: %w", err)
		}
		defer lock.Close()
		if err := create(cfg); errors.Is(err, coordinator.ErrDataDirInUse) {
			return err // another host came first
		} else if err != nil {
			// Nothing has used this state yet. Without it, the command can be repeated.
			for _, name := range stateFiles(cfg.DataDir) {
				err = errors.Join(err, os.RemoveAll(filepath.Join(cfg.DataDir, name)))
			}
			return err
		}
		return nil
	})
	if err != nil || !h.service.System() {
		return err
	}
	return grantToService(ctx, h.service.Config, cfg.DataDir)
}

// claimDataDir creates and locks dir, which must have no state.
func claimDataDir(dir string) (*os.File, error) {
	if err := cmp.Or(os.MkdirAll(filepath.Dir(dir), 0o755), os.MkdirAll(dir, 0o700)); err != nil {
		return nil, fmt.Errorf("%w; run as root, or set --data-dir", err)
	}
	lock, err := os.Open(dir)
	if err != nil {
		return nil, err
	}
	if errors.Is(syscall.Flock(int(lock.Fd()), syscall.LOCK_EX|syscall.LOCK_NB), syscall.EWOULDBLOCK) || len(stateFiles(dir)) > 0 {
		_ = lock.Close()
		return nil, fmt.Errorf("%s is not empty; use another --data-dir, or add members to an existing cluster with: skerry cluster join-token", dir)
	}
	return lock, nil
}

// stateFiles lists dir, except for the lock, the record that a cluster exists, and the key that a repeated join must reuse.
func stateFiles(dir string) []string {
	top, _ := fs.Glob(os.DirFS(dir), "*") // fails only for a bad pattern
	tls, _ := fs.Glob(os.DirFS(dir), "tls/*")
	return slices.DeleteFunc(append(top, tls...), func(name string) bool {
		return slices.Contains([]string{"lost+found", "tls", "tls/key.pem", founding.MemberFile, dirlock.TokenDir, dirlock.LockFile}, name)
	})
}

// grantToService lets the unit's user read the configuration and write dataDir.
func grantToService(ctx context.Context, configFile, dataDir string) error {
	if _, err := exec.LookPath("systemd-sysusers"); err != nil {
		return nil //nolint:nilerr // without systemd, the admin chooses the user
	}
	for _, argv := range [][]string{
		{"systemd-sysusers", setup.Installed("lib/sysusers.d/" + serviceUser + ".conf")},
		{"chown", "-RH", serviceUser + ":", dataDir},
		{"chgrp", serviceUser, configFile},
		{"chmod", "g+rX", configFile},
		{"chmod", "a+x", filepath.Dir(configFile)},
	} {
		if err := setup.Run(ctx, argv[0], argv[1:]...); err != nil {
			return err
		}
	}
	if dataDir == coordinator.DefaultConfig().DataDir {
		return nil
	}
	const dropIns = "/etc/systemd/system/coordinator.service.d"
	text := fmt.Appendf(nil, "[Service]\nReadWritePaths=%q\n", strings.ReplaceAll(dataDir, "%", "%%"))
	return cmp.Or(os.MkdirAll(dropIns, 0o755), atomicfile.Write(dropIns+"/data-dir.conf", text, 0o644))
}
