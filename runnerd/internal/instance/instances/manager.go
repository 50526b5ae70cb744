package instances

import (
	"cmp"
	"slices"
	"strings"
	"sync"
	"time"

	"skerry.internal/internal/api/ending"
	"skerry.internal/internal/base/pause"
	"skerry.internal/internal/linux/exitcause"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/instance/groups"
	"skerry.internal/runnerd/internal/instance/hostports"
	"skerry.internal/runnerd/internal/instance/instancestate"
	"skerry.internal/runnerd/internal/instance/layeruse"
	"skerry.internal/runnerd/internal/instance/occupancy"
	"skerry.internal/runnerd/internal/instance/outbox"
	"skerry.internal/runnerd/internal/instance/volumes"
)

// tickEvery is how often deadlines are checked.
const tickEvery = time.Second

// Manager is safe for concurrent use.
type Manager struct {
	// History has the records for the coordinators.
	History *outbox.Outbox
	// HostPorts has the connections to the instances' clients.
	HostPorts *hostports.Hub

	cfg      Config
	metrics  metrics
	usage    usage
	capacity capacity
	tasks    *tasks
	groups   *groups.Registry
	volumes  *volumes.Store
	layers   *layeruse.Tracker
	offers   chan *Run
	live     liveSet

	// mu is also held from the admission of a run until it counts as live.
	mu    sync.Mutex
	byID  map[string]*Instance
	byKey map[agentKey]*Instance
	// rootMode and layer are those of the last Report.
	rootMode, layer string
}

type agentKey struct{ agent, key string }

// New returns a Manager, on which the caller calls Recover, Watch and Close.
func New(cfg Config) *Manager {
	m := &Manager{cfg: cfg, tasks: newTasks(), groups: groups.New(cfg.Dir), offers: make(chan *Run),
		byID: map[string]*Instance{}, byKey: map[agentKey]*Instance{}}
	m.live.members = map[*Instance]struct{}{}
	m.capacity.gate, m.capacity.changes = occupancy.NewGate(), make(chan struct{}, 1)
	m.History = outbox.Open(cfg.Dir + ".outbox")
	m.HostPorts = hostports.New(cfg.Open, cfg.Log)
	m.volumes = volumes.New(m.tasks.ctx, cfg.VolumeDir, cfg.Volumes, cfg.Log)
	m.layers = layeruse.New(layeruse.Config{Disk: cfg.Disk, Volumes: m.volumes, Executions: cfg.Executions, Log: cfg.Log,
		Limit: func() instancestate.Size {
			limits := cfg.Limits()
			return instancestate.Size{Bytes: limits.Bytes, Entries: limits.Entries}
		}})
	m.metrics = newMetrics(cfg.Metrics, m)
	return m
}

// Watch measures layers, enforces their limits and acts on expired instances until Close.
func (m *Manager) Watch() {
	ctx := m.tasks.ctx
	m.tasks.spawn(func() { m.layers.Watch(ctx) })
	m.tasks.spawn(func() { watchSizes(ctx, m) })
	m.tasks.spawn(func() { watchKills(ctx, m) })
	m.tasks.spawn(func() { watchGrowth(ctx, m) })
	m.tasks.spawn(func() { watchFiles(ctx, m) })
	m.tasks.spawn(func() {
		for pause.For(ctx, tickEvery) {
			now := time.Now()
			for _, x := range m.where(func(r *instancestate.Record) bool { return r.Due(now) }) {
				if len(x.busy) == 0 {
					m.tasks.spawn(func() { x.Note(instancestate.Tick{}) })
				}
			}
		}
	})
}

// Close leaves all instances running.
func (m *Manager) Close() { m.tasks.close() }

// Offers has each run whose sandbox is ready for a main process or a health check. It needs a reader.
func (m *Manager) Offers() <-chan *Run { return m.offers }

// Layers has the sizes of the instances and their volumes.
func (m *Manager) Layers() *layeruse.Tracker { return m.layers }

// Volumes has the instances' volumes.
func (m *Manager) Volumes() *volumes.Store { return m.volumes }

// Groups has the instances' groups. It is complete before Recover attaches to the supervisors.
func (m *Manager) Groups() *groups.Registry { return m.groups }

// Limits returns those in effect.
func (m *Manager) Limits() Limits { return m.cfg.Limits() }

// where returns the instances whose records match.
func (m *Manager) where(match func(*instancestate.Record) bool) (found []*Instance) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, x := range m.byID {
		if match(x.Record()) {
			found = append(found, x)
		}
	}
	return found
}

// get returns nil for an unknown id.
func (m *Manager) get(id string) *Instance {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.byID[id]
}

// Find treats another agent's instance like one that does not exist.
func (m *Manager) Find(agent, id string) (*Instance, error) {
	if x := m.get(id); x != nil && !x.Record().Deleting && x.agent == agent {
		return x, nil
	}
	return nil, instancestate.Missing()
}

// Owner returns an instance's agent, or "".
func (m *Manager) Owner(id string) string {
	if x := m.get(id); x != nil {
		return x.agent
	}
	return ""
}

// List returns the instances that match, newest first. match must not change its argument.
func (m *Manager) List(match func(*skerryv1.Instance) bool) []*Instance {
	return newestFirst(m.where(func(r *instancestate.Record) bool { return !r.Deleting && match(r.Status) }))
}

func newestFirst(found []*Instance) []*Instance {
	slices.SortFunc(found, func(a, b *Instance) int { return strings.Compare(b.id, a.id) })
	return found
}

// Live reports whether an instance has a sandbox, or is about to.
func (m *Manager) Live(id string) bool {
	x := m.get(id)
	return x != nil && x.Record().Live()
}

// Uses reports whether an instance mounts a revision, or has an execution as its latest or previous main process.
func (m *Manager) Uses(id string) bool {
	return len(m.where(func(r *instancestate.Record) bool {
		return r.Launch.Environment == id && r.Status.State != skerryv1.InstanceFailed || r.Status.MainExecution == id || r.Main.Previous == id
	})) > 0
}

// StopEach asks the instances that match to stop, and counts them.
func (m *Manager) StopEach(match func(agent, workspace string) bool, reason string) int {
	return m.StopWhere(match, ending.Requested, reason)
}

// StopWhere is StopEach with a cause.
func (m *Manager) StopWhere(match func(agent, workspace string) bool, cause, reason string) int {
	found := m.where(func(r *instancestate.Record) bool { return r.Continues() && match(r.Status.Agent, r.Status.Workspace) })
	stop := instancestate.Stop{Cause: exitcause.Cause(cause), Reason: cmp.Or(reason, "the runner's work was cancelled")}
	var requests sync.WaitGroup
	for _, x := range found {
		requests.Go(func() { x.Note(stop) })
	}
	requests.Wait()
	return len(found)
}
