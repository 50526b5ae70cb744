package instances

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"skerry.internal/internal/linux/layer"
	"skerry.internal/runnerd/internal/instancecmd"
	"skerry.internal/runnerd/internal/meter"
	"skerry.internal/runnerd/internal/supervised"
	"skerry.internal/sandbox/diskquota"
)

// concurrentWalks lets small layers be measured while a large one is.
const concurrentWalks = 4

// size is an amount of disk space.
type size struct {
	Bytes   int64 `json:"bytes"`
	Entries int64 `json:"entries"`
}

func (s size) plus(other size) size { return size{s.Bytes + other.Bytes, s.Entries + other.Entries} }

// measurement is a layer's size at one time.
type measurement struct {
	size
	// scratch is the size of the volumes that the instance can write to.
	scratch size
	// at is when the walk began, and took is its duration.
	at   time.Time
	took time.Duration
	// written is Layers.written at that time.
	written size
	// worked is the CPU time that the instance has used since, as far as that is known.
	worked time.Duration
	// idle is how long after at it had still used none, so that the size was still right.
	idle time.Duration
}

// limited is what counts against the instance's limit.
func (m measurement) limited() size { return m.plus(m.scratch) }

// Layers knows the sizes of the instances' writable layers. Only an instance's processes can
// change its layer, so it walks a layer only if they have run.
type Layers struct {
	m *Manager
	// written sums the falls in free space. The Manager's lock guards it.
	written size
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

// Layers returns the Manager's.
func (m *Manager) Layers() *Layers { return m.layers }

// List returns all layers as they were last measured.
func (l *Layers) List() (all []Layer) {
	l.m.mu.Lock()
	defer l.m.mu.Unlock()
	for _, x := range l.m.byID {
		all = append(all, Layer{Instance: x.id, Agent: x.agent, Workspace: x.status.Workspace, Measured: x.disk.at.Add(x.disk.idle),
			Bytes: x.disk.Bytes + x.Copied.Bytes, Entries: x.disk.Entries + x.Copied.Entries, Live: x.run != nil && !x.run.stopping()})
	}
	for _, v := range l.m.allVolumes() {
		all = append(all, v.layer())
	}
	return all
}

// Kill stops an instance, or the writers of a volume, for their disk use, without a grace time.
func (l *Layers) Kill(instance, reason string) {
	for _, x := range l.m.where(func(x *Instance) bool { return x.id == instance || mounts{x}.writes(instance) }) {
		x.requestStop(supervised.Stop{Cause: causeDisk, Reason: reason, Kill: true})
	}
}

// Refresh measures the layers that may have changed, of some agents or of all. It starts no
// further walk after the time limit.
func (l *Layers) Refresh(ctx context.Context, limit time.Duration, agents ...string) {
	l.noteWork(ctx)
	l.measureChanged(ctx, limit, agents)
}

// noteWork adds to each measurement what the instance's processes have used.
func (l *Layers) noteWork(ctx context.Context) {
	inits := l.m.inits(ctx)
	if len(inits) == 0 {
		return
	}
	scanned := time.Now()
	processes, withDevices := meter.ScanProcesses(), instancecmd.WithDevices(l.m.cfg.Executions)
	for r, init := range inits {
		x, now := r.instance, processes.Activity(init)
		x.update(func() {
			x.disk.worked += (now - r.activity).Abs()
			r.activity = now
			if withDevices[x.id] { // the second sandbox has its own init
				x.disk.worked += watchEvery
			}
			if x.disk.worked == 0 {
				x.disk.idle = max(x.disk.idle, scanned.Sub(x.disk.at))
			}
		})
	}
}

// urgency is 0 for a layer that cannot have changed. It favours those that have worked most,
// waited longest and are quickest to walk. It needs the Manager's lock.
func (d diskUse) urgency() float64 {
	x := d.instance
	worked := x.disk.worked
	switch root := x.Launch.Instance.Sandbox.Root; {
	case x.Deleting, !x.Created && (x.run == nil || root.Method != layer.Copy):
		return 0
	case !x.Created, x.run == nil && x.disk.at.Before(x.status.Stopped.AsTime()): // a copy in flight, or the last writes
		worked += watchEvery
	}
	return worked.Seconds() * time.Since(x.disk.at).Seconds() / max(x.disk.took, time.Millisecond).Seconds()
}

func (l *Layers) measureChanged(ctx context.Context, limit time.Duration, agents []string) {
	until, urgency := time.Now().Add(limit), map[*Instance]float64{}
	changed := l.m.where(func(x *Instance) bool {
		urgency[x] = diskUse{x}.urgency()
		return urgency[x] > 0 && (len(agents) == 0 || slices.Contains(agents, x.agent))
	})
	slices.SortFunc(changed, func(a, b *Instance) int { return cmp.Compare(urgency[b], urgency[a]) })
	var walks errgroup.Group
	walks.SetLimit(concurrentWalks)
	for _, x := range changed {
		walks.Go(func() error {
			if time.Now().Before(until) {
				diskUse{x}.measure(ctx)
			}
			return nil
		})
	}
	_ = walks.Wait() // none fails
}

// measure walks the layer. After a failure, the earlier size stays.
func (d diskUse) measure(ctx context.Context) {
	x := d.instance
	var now measurement
	var init int
	var created, stopped bool
	x.update(func() {
		now = measurement{at: time.Now(), written: x.m.layers.written, worked: x.disk.worked}
		created, stopped = x.Created, x.run == nil
		if !stopped {
			init = x.run.init
		}
	})
	root := x.root()
	var err error
	now.Bytes, now.Entries, err = root.Usage(ctx)
	now.Bytes += unlinkedBytes(root, init)
	if len(x.volumes) > 0 && root.Method == layer.Overlay { // they are on another file system than its root
		now.Bytes += unlinkedBytes(volumeRoot(x.volumes[0].dir), init)
	}
	now.scratch = mounts{x}.measure(ctx)
	now.took = time.Since(now.at)
	changed := false
	x.update(func() {
		if ctx.Err() != nil || x.Deleting || x.Created != created || now.at.Before(x.disk.at) {
			return
		}
		if err != nil {
			x.m.cfg.Log.WarnContext(ctx, "instance not measured", "instance", x.id, "err", err)
			now.size = x.disk.size
		}
		now.worked = max(x.disk.worked-now.worked, 0)
		x.disk = now
		changed = created && x.status.DiskBytes != uint64(now.Bytes)
		if created {
			x.status.DiskBytes = uint64(now.Bytes)
			d.limitGrowth()
		}
	})
	if stopped && changed {
		_ = x.save(ctx) // the next daemon measures it again
	}
}

// unlinkedBytes counts the deleted files that an instance's processes hold, such as temporary ones.
func unlinkedBytes(root layer.Root, init int) int64 {
	dir := root.Dir
	switch {
	case init == 0, root.Method == layer.FUSE: // fuse-overlayfs can block
		return 0
	case root.Method == layer.Overlay:
		dir = fmt.Sprintf("/proc/%d/root", init)
	}
	return diskquota.Unlinked(dir, init, time.Now().Add(time.Second))
}

// measureEvery limits how often Measure walks a layer.
const measureEvery = 10 * time.Second

// Measure updates the record's disk use, unless that is recent.
func (x *Instance) Measure(ctx context.Context) {
	due := false
	x.update(func() {
		due = x.Created && time.Since(x.measureAsked) > measureEvery
		if due {
			x.measureAsked = time.Now()
		}
	})
	if due {
		ctx, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		diskUse{x}.measure(ctx)
	}
}
