package coordinator

import (
	"context"
	"crypto/tls"
	"slices"
	"sync"
	"sync/atomic"

	"connectrpc.com/connect"

	"skerry.internal/config"
	"skerry.internal/coordinator/internal/cluster/snapshots"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// reloadable are the keys that Reload applies; docs/operate/reload.md lists them. The
// daemon's main applies log.level.
var reloadable = []string{"log.level", "limits.max_in_flight", "limits.project_artifacts", "scheduler.", "snapshots."}

// settings hold what a reload replaces.
type settings struct {
	reloading sync.Mutex
	cfg       atomic.Pointer[Config]
	// certificate is tls.cert_file, or nil.
	certificate atomic.Pointer[tls.Certificate]
}

// Reload applies the reloadable keys of next and reads the API certificate again.
// After an error nothing has changed. Open connections continue.
func (c *Coordinator) Reload(next Config) (config.Changes, error) {
	c.settings.reloading.Lock()
	defer c.settings.reloading.Unlock()
	running, keys := c.settings.cfg.Load(), reloadable
	if running.servesTLS() && next.TLS.Enabled() || running.TLS.Cluster || running.Cluster.Enabled() { // a listener cannot turn TLS on or off
		keys = slices.Concat(keys, []string{"tls.cert_file", "tls.key_file"})
	}
	merged, changes := config.Merge(*running, next, keys)
	if err := merged.Validate(); err != nil {
		return config.Changes{}, err
	}
	if err := c.settings.loadCertificate(merged.TLS); err != nil {
		return config.Changes{}, err
	}
	c.settings.cfg.Store(&merged)
	c.setLimits(merged.Limits)
	return changes, nil
}

func (p *parts) setLimits(l Limits) {
	p.limiter.MaxInFlight.Store(l.MaxInFlight)
	p.authorizer.MaxInFlight.Store(l.MaxInFlight)
	p.artifacts.ProjectBytes.Store(uint64(l.ProjectArtifacts))
}

// Probe returns once Raft's main loop and the table of links have responded. It blocks
// if one is stuck. A lost quorum does not block it, because a restart would not help.
func (c *Coordinator) Probe(ctx context.Context) {
	_ = c.node.Wait(ctx, c.node.Raft.VerifyLeader())
	c.links.Count()
}

// reporter implements skerry.v1.DaemonControlService.
type reporter struct {
	report    func(context.Context, *skerryv1.ReportDaemonRequest, any) *skerryv1.ReportDaemonResponse
	settings  *settings
	snapshots *snapshots.Schedule
}

// ReportDaemon implements DaemonControlServiceHandler.
func (r reporter) ReportDaemon(ctx context.Context, req *connect.Request[skerryv1.ReportDaemonRequest]) (_ *connect.Response[skerryv1.ReportDaemonResponse], err error) {
	out := &skerryv1.ReportDaemonResponse{Daemon: &skerryv1.Daemon{}}
	if r.report != nil {
		out = r.report(ctx, req.Msg, r.settings.cfg.Load())
	}
	if req.Msg.GetSnapshots() {
		if out.Snapshots, err = r.snapshots.List(); err != nil {
			out.Daemon.Problem = err.Error()
		}
	}
	return connect.NewResponse(out), nil
}
