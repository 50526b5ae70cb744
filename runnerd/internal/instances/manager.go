package instances

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"connectrpc.com/connect"
	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/protobuf/proto"

	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/healthcheck"
	"skerry.internal/runnerd/internal/imagestore"
	"skerry.internal/runnerd/internal/launch"
	"skerry.internal/runnerd/internal/live"
	"skerry.internal/runnerd/journal"
	"skerry.internal/runnerd/upkeep"
	"skerry.internal/runnerd/workspace"
	"skerry.internal/sandbox/supervisor"
)

// Limits are the operator's. Zero means unlimited, except for Max.
type Limits struct {
	// Max counts the instances that are not stopped. Reserve is the part of it that a family with many leaves free.
	Max, Reserve int
	// Bytes and Entries limit a writable layer.
	Bytes, Entries int64
	KeepStopped    time.Duration
	// Hold is the timeout of an instance that is held paused.
	Hold time.Duration
}

// Config has what a Manager uses. The caller closes these after it.
type Config struct {
	live.Runtime
	Dir, Shim string
	// VolumeDir has the named volumes, as AGENT/NAME.
	VolumeDir string
	Limits    func() Limits
	Records   journal.Instances
	Images    *imagestore.Store
	Launcher  *launch.Launcher
	// Submit accepts the execution of a main process.
	Submit func(context.Context, *workspace.Workspace, *skerryv1.Execution, live.Launch, proto.Message) (id string, err error)
	// ChangedDirs is that of the store, whose cache keys are the workspaces' ids.
	ChangedDirs func(workspace string) (dirs map[string]map[string]uint64, known bool)
	// Space returns the limits of the disk and the store.
	Space func(context.Context) ([]upkeep.Limit, error)
	// AgentUID returns an agent's host user, or -1 if the daemon is not root.
	AgentUID func(ctx context.Context, agent string) (int, error)
	Log      *slog.Logger
	Metrics  prometheus.Registerer
}

// Manager is safe for concurrent use.
type Manager struct {
	cfg     Config
	metrics metrics
	usage   usage
	layers  *Layers
	ctx     context.Context //nolint:containedctx // lifetime of the goroutines below
	stop    context.CancelFunc
	wg      sync.WaitGroup

	// mu also guards the fields of each Instance, which documents the exceptions.
	mu    sync.Mutex
	byID  map[string]*Instance
	byKey map[agentKey]*Instance
	// groups has them by id.
	groups map[string]*group
	named  map[agentKey]*volume
	// rootMode and layer are those of the last Report.
	rootMode, layer string
}

type agentKey struct{ agent, key string }

// record is what the journal has of an instance.
type record struct {
	// Status is the encoded skerryv1.Instance.
	Status []byte      `json:"status"`
	Launch live.Launch `json:"launch"`
	Main   Main        `json:"main,omitzero"`
	// Check is nil without a health check.
	Check *healthcheck.Check `json:"check,omitempty"`
	// Request is the hash of the request that the idempotency key belongs to.
	Request []byte `json:"request,omitempty"`
	Epoch   uint64 `json:"epoch,omitempty"`
	// ResumeKey is the latest idempotency key of a resume.
	ResumeKey string `json:"resume_key,omitempty"`
	// Group is the id of its group, or "". Volumes names the volume of each scratch mount. Neither changes.
	Group   string   `json:"group,omitempty"`
	Volumes []string `json:"volumes,omitempty"`
	// Named has the named volume of each further mount in InstanceSandbox.Scratch. It does not change either.
	Named  []string  `json:"named,omitempty"`
	Copies copyState `json:"copies,omitzero"`
	// Created is set once the layer exists.
	Created bool `json:"created,omitempty"`
	// Base is the hidden image with the files that the instance brought from another runner.
	Base string `json:"base,omitempty"`
	// Brought is their size. Quotas count it as an image's, so only Status adds it to the layer's.
	Brought uint64 `json:"brought,omitempty"`
	// DiskLimit, unless 0, replaces Limits.Bytes.
	DiskLimit int64 `json:"disk_limit,omitempty"`
	// Copied is what a copy of the image takes. It counts against neither the limit nor a quota.
	Copied size `json:"copied,omitzero"`
	// Allowed is what an instance that was stopped for its size may have when it is resumed.
	Allowed size `json:"allowed,omitzero"`
	// Deleting hides an instance whose files are being removed.
	Deleting bool `json:"deleting,omitempty"`
}

// Instance is one instance.
type Instance struct {
	// These never change.
	m         *Manager
	id, agent string
	group     *group    // or nil
	names     []string  // in its group
	volumes   []*volume // each once
	// busy is held during a change of state that a caller requested. saving orders the journal's writes.
	busy     chan struct{}
	saving   sync.Mutex
	forwards atomic.Int32
	// reownFailed makes the next commit visit the whole workspace.
	reownFailed atomic.Bool
	// exported is the image that Export made since the last stop. busy guards it.
	exported string

	record
	status    *skerryv1.Instance
	saved     bool
	workspace *workspace.Workspace // nil unless it mounts one
	run       *run                 // nil while it is stopped
	disk      measurement
	retryAt   time.Time // of a removal, or of a pause at the timeout
	// measureAsked is when a caller last had the layer measured.
	measureAsked time.Time
}

// New returns a Manager, on which the caller calls Recover, Watch and Close.
func New(cfg Config) *Manager {
	m := &Manager{cfg: cfg, byID: map[string]*Instance{}, byKey: map[agentKey]*Instance{}, groups: map[string]*group{}, named: map[agentKey]*volume{}}
	m.ctx, m.stop = context.WithCancel(context.Background())
	m.layers = &Layers{m: m}
	m.metrics = newMetrics(cfg.Metrics, m)
	return m
}

// Close leaves all instances running.
func (m *Manager) Close() {
	m.mu.Lock()
	m.stop()
	m.mu.Unlock()
	m.wg.Wait()
}

// spawn runs f in the background, unless the Manager is closed. The caller holds mu.
func (m *Manager) spawn(f func()) {
	if m.ctx.Err() == nil {
		m.wg.Go(f)
	}
}

// add needs mu.
func (m *Manager) add(r record, status *skerryv1.Instance) *Instance {
	x := &Instance{m: m, id: status.Id, agent: status.Agent, record: r, status: status, busy: make(chan struct{}, 1)}
	x.disk.Bytes = int64(status.DiskBytes)
	membership{x}.enter()
	mounts{x}.attach()
	if m.byID[x.id] = x; status.IdempotencyKey != "" && !r.Deleting {
		m.byKey[agentKey{x.agent, status.IdempotencyKey}] = x
	}
	return x
}

// where returns the instances for which match, which runs under mu, is true.
func (m *Manager) where(match func(*Instance) bool) []*Instance {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.DeleteFunc(slices.Collect(maps.Values(m.byID)), func(x *Instance) bool { return !match(x) })
}

// Find treats another agent's instance like one that does not exist.
func (m *Manager) Find(agent, id string) (*Instance, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if x := m.byID[id]; x != nil && !x.Deleting && x.agent == agent {
		return x, nil
	}
	return nil, missing()
}

// Owner returns an instance's agent, or "".
func (m *Manager) Owner(id string) string {
	m.mu.Lock()
	defer m.mu.Unlock()
	if x := m.byID[id]; x != nil {
		return x.agent
	}
	return ""
}

func missing() *problem.Error {
	e := problem.Missing("instanceId", "no such instance")
	e.Remedy = "check the ID, or start another instance; one that has stopped is deleted after a while"
	return e
}

// List returns the instances that match, newest first. match must not keep or change its argument.
func (m *Manager) List(match func(*skerryv1.Instance) bool) []*Instance {
	found := m.where(func(x *Instance) bool { return !x.Deleting && match(x.status) })
	slices.SortFunc(found, func(a, b *Instance) int { return strings.Compare(b.id, a.id) })
	return found
}

// Live reports whether an instance has a sandbox, or is about to.
func (m *Manager) Live(id string) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.byID[id] != nil && m.byID[id].run != nil
}

// Erase deletes all instances and named volumes of an agent.
func (m *Manager) Erase(ctx context.Context, agent string) (err error) {
	for _, x := range m.where(func(x *Instance) bool { return x.agent == agent }) {
		err = errors.Join(err, x.Delete(ctx))
	}
	if err != nil {
		return err
	}
	return NamedVolumes{m}.erase(ctx, agent)
}

// ID returns the instance's id.
func (x *Instance) ID() string { return x.id }

// Network returns the name of the instance's network policy.
func (x *Instance) Network() (name string) {
	x.update(func() { name = x.Launch.Network })
	return name
}

// Limits returns those in effect.
func (m *Manager) Limits() Limits { return m.cfg.Limits() }

// Status returns a copy of the record.
func (x *Instance) Status() *skerryv1.Instance {
	x.m.mu.Lock()
	defer x.m.mu.Unlock()
	status := proto.CloneOf(x.status)
	status.DiskBytes += x.Brought
	status.ProxyOnly = x.proxyOnly()
	return status
}

func (x *Instance) dir(name string) string { return filepath.Join(x.m.cfg.Dir, x.id, name) }

// update runs change under the Manager's lock.
func (x *Instance) update(change func()) {
	x.m.mu.Lock()
	defer x.m.mu.Unlock()
	change()
}

// save writes the record as it is now.
func (x *Instance) save(ctx context.Context) (err error) {
	x.saving.Lock()
	defer x.saving.Unlock()
	var body []byte
	x.update(func() {
		if x.m.byID[x.id] != x {
			return // it was removed
		}
		if x.record.Status, err = proto.Marshal(x.status); err == nil {
			body, err = json.Marshal(x.record)
		}
	})
	if body == nil {
		return err
	}
	if err = x.m.cfg.Records.Put(context.WithoutCancel(ctx), x.id, body); err == nil {
		x.update(func() { x.saved = true })
	}
	return err
}

// notRunning says what to do about a state. The caller holds mu.
func (x *Instance) notRunning() *problem.Error {
	s, remedy := x.status, "resume it, which starts it with its files"
	switch {
	case x.Deleting:
		return missing()
	case s.State == skerryv1.InstanceStarting:
		remedy = "wait until it runs"
	case s.State == skerryv1.InstancePaused:
		remedy = "resume it"
	case s.State == skerryv1.InstanceFailed:
		remedy = "start another instance"
	}
	if s.State == skerryv1.InstanceStopped && x.Allowed != (size{}) {
		remedy = "resume it and delete files, or start one with a larger disk from a snapshot"
	}
	text := strings.TrimSuffix(fmt.Sprintf("instance %s is %s: %s", x.id, s.State, s.Detail), ": ")
	if s.State == skerryv1.InstanceRunning {
		text = "instance " + x.id + " is stopping"
	}
	e := problem.New(connect.CodeFailedPrecondition, problem.InstanceNotRunning, remedy, "%s", text)
	if e.Field = "instanceId"; s.State == skerryv1.InstanceStarting {
		return e.Retry()
	}
	return e
}

// explain converts the supervisor's error for an instance that has just ended.
func (x *Instance) explain(err error) error {
	if errors.Is(err, supervisor.ErrNotRunning) {
		x.update(func() { err = x.notRunning() })
	}
	return err
}
