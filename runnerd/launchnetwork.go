package runnerd

import (
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/prometheus/client_golang/prometheus"

	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/execution"
	"skerry.internal/runnerd/rpc"
	"skerry.internal/runnerd/workspace"
	"skerry.internal/sandbox"
	"skerry.internal/sandbox/egress"
)

func openGateway(cfg Config, log *slog.Logger, reg prometheus.Registerer) (*egress.Gateway, error) {
	network, err := cfg.Network.gateway(filepath.Join(cfg.DataDir, "egress"), sandbox.EgressSocket, cfg.Name)
	if err != nil {
		return nil, err
	}
	return egress.New(network, log, reg)
}

// networks is what calls may choose from.
func (l *launcher) networks() rpc.Networks {
	n := l.settings.Load().Network
	return rpc.Networks{Default: n.Default, All: slices.Sorted(maps.Keys(n.Policies)), Public: n.public(), Missing: l.host.Report().Require(sandbox.NetworkAllowed)}
}

// openNetwork makes the execution's way to the gateway, if its policy has one.
func (l *launcher) openNetwork(s *settings, id string, w *workspace.Workspace, launch execution.Launch, policy *sandbox.Policy) error {
	if hosts, some := ownHosts(launch); some {
		return l.openHosts(id, w, launch, hosts, policy)
	}
	if !networked(launch) {
		return nil
	}
	dir, err := l.openPolicy(s, id, w, launch)
	if errors.Is(err, egress.ErrNoPolicy) {
		return &execution.RefusedError{Detail: fmt.Sprintf("the network policy %q is no longer in the runner's configuration", launch.Network)}
	}
	policy.Network, policy.Egress = sandbox.NetworkAllowlist, dir
	for _, secret := range s.Network.Policies[launch.Network].Secrets {
		policy.Secrets = append(policy.Secrets, sandbox.Secret{Path: secret.ValueFile, Env: secret.Env, File: secret.File})
	}
	return err
}

func (l *launcher) openPolicy(s *settings, id string, w *workspace.Workspace, launch execution.Launch) (dir string, err error) {
	if launch.NetworkFilter != nil {
		return l.openFiltered(s, id, w, launch)
	}
	p := s.policies[launch.Network]
	if p == nil {
		return "", egress.ErrNoPolicy
	}
	return l.net.OpenFor(id, p, gateGroup(w))
}

// ownHosts are those that an execution may reach which is not under a network
// policy of the configuration: a step of a change, or a workload that names them.
func ownHosts(launch execution.Launch) (hosts []string, some bool) {
	if b := launch.Build; b != nil {
		return b.Hosts, true
	}
	if j := launch.Job; j != nil && len(j.Hosts) > 0 {
		return j.Hosts, true
	}
	return nil, false
}

// openHosts makes the way to these hosts and to no other.
func (l *launcher) openHosts(id string, w *workspace.Workspace, launch execution.Launch, hosts []string, policy *sandbox.Policy) error {
	if len(hosts) == 0 {
		return nil
	}
	p := &egress.Policy{Name: "named hosts", MaxBytesDown: defaultBytesDown, MaxBytesUp: defaultBytesUp}
	for _, host := range hosts {
		rule, err := egress.ParseRule(host)
		if err != nil {
			return &execution.RefusedError{Detail: fmt.Sprintf("the host %.200q can't be reached: %v", host, err)}
		}
		p.Allow = append(p.Allow, rule)
		if b := launch.Build; b != nil && slices.Contains(b.SiteHosts, host) {
			p.Site = append(p.Site, rule)
		}
	}
	dir, err := l.net.OpenFor(id, p, gateGroup(w))
	if policy != nil {
		policy.Network, policy.Egress = sandbox.NetworkAllowlist, dir
	}
	return err
}

func networked(launch execution.Launch) bool {
	return launch.Network != "" && launch.Network != skerryv1.NetworkNone
}

// gateGroup is the host's group that may pass the directory of the gateway's socket.
func gateGroup(w *workspace.Workspace) int {
	if w.UID < 0 {
		return os.Getgid()
	}
	return w.GID
}
