package diskuse

import (
	"context"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"skerry.internal/cas"
	"skerry.internal/envmgr"
	"skerry.internal/proto/ids"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/execution"
	"skerry.internal/runnerd/internal/files/arrival"
	"skerry.internal/runnerd/internal/image/imagestore"
	"skerry.internal/runnerd/internal/instance/layeruse"
	"skerry.internal/runnerd/internal/tools/toolhost"
	"skerry.internal/runnerd/outputs"
	"skerry.internal/runnerd/workspace"
	"skerry.internal/sandbox/diskquota"
)

// layersWait limits the time for measuring layers. The rest count with their last sizes.
const layersWait = 3 * time.Second

// Use is what one agent uses.
type Use struct {
	*skerryv1.AgentStorage
	// These count files outside the store: those of writable layers, of images, and the rest.
	instanceInodes, imageInodes, inodes int64
	stored                              cas.Footprint
	// replaced is the most that one old snapshot adds: the cost of another such command.
	replaced cas.Footprint
}

// Meter measures by walking directories and snapshots, so it is slow for large ones.
type Meter struct {
	Store      *cas.Store
	Workspaces *workspace.Manager
	Engine     *execution.Engine
	Outputs    *outputs.Store
	Images     *imagestore.Store
	Layers     *layeruse.Tracker
	// Environments and Workers may be nil.
	Environments *envmgr.Service
	Workers      *toolhost.Host
	// Copies returns the directories of ranks, which count as branches, and Revisions those in
	// which environments are built.
	Copies, Revisions func() []*workspace.Workspace
}

// Measure returns the use of one agent, or of all if only is empty, by name.
func (m Meter) Measure(ctx context.Context, only string) (map[string]*Use, error) {
	logs, err := m.Engine.Retention.Logs(ctx)
	if err != nil {
		return nil, err
	}
	heads, err := m.Store.Heads(ctx)
	if err != nil {
		return nil, err
	}
	headsOf, owned := map[string][]cas.Head{}, map[string][]*workspace.Workspace{}
	for _, h := range heads {
		id, _, _ := strings.Cut(h.Name, "@")
		headsOf[id] = append(headsOf[id], h)
	}
	for _, w := range append(m.Workspaces.All(), m.Copies()...) {
		owned[w.Agent] = append(owned[w.Agent], w)
	}
	all := m.measureInstances(ctx, only)
	for agent := range owned {
		all.of(agent)
	}
	for agent := range logs {
		all.of(agent)
	}
	maps.DeleteFunc(all, func(agent string, _ *Use) bool { return agent == "" || only != "" && agent != only })
	for agent, u := range all {
		m.addFiles(u, owned[agent], logs[agent])
		if err := m.addStored(ctx, u, owned[agent], headsOf); err != nil {
			return nil, err
		}
		u.TotalBytes = u.FileBytes + u.SnapshotBytes + u.HistoryBytes + u.EnvironmentBytes + u.LogBytes + u.WorkerBytes + u.BranchBytes + u.InstanceBytes + u.ImageBytes
	}
	return all, ctx.Err()
}

// uses is by agent.
type uses map[string]*Use

// of adds the agent if it is missing.
func (all uses) of(agent string) *Use {
	if all[agent] == nil {
		all[agent] = &Use{AgentStorage: &skerryv1.AgentStorage{Agent: agent}}
	}
	return all[agent]
}

// measureInstances returns what writable layers and images take.
func (m Meter) measureInstances(ctx context.Context, only string) uses {
	m.Layers.Refresh(ctx, layersWait, strings.Fields(only)...)
	all := uses{}
	for _, l := range m.Layers.List() {
		u := all.of(l.Agent)
		u.InstanceBytes += uint64(l.Bytes)
		u.instanceInodes += l.Entries
	}
	for agent, images := range m.Images.DiskUse() {
		u := all.of(agent)
		u.ImageBytes = uint64(images.Stored + images.Unpacked.Bytes)
		u.stored.Bytes, u.imageInodes = images.Stored, images.Unpacked.Inodes
	}
	return all
}

func (m Meter) addFiles(u *Use, workspaces []*workspace.Workspace, logs []string) {
	add := func(to *uint64, c diskquota.Count) {
		*to += uint64(c.Bytes)
		u.inodes += c.Entries
	}
	for _, w := range workspaces {
		if isBranch(w) {
			add(&u.BranchBytes, countWorkspace(w))
		} else {
			u.Workspace = w.ID
			add(&u.FileBytes, countWorkspace(w))
		}
		if m.Workers != nil {
			dirs, _ := m.Workers.StateDirs(w.ID) // what cannot be read is not counted
			for _, dir := range dirs {
				add(&u.WorkerBytes, countTree(dir))
			}
		}
	}
	for _, path := range append(logs, m.Outputs.Dir(u.Agent)) {
		add(&u.LogBytes, countOwnFiles(path))
	}
}

func isBranch(w *workspace.Workspace) bool {
	return w.Fenced() || strings.HasPrefix(w.ID, string(ids.RankCopy))
}

// charge is a tree in the store, and the figure that it adds to.
type charge struct {
	tree cas.Digest
	to   *uint64
}

// addStored charges each object to the first that needs it: the head, an environment,
// the history or a branch.
func (m Meter) addStored(ctx context.Context, u *Use, workspaces []*workspace.Workspace, heads map[string][]cas.Head) error {
	current, err := m.environments(ctx, u)
	if err != nil {
		return err
	}
	var history, branches []charge
	for _, w := range workspaces {
		for _, h := range heads[w.ID] {
			log, _ := m.Store.Log(ctx, h.Commit, 0) // damage ends the list early
			for i, c := range log {
				switch {
				case h.Name != w.ID || isBranch(w):
					branches = append(branches, charge{c.Tree, &u.BranchBytes})
				case i == 0:
					u.Snapshots = uint32(len(arrival.Without(slices.Clone(log))))
					current = append([]charge{{c.Tree, &u.SnapshotBytes}}, current...)
				default:
					history = append(history, charge{c.Tree, &u.HistoryBytes})
				}
			}
		}
	}
	charges := append(append(current, history...), branches...)
	trees := make([]cas.Digest, len(charges))
	for i, c := range charges {
		trees[i] = c.tree
	}
	sizes, err := m.Store.Footprints(ctx, trees)
	for i, size := range sizes {
		*charges[i].to += uint64(size.Bytes)
		u.stored = cas.Footprint{Bytes: u.stored.Bytes + size.Bytes, Objects: u.stored.Objects + size.Objects}
		if charges[i].to == &u.HistoryBytes {
			u.replaced = cas.Footprint{Bytes: max(u.replaced.Bytes, size.Bytes), Objects: max(u.replaced.Objects, size.Objects)}
		}
	}
	return err
}

// environments adds the unpacked heads to u, and returns the revisions.
func (m Meter) environments(ctx context.Context, u *Use) (revisions []charge, err error) {
	if m.Environments == nil {
		return nil, nil
	}
	envs, err := m.Environments.Owned(ctx, u.Agent, func(string) bool { return true })
	for _, p := range envs {
		for _, rev := range p.Revisions {
			if tree, err := cas.ParseDigest(rev.Digest); err == nil {
				revisions = append(revisions, charge{tree, &u.EnvironmentBytes})
			}
			if rev.ID == p.Environment.Head {
				u.EnvironmentBytes += uint64(rev.Bytes)
				u.inodes += rev.Files
			}
		}
	}
	return revisions, err
}

// Pinned returns what the store keeps for replicas and for artifacts.
func (m Meter) Pinned(ctx context.Context) (replicas, artifacts uint64, err error) {
	pins, err := m.Store.Pinned(ctx)
	if err != nil {
		return 0, 0, err
	}
	var trees []cas.Digest
	var sums []*uint64
	for _, p := range pins {
		kind, _, _ := strings.Cut(p.Name, ":")
		if sum := map[string]*uint64{"replica": &replicas, "bundle": &replicas, "artifact": &artifacts}[kind]; sum != nil {
			trees, sums = append(trees, p.Tree), append(sums, sum)
		}
	}
	sizes, err := m.Store.Footprints(ctx, trees)
	for i, size := range sizes {
		*sums[i] += uint64(size.Bytes)
	}
	return replicas, artifacts, err
}

// countWorkspace includes the persistent home and uploads in flight.
func countWorkspace(w *workspace.Workspace) diskquota.Count { return countTree(filepath.Dir(w.Tree())) }

// countTree counts a directory that a sandbox can change. A missing one is empty.
func countTree(path string) diskquota.Count {
	dir, err := os.Open(path)
	if err != nil {
		return diskquota.Count{}
	}
	defer dir.Close()
	c, _ := diskquota.Walk(dir, diskquota.Limits{})
	return c
}

// countOwnFiles is a cheaper countTree for the many small directories that only the daemon writes.
func countOwnFiles(path string) (c diskquota.Count) {
	_ = filepath.WalkDir(path, func(_ string, entry fs.DirEntry, err error) error {
		if err == nil {
			if info, err := entry.Info(); err == nil {
				c.Bytes += info.Sys().(*syscall.Stat_t).Blocks * 512
				c.Entries++
			}
		}
		return nil
	})
	return c
}
