// Package layeruse knows the sizes of the instances' writable layers, and keeps each within its limit.
//
// A layer is measured after its instance's processes have run, which their CPU clocks show, and
// only while the free space changes. Idle instances therefore cost no CPU time, and busy ones little
// while little is written; see pace. The runner's one meter and one brake use these sizes, as they
// use those of workspaces.
package layeruse

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"time"

	"skerry.internal/internal/api/ending"
	"skerry.internal/internal/linux/exitcause"
	"skerry.internal/runnerd/internal/exec/live"
	"skerry.internal/runnerd/internal/instance/instancestate"
	"skerry.internal/runnerd/internal/instance/volumes"
)

// Instance is the owner of a layer.
type Instance interface {
	Record() *instancestate.Record
	Apply(context.Context, instancestate.Event) error
	// Stop returns when the instance has stopped.
	Stop(context.Context, instancestate.Stop) error
	// Init returns the host's pid of the sandbox's init, or 0.
	Init(context.Context) int
}

// Disk is the file system that has the layers, and the processes that write to it.
type Disk interface {
	Free() instancestate.Size
	// Walk measures a layer, with the deleted files that the processes below init hold.
	Walk(ctx context.Context, r *instancestate.Record, init int) (instancestate.Size, error)
	// Activity scans the processes once. The figure for an init changes if a process below it has run.
	Activity() func(init int) time.Duration
}

// Config has what a Tracker uses.
type Config struct {
	Disk       Disk
	Volumes    *volumes.Store
	Executions *live.Set
	// Limit returns the runner's limit for one layer. Zero means unlimited.
	Limit func() instancestate.Size
	Log   *slog.Logger
}

// Tracker is safe for concurrent use.
type Tracker struct {
	cfg Config

	mu   sync.Mutex
	byID map[string]*entry
	// written sums the falls in free space.
	written instancestate.Size
}

type entry struct {
	Instance
	mounts *volumes.Mounts
	// reporting orders the events of concurrent walks.
	reporting sync.Mutex

	// The Tracker's lock guards these. activity is the last figure for init.
	last     measurement
	init     int
	activity time.Duration
	// scanned is when activity was last read, and active when it was last found changed.
	scanned, active time.Time
	// asked is when a caller last had the layer measured.
	asked time.Time
}

// measurement is a layer's size at one time.
type measurement struct {
	// scratch is the size of the volumes that the instance can write to.
	size, scratch instancestate.Size
	// created is false for a walk while the image was being copied.
	created bool
	// at is when the walk began, and took is its duration.
	at   time.Time
	took time.Duration
	// written is Tracker.written at that time.
	written instancestate.Size
	// worked is the CPU time that the instance has used since, as far as that is known.
	worked time.Duration
	// idle is how long after at it had still used none, so that the size was still right.
	idle time.Duration
}

// limited is what counts against the instance's limit.
func (m measurement) limited() instancestate.Size { return m.size.Plus(m.scratch) }

// state is an entry at one time.
type state struct {
	entry  *entry
	record *instancestate.Record
	measurement
}

// state needs the Tracker's lock.
func (e *entry) state() state {
	r := e.Record()
	if r.Created && !e.last.created { // the record has the size of the copy already
		e.last.size = instancestate.Size{}
	}
	return state{e, r, e.last}
}

// New returns a Tracker, on which the caller calls Watch.
func New(cfg Config) *Tracker { return &Tracker{cfg: cfg, byID: map[string]*entry{}} }

// Add takes a new or recovered instance.
func (t *Tracker) Add(x Instance, mounts *volumes.Mounts) {
	t.mu.Lock()
	defer t.mu.Unlock()
	r := x.Record()
	last := measurement{created: r.Created, size: instancestate.Size{Bytes: int64(r.Status.DiskBytes)}}
	t.byID[r.Status.Id] = &entry{Instance: x, mounts: mounts, last: last}
}

// Created follows the event LayerCreated. The layer is empty then, apart from the copy in the record.
func (t *Tracker) Created(instance string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if e := t.byID[instance]; e != nil {
		e.last = measurement{created: true, at: time.Now(), written: t.written}
	}
}

// Remove follows the removal of the layer.
func (t *Tracker) Remove(instance string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.byID, instance)
}

func (t *Tracker) find(instance string) *entry {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.byID[instance]
}

// where returns the layers for which match, which runs under mu, is true.
func (t *Tracker) where(match func(state) bool) (found []state) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, e := range t.byID {
		if s := e.state(); match(s) {
			found = append(found, s)
		}
	}
	return found
}

// Layer is the disk space of one instance, or of one volume.
type Layer struct {
	Instance, Agent string
	// Workspace is the one that it mounts, or "".
	Workspace string
	// Bytes and Entries include a copy of the image.
	Bytes, Entries int64
	Measured       time.Time
	// Live is false once the instance is stopped or stopping.
	Live bool
}

// List returns all layers and volumes as they were last measured.
func (t *Tracker) List() (all []Layer) {
	idleUntil := map[string]time.Time{}
	for _, s := range t.where(func(state) bool { return true }) {
		status, size := s.record.Status, s.size.Plus(s.record.Copied)
		l := Layer{Instance: status.Id, Agent: status.Agent, Workspace: status.Workspace,
			Bytes: size.Bytes, Entries: size.Entries, Measured: s.at.Add(s.idle), Live: s.record.Continues()}
		if l.Live {
			idleUntil[l.Instance] = l.Measured
		}
		all = append(all, l)
	}
	for _, v := range t.cfg.Volumes.All() {
		all = append(all, volumeLayer(v, idleUntil))
	}
	return all
}

// volumeLayer takes a volume's size to be right for as long as all its live writers were idle.
func volumeLayer(v volumes.Use, idleUntil map[string]time.Time) Layer {
	l := Layer{Instance: v.ID, Agent: v.Agent, Bytes: v.Size.Bytes, Entries: v.Size.Inodes, Measured: v.Measured}
	var unchanged time.Time
	for _, writer := range v.Writers {
		if until, isLive := idleUntil[writer]; isLive && (!l.Live || until.Before(unchanged)) {
			l.Live, unchanged = true, until
		}
	}
	if unchanged.After(l.Measured) {
		l.Measured = unchanged
	}
	return l
}

// Kill stops an instance, or the writers of a volume, for their disk use, without a grace time.
func (t *Tracker) Kill(id string, cause exitcause.Cause, reason string) {
	writers := []string{id}
	for _, v := range t.cfg.Volumes.All() {
		if v.ID == id {
			writers = v.Writers
		}
	}
	for _, s := range t.where(func(s state) bool { return slices.Contains(writers, s.record.Status.Id) }) {
		_ = s.entry.Apply(context.Background(), instancestate.Stop{Cause: cause, Reason: reason, Kill: true}) // no state refuses it
	}
}

func kill(reason string) instancestate.Stop {
	return instancestate.Stop{Cause: ending.Disk, Reason: reason, Kill: true}
}
