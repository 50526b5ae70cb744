package containers

import (
	"cmp"
	"context"
	"maps"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/events"
	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/network"

	"skerry.internal/internal/adapter/docker/internal/files"
	"skerry.internal/internal/adapter/docker/internal/protocol"
	"skerry.internal/internal/adapter/instanceio"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// record is what is stored of a container. Its maps and slices are replaced or appended to, never changed.
type record struct {
	ID, Name, ImageID string
	// Architecture is the image's. It is empty in the records of earlier versions.
	Architecture string `json:",omitempty"`
	// ImageSource is the reference with which exactly that image can be pulled again, or "".
	ImageSource string `json:",omitempty"`
	Created     time.Time
	// Config has the image's settings too. Env has only the caller's variables.
	Config     container.Config
	Env        map[string]string
	HostConfig container.HostConfig
	Networks   map[string]*network.EndpointSettings
	// NextNetworks is set while a call may be replacing Networks.
	NextNetworks *map[string]*network.EndpointSettings `json:",omitempty"`
	// Mounts is what inspect shows. Binds are copied, and Mounted are the instance's.
	Mounts  []container.MountPoint
	Binds   []files.Bind
	Mounted []*skerryv1.InstanceMount
	// MountedSources has the ImageSource of each image in Mounted, by its ID.
	MountedSources map[string]string `json:",omitempty"`
	// Writes has the inodes of the directories that it has bound writable.
	Writes []uint64 `json:",omitempty"`
	// Anonymous are the volumes that docker rm -v removes.
	Anonymous []string
	Chips     uint32
	// ChipKind is "" for any. ChipMode is "" in the records of earlier releases.
	ChipKind string   `json:",omitempty"`
	ChipMode ChipMode `json:",omitempty"`
	// LeaseChips is how many it may lease from inside.
	LeaseChips uint32 `json:",omitempty"`
	// Format is at most recordFormat.
	Format int

	// Requested is set before the first call that may create the Instance.
	Requested bool
	Instance  string
	// Runner is where that last started.
	Runner string
	// Held is set while the instance may be waiting for its first copies. Its main process has not started.
	Held bool
	// StartKey is set while a call may start the main process. A later listener repeats that call.
	StartKey string
	// Runs are the executions of its main process.
	Runs []string
	// Ending says that the last of those has ended, and its bind mounts are still to be copied back.
	Ending bool
	// Stopping says that a client has asked for that end.
	Stopping bool
	// Signaled says that a client has sent this run its stop signal, so no restart follows.
	Signaled bool
	// Uncopied is the run's own outcome while that copy has failed and can be repeated.
	Uncopied *outcome

	Status            container.ContainerState
	Started, Finished time.Time
	ExitCode          int
	OOMKilled         bool
	Error             string
	Restarts          int
	Health            *container.Health
	Address           netip.Addr
	Ports             network.PortMap
	// Fault is set if the result of the last run is the cluster's.
	Fault *instanceio.Fault

	// ends counts exits and failed starts. attached counts the clients that wait for the next run's output.
	ends, attached int
	// previousCode is the exit code of the run before this one.
	previousCode int
	// quickRestarts counts the restarts since a manual start or a run of stableRun.
	quickRestarts int
	// restarting is set during docker restart, which does not remove the container.
	restarting, removed bool
	// keyUnused is set while it is certain that no runner has an instance with its key, although it is Requested.
	keyUnused bool
	// queued is set while a start waits for capacity, and unreachable while the watcher's calls fail.
	queued, unreachable bool
}

func (r *record) live() bool {
	return r.Status == container.StateRunning || r.Status == container.StatePaused
}

func (r *record) argv() []string { return slices.Concat(r.Config.Entrypoint, r.Config.Cmd) }

func (r *record) stopSignal() string { return cmp.Or(r.Config.StopSignal, "TERM") }

func (r *record) lastRun() string { return r.Runs[len(r.Runs)-1] }

func (r *record) mounts(name string) bool {
	return slices.ContainsFunc(r.Mounts, func(m container.MountPoint) bool {
		return m.Name == name && m.Type != mount.TypeImage || m.Destination == name
	})
}

func (r *record) onNetwork(nameOrID string) bool {
	for name, endpoint := range r.Networks {
		if name == nameOrID || strings.HasPrefix(endpoint.NetworkID, nameOrID) {
			return true
		}
	}
	return false
}

func (r *record) notRunning() error {
	if r.Status == container.StatePaused {
		return protocol.Errorf(http.StatusConflict, "Container %s is paused, unpause the container first", r.ID)
	}
	return protocol.Errorf(http.StatusConflict, "%s", strings.TrimSuffix("container "+r.ID+" is not running: "+r.Error, ": "))
}

// box is one container.
type box struct {
	t   *Table
	id  string
	ctx context.Context //nolint:containedctx // the table's, with the container's patience
	// busy is held while the instance is started, prepared for file calls, or removed. It guards ports, and
	// endForwards, which closes their connections.
	busy        sync.Mutex
	ports       ports
	endForwards context.CancelFunc
	// copying orders the transfers of its copies.
	copying sync.Mutex
	saving  sync.Mutex
	// gaveUp says that the latest wait ended during an outage. A client that polls waits again.
	gaveUp atomic.Bool

	// The table's lock guards these. changed is closed at the record's next change.
	record  record
	changed chan struct{}
	// abort ends a start that waits, for example for a pilot.
	abort context.CancelFunc
}

func newBox(t *Table, r record) (*box, error) {
	b := &box{t: t, id: r.ID, record: r, changed: make(chan struct{}), abort: func() {}, endForwards: func() {}}
	b.ctx = (&instanceio.Patience{Limit: faults{b}.patience}).Apply(t.ctx)
	return b, adopt(b)
}

// get returns a copy of the record.
func (b *box) get() *record {
	b.t.mu.Lock()
	defer b.t.mu.Unlock()
	return new(b.record)
}

// update changes the record in memory.
func (b *box) update(change func(*record)) {
	b.t.mu.Lock()
	defer b.t.mu.Unlock()
	change(&b.record)
	close(b.changed)
	b.changed = make(chan struct{})
}

func (b *box) save() error {
	b.saving.Lock()
	defer b.saving.Unlock()
	if r := b.get(); !r.removed {
		return b.t.records().Put(b.id, *r)
	}
	return b.t.records().Delete(b.id)
}

// note records what has already happened. If that fails, the next listener learns it from the cluster.
func (b *box) note(change func(*record)) {
	b.update(change)
	if err := b.save(); err != nil {
		b.warn("container not recorded", err)
	}
}

func (b *box) warn(message string, err error) {
	if b.ctx.Err() == nil {
		b.t.cfg.Log.Warn(message, "container", b.get().Name, "err", protocol.Message(err))
	}
}

// await returns the record once it meets a condition, or the container is removed.
func (b *box) await(ctx context.Context, done func(*record) bool) (*record, error) {
	for {
		b.t.mu.Lock()
		r, changed := b.record, b.changed
		b.t.mu.Unlock()
		if r.removed || done(&r) {
			return &r, nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return &r, ctx.Err()
		}
	}
}

// awaitEnd waits for the end of the run that an earlier record shows.
func (b *box) awaitEnd(ctx context.Context, earlier *record) (*record, error) {
	return b.await(ctx, func(r *record) bool { return r.ends > earlier.ends })
}

// event takes further attributes as names and values.
func (b *box) event(action events.Action, more ...string) {
	r := b.get()
	attributes := maps.Clone(r.Config.Labels)
	for pair := range slices.Chunk(append(more, "name", r.Name, "image", r.Config.Image), 2) {
		attributes[pair[0]] = pair[1]
	}
	b.t.cfg.Events.Add(events.ContainerEventType, action, b.id, attributes)
}
