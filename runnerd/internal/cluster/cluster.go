// Package cluster joins a runner to its cluster, and keeps its link to the coordinators. The packages
// below it know which daemon owns the data directory, and how much time a pilot has left.
package cluster

import (
	"context"
	"crypto/tls"
	"net/http"
	"net/url"
	"sync"
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"

	"skerry.internal/proto/identity"
	"skerry.internal/proto/link"
	"skerry.internal/runnerd/internal/host"
)

// Config says how a runner reaches its coordinators.
type Config struct {
	Coordinators                    []string
	CoordinatorsFile, JoinTokenFile string
	Proxy                           func(*url.URL) (*url.URL, error)
	// Trust reads the current tls.ca_file, and HasCAFile says that there is one.
	Trust     func() (*tls.Config, error)
	HasCAFile bool
}

// Group is the runner's connection to its cluster.
type Group struct {
	Identity *identity.Identity
	Relay    Relay
	Claim    Claim

	membership *membership
	// trust has the CAs of tls.ca_file while a runner without a certificate runs.
	trust atomic.Pointer[tls.Config]
	// token is that runner's.
	token    func() (string, error)
	uidsLeft *uidsLeft

	mu       sync.Mutex
	attached bool
	changed  chan struct{} // closed and renewed when attached changes
}

// Open reads the runner's certificate, and the coordinators that it has learned of.
func (g *Group) Open(r host.Runner, c Config) (err error) {
	g.changed = make(chan struct{})
	if g.Identity, err = identity.Open(r.Path("tls")); err != nil {
		return err
	}
	g.register(r.Metrics)
	g.membership = newMembership(r, c, g.Identity)
	return nil
}

func (g *Group) register(reg prometheus.Registerer) {
	g.uidsLeft = newUIDsLeft()
	reg.MustRegister(identity.ExpiryMetric("runner", g.Identity.NotAfter), g.uidsLeft.gauge,
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "skerry_runner_attached", Help: "1 while the runner is connected to a coordinator and can receive work."},
			func() float64 {
				if g.Ready() {
					return 1
				}
				return 0
			}))
}

// Serve joins the cluster if necessary, and handles the coordinators' calls until ctx ends. The tasks run beside the link.
func (g *Group) Serve(ctx context.Context, token func() (string, error), calls http.Handler, tasks ...func(context.Context)) error {
	cfg, keep, err := g.membership.enter(ctx, token)
	if err != nil || ctx.Err() != nil {
		return err
	}
	g.Relay.prepare(cfg.TLS, cfg.Token, cfg.Proxy)
	if cfg.Token != nil {
		g.token, cfg.CurrentTLS = cfg.Token, g.trust.Load
		g.trust.Store(cfg.TLS)
	}
	defer g.Relay.close()
	cfg.Name, cfg.OnLink = g.membership.runner.Name, g.onLink
	var running sync.WaitGroup
	defer running.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	running.Go(func() { keep(ctx) })
	for _, task := range tasks {
		running.Go(func() { task(ctx) })
	}
	return link.Run(ctx, cfg, calls, g.membership.runner.Log)
}

// UsesCAFile reports whether the runner is serving with a token, and so checks coordinators against tls.ca_file.
func (g *Group) UsesCAFile() bool { return g.trust.Load() != nil }

// SetTrust replaces the CAs of such a runner.
func (g *Group) SetTrust(trust *tls.Config) {
	g.trust.Store(trust)
	g.Relay.prepare(trust, g.token, g.membership.cfg.Proxy)
}

// LearnCoordinators stores the endpoints that a coordinator has reported.
func (g *Group) LearnCoordinators(endpoints []string) { g.membership.learn(endpoints) }

// RefreshCertificate asks for the next certificate.
func (g *Group) RefreshCertificate() { g.membership.refreshCertificate() }

// SetAttached records whether a coordinator can send work.
func (g *Group) SetAttached(attached bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.attached = attached
	close(g.changed)
	g.changed = make(chan struct{})
}

// AwaitAttached returns when a coordinator is attached, or with ctx's error.
func (g *Group) AwaitAttached(ctx context.Context) error {
	for {
		g.mu.Lock()
		attached, changed := g.attached, g.changed
		g.mu.Unlock()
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
func (g *Group) Ready() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.attached
}

func (g *Group) onLink(endpoint string, up bool) {
	g.Relay.onLink(endpoint, up)
	if !up {
		g.SetAttached(false)
	}
}
