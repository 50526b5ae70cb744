package cluster

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"
	"sync"

	"skerry.internal/config"
	"skerry.internal/internal/base/atomicfile"
	"skerry.internal/internal/base/endpoint"
	"skerry.internal/internal/format/textfile"
	"skerry.internal/proto/enroll"
	"skerry.internal/proto/identity"
	"skerry.internal/proto/link"
	"skerry.internal/runnerd/internal/host"
)

// coordinatorsFile, in the data directory, has the endpoints that a coordinator
// told of, so that a runner finds its cluster though all that its configuration
// names have been replaced.
const coordinatorsFile = "coordinators.json"

// membership is how a runner enters its cluster and finds it again.
type membership struct {
	runner   host.Runner
	cfg      Config
	identity *identity.Identity
	// refresh asks for the next certificate.
	refresh chan struct{}

	mu sync.Mutex
	// Endpoints beside the configured ones.
	learned []string
}

func newMembership(r host.Runner, c Config, id *identity.Identity) *membership {
	c.Coordinators = endpoint.CompleteAll(c.Coordinators, id.Ready() || c.JoinTokenFile != "" || c.HasCAFile)
	m := &membership{runner: r, cfg: c, identity: id, refresh: make(chan struct{}, 1)}
	text, err := os.ReadFile(m.path())
	if err == nil {
		err = json.Unmarshal(text, &m.learned)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		// They are a convenience: the configured ones may do.
		r.Log.Warn("learned coordinators not read", "error", err)
	}
	return m
}

func (m *membership) path() string { return m.runner.Path(coordinatorsFile) }

func (m *membership) endpoints() []string {
	out := slices.Clone(m.cfg.Coordinators)
	for _, endpoint := range m.told() {
		if !slices.Contains(out, endpoint) {
			out = append(out, endpoint)
		}
	}
	return out
}

// told gives the endpoints beside the configured ones.
func (m *membership) told() []string {
	listed := endpoint.Listed(m.cfg.CoordinatorsFile)
	m.mu.Lock()
	defer m.mu.Unlock()
	return append(listed, m.learned...)
}

// learn keeps what a coordinator told of the others.
func (m *membership) learn(endpoints []string) {
	if len(endpoints) == 0 {
		return
	}
	m.mu.Lock()
	m.learned = endpoints
	m.mu.Unlock()
	text, err := json.Marshal(endpoints)
	if err == nil {
		err = atomicfile.Write(m.path(), text, 0o600)
	}
	if err != nil {
		m.runner.Log.Warn("learned coordinators not kept", "error", err)
	}
}

// enter gives what links are dialled with, and what keeps that fresh. A runner
// that has a certificate, or may join, goes by that; else by its token.
func (m *membership) enter(ctx context.Context, token func() (string, error)) (link.RunConfig, func(context.Context), error) {
	cfg := link.RunConfig{Endpoints: m.cfg.Coordinators, Learned: m.told, OnCoordinators: m.learn, Proxy: m.cfg.Proxy}
	if !m.identity.Ready() && m.cfg.JoinTokenFile == "" {
		trust, err := m.cfg.Trust()
		cfg.TLS, cfg.Token = trust, token
		return cfg, func(context.Context) {}, err
	}
	for _, endpoint := range m.cfg.Coordinators {
		if !strings.HasPrefix(endpoint, "https://") {
			return cfg, nil, &config.FieldError{Field: "coordinators", Problem: fmt.Sprintf("%q is not https", endpoint),
				Remedy: "a runner with a certificate or join token needs https coordinators"}
		}
	}
	enrolling := enroll.Config{Endpoints: m.endpoints, Name: m.runner.Name, Proxy: m.cfg.Proxy, Logger: m.runner.Log, Token: m.joinToken}
	if !m.identity.Ready() {
		secret, err := m.joinToken()
		if err == nil {
			err = enroll.Join(ctx, m.identity, secret, enrolling)
		}
		if err != nil {
			return cfg, nil, fmt.Errorf("join the cluster: %w", err)
		}
		m.runner.Log.InfoContext(ctx, "joined the cluster", "cluster", m.identity.Leaf().Cluster, "expires", m.identity.NotAfter())
	}
	if name := m.identity.Leaf().Name; name != m.runner.Name {
		return cfg, nil, &config.FieldError{Field: "name", Problem: fmt.Sprintf("is %q, the certificate in data_dir is for %q", m.runner.Name, name),
			Remedy: "keep the name, or join again with an empty data_dir"}
	}
	cfg.TLS = m.identity.ClientTLS(identity.RoleCoordinator)
	// A certificate that was denied does for nothing; there may be a new token.
	cfg.OnDenied = m.refreshCertificate
	return cfg, func(ctx context.Context) { enroll.Keep(ctx, m.identity, enrolling, m.refresh) }, nil
}

// joinToken reads the configured file at each use, so that a new one is found.
func (m *membership) joinToken() (string, error) {
	if m.cfg.JoinTokenFile == "" {
		return "", errors.New("join_token_file is not set")
	}
	text, err := textfile.Read(m.cfg.JoinTokenFile)
	if err != nil {
		return "", fmt.Errorf("join_token_file: %w", err)
	}
	return strings.TrimSpace(string(text)), nil
}

// refreshCertificate has Keep ask for the next certificate.
func (m *membership) refreshCertificate() {
	select {
	case m.refresh <- struct{}{}:
	default: // it is going to
	}
}
