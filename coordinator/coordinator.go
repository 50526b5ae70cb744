package coordinator

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/protobuf/types/known/timestamppb"

	"skerry.internal/coordinator/internal/access/gateway"
	"skerry.internal/coordinator/internal/cluster/adminsocket"
	"skerry.internal/coordinator/internal/cluster/consensus"
	"skerry.internal/coordinator/internal/fleet/links"
	"skerry.internal/coordinator/state"
	"skerry.internal/internal/base/dirlock"
	"skerry.internal/internal/base/endpoint"
	"skerry.internal/internal/base/trustdir"
	pki "skerry.internal/proto/identity"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Deps are what a coordinator needs from its process.
type Deps struct {
	Logger *slog.Logger
	// Registerer takes the metrics; nil: nobody reads them.
	Registerer prometheus.Registerer
	// Version of the program, which the other coordinators are told; runners too far
	// from it are flagged or refused.
	Version string
	// Clock gives the time of day; nil: time.Now. It may jump.
	Clock func() time.Time
	// Report describes the process to admins, given the configuration in effect. It may be nil.
	Report func(ctx context.Context, req *skerryv1.ReportDaemonRequest, cfg any) *skerryv1.ReportDaemonResponse

	hooks hooks
}

func (d Deps) clock() func() time.Time {
	if d.Clock == nil {
		return time.Now
	}
	return d.Clock
}

// hooks let tests stand between a coordinator and its disk and network.
type hooks struct {
	dial    consensus.DialFunc
	wrapLog func(raft.LogStore) raft.LogStore
	// listen opens Raft's port; nil: with TCP.
	listen func(address string) (net.Listener, error)
	// adminListener replaces the admin socket; may be nil.
	adminListener net.Listener
	// command is the highest command version that the program claims to know;
	// nil: state.HighestCommand.
	command *atomic.Uint32
	// restoring is called before the library is handed a snapshot to restore; may be nil.
	restoring func()
	// wait is how long a call waits for a leader; 0: leaderWait.
	wait time.Duration
}

func (h hooks) leaderWait() time.Duration {
	if h.wait > 0 {
		return h.wait
	}
	return gateway.LeaderWait
}

func (h hooks) dialer() consensus.DialFunc {
	if h.dial != nil {
		return h.dial
	}
	return (&net.Dialer{KeepAlive: gateway.ProxyPing}).DialContext
}

func (h hooks) listenRaft(address string) (net.Listener, error) {
	if h.listen != nil {
		return h.listen(address)
	}
	return net.Listen("tcp", address)
}

func (h hooks) adminSocket(dataDir string) (net.Listener, error) {
	if h.adminListener != nil {
		return h.adminListener, nil
	}
	return adminsocket.Listen(dataDir)
}

func (h hooks) highestCommand() uint32 {
	if h.command != nil {
		return h.command.Load()
	}
	return state.HighestCommand
}

// Coordinator is one running coordinator.
type Coordinator struct {
	cfg       Config // as at startup; settings has the reloadable keys
	settings  settings
	logger    *slog.Logger
	metrics   *metrics
	clock     func() time.Time
	version   string
	hooks     hooks
	lock      *dirlock.Lock
	state     *state.State
	node      *consensus.Node
	links     *links.Set
	events    links.Events
	downTimes *links.DownTimes
	identity  *pki.Identity
	parts

	handler http.Handler
	closing atomic.Bool
	// Transports to the other coordinators.
	peers, peersHTTP1 *http.Transport

	background context.Context // ends with Close; what runs beside all calls
	stop       context.CancelFunc
	work       sync.WaitGroup
}

// New opens the state in cfg.DataDir. A lone coordinator leads when New returns,
// and has applied everything that was committed, so that it answers calls at
// once. A member of a cluster does not wait for a leader: Serve says NOT_LEADER
// until there is one. The caller must Close it.
func New(ctx context.Context, cfg Config, deps Deps) (_ *Coordinator, err error) {
	if err := cfg.Validate(); err != nil {
		return nil, fmt.Errorf("configuration: %w", err)
	}
	c := &Coordinator{cfg: cfg.withDefaults(), logger: deps.Logger, metrics: newMetrics(deps.Registerer), clock: deps.clock(), version: deps.Version, hooks: deps.hooks,
		state: state.NewReplicating(cfg.Replication.Policy != skerryv1.ReplicateNone), links: links.NewSet()}
	c.downTimes = links.NewDownTimes(c.clock)
	c.state.WatchRunners(func(at *timestamppb.Timestamp, old, now *raftlogv1.Runner) {
		c.events.Changed(at, old, now)
		c.downTimes.Changed(at, old, now)
	})
	c.settings.cfg.Store(&cfg)
	c.reporter = reporter{report: deps.Report, settings: &c.settings}
	c.lock, err = dirlock.Acquire(cfg.DataDir)
	if _, held := errors.AsType[*dirlock.HeldError](err); held {
		return nil, fmt.Errorf("%w: %w", ErrDataDirInUse, err)
	} else if err != nil {
		return nil, fmt.Errorf("data_dir: %w", err)
	}
	if err := trustdir.Check(cfg.DataDir); err != nil { // no refusal, because container volumes are often writable by a group
		c.logger.Warn("other users can change data_dir", "err", err)
	}
	defer func() {
		if err != nil {
			_ = c.lock.Close()
		}
	}()
	if err := c.lock.ReplaceFileLocks(); err != nil {
		return nil, fmt.Errorf("data_dir: %w", err)
	}
	if c.identity, err = pki.Open(c.identityDir()); err != nil {
		return nil, err
	}
	if err := c.enter(ctx); err != nil {
		return nil, err
	}
	c.peers, c.peersHTTP1 = gateway.PeerTransport(c.identity, c.hooks.dialer(), true), gateway.PeerTransport(c.identity, c.hooks.dialer(), false)
	if err := c.open(); err != nil {
		return nil, err
	}
	if err := c.openObservers(ctx); err != nil {
		return nil, errors.Join(err, c.node.Close())
	}
	c.start()
	if c.node.Lone {
		if err := c.leadership.AwaitTenure(ctx); err != nil {
			return nil, errors.Join(err, c.shut(context.WithoutCancel(ctx)))
		}
	}
	return c, nil
}

func (c *Coordinator) open() error {
	cfg := c.cfg.node()
	cfg.Identity, cfg.Clock, cfg.Commits = c.identity, c.clock, c.metrics.commit
	cfg.Dial, cfg.WrapLog = c.hooks.dialer(), c.hooks.wrapLog
	// Not cluster.bootstrap, which may remain in the file of a coordinator that has rejoined.
	cfg.Bootstrap = c.isFounding()
	if c.cfg.Cluster.Enabled() {
		var err error
		if cfg.Listener, err = c.hooks.listenRaft(c.cfg.Cluster.Listen); err != nil {
			return fmt.Errorf("listen for the other coordinators: %w", err)
		}
	}
	node, err := consensus.Open(cfg, c.state, c.logger)
	if err != nil {
		return err
	}
	c.node = node
	return nil
}

// start runs what goes on beside all calls.
func (c *Coordinator) start() {
	c.background, c.stop = context.WithCancel(context.Background())
	c.wireCluster()
	c.wireRunners()
	c.wireLeader()
	c.setLimits(c.cfg.Limits)
	c.handler = c.routes()
	c.metrics.watch(c)
	c.work.Go(func() { c.auditLogs.Run(c.background) })
	c.work.Go(func() { c.history.replica.Run(c.background) })
	c.work.Go(func() { orderCopier(c).Run(c.background) })
	c.serveAdminSocket(c.background)
	c.work.Go(func() { c.leadership.FollowLeadership(c.background) })
	c.work.Go(func() { c.node.GuardVersion(c.background, c.cfg.DataDir) })
	if !c.node.Lone {
		c.work.Go(func() { c.members.AnnounceSelf(c.background) })
		c.work.Go(func() { c.proxy.FollowLeader(c.background) })
		c.work.Go(func() { c.discovery.Run(c.background) })
		c.work.Go(func() { c.members.WriteMembersFile(c.background, filepath.Join(c.cfg.DataDir, endpoint.MembersFile)) })
		c.work.Go(func() {
			// Attempts without a leader would only lengthen the pause before the one that works.
			if _, err := c.leadership.AwaitLeader(c.background); err == nil {
				c.authority.KeepIdentity(c.background, c.members.OtherEndpoints)
			}
		})
		c.work.Go(func() { c.node.CutDeniedPeers(c.background) })
	}
}

// ClusterID names the cluster for ever.
func (c *Coordinator) ClusterID() string { return c.state.Read().Cluster().GetClusterId() }

// Handler answers the API, the runners' links, /healthz and /readyz.
func (c *Coordinator) Handler() http.Handler { return c.handler }

// Ready reports whether calls succeed: this coordinator leads, or knows who
// does, and is not closing.
func (c *Coordinator) Ready() bool {
	return !c.closing.Load() && (c.leadership.Leads() || (!c.node.Lone && c.leadership.LeaderEndpoint() != ""))
}

// RunnersUp is the number of runners with a live link.
func (c *Coordinator) RunnersUp() int { return c.links.Count() }

// Close stops in order: no new calls, links ended, leadership handed over, state
// closed. The HTTP server in front must have stopped before; Serve sees to that.
// Runners are not marked down, since they dial the next coordinator.
func (c *Coordinator) Close(ctx context.Context) error {
	if c.closing.Swap(true) {
		return nil
	}
	c.leadership.HandOver(ctx)
	return c.shut(ctx)
}

func (c *Coordinator) shut(ctx context.Context) error {
	c.stop()
	err := c.links.Close(ctx)
	c.work.Wait()
	c.tracer.Close()
	err = errors.Join(err, c.history.close(ctx), c.node.Close(), c.lock.Close())
	c.peers.CloseIdleConnections()
	c.peersHTTP1.CloseIdleConnections()
	return err
}
