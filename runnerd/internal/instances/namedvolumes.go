package instances

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/internal/api/instancerecord"
	"skerry.internal/internal/base/atomicfile"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	// maxNamedVolumes is per agent. Each report lists them.
	maxNamedVolumes = 2048
	// deletedPrefix starts the name of a directory that is being removed. No volume's name has it.
	deletedPrefix = "@deleted-"
)

// NamedVolumes are the agents' volumes that outlast their instances.
type NamedVolumes struct{ m *Manager }

// NamedVolumes returns the Manager's.
func (m *Manager) NamedVolumes() NamedVolumes { return NamedVolumes{m} }

func (n NamedVolumes) dir(agent string) string { return filepath.Join(n.m.cfg.VolumeDir, agent) }

// volume adds one that is unknown. It needs the Manager's lock.
func (n NamedVolumes) volume(agent, name string) *volume {
	key := agentKey{agent, name}
	if n.m.named[key] == nil {
		n.m.named[key] = &volume{m: n.m, id: "named/" + agent + "/" + name, agent: agent, name: name,
			dir: filepath.Join(n.dir(agent), name), users: map[*Instance]bool{}, released: time.Now()}
	}
	return n.m.named[key]
}

// checkCount returns an error if a new instance would give its agent too many. It needs the Manager's lock.
func (n NamedVolumes) checkCount(status *skerryv1.Instance) error {
	count := len(slices.DeleteFunc(instancerecord.NamedVolumes(status.Spec), func(name string) bool { return n.m.named[agentKey{status.Agent, name}] != nil }))
	if count == 0 {
		return nil
	}
	for key, v := range n.m.named {
		if key.agent == status.Agent && !v.isCopy() {
			count++
		}
	}
	if count > maxNamedVolumes {
		return problem.Limit("spec.mounts", fmt.Sprintf("%d named volumes of one agent on a runner", maxNamedVolumes), "delete some")
	}
	return nil
}

// persist makes the directory of a new named volume durable, because that is its only record.
func (n NamedVolumes) persist(v *volume) error {
	n.m.mu.Lock()
	isNew := n.m.named[agentKey{v.agent, v.name}] == v && !v.stored
	v.stored = v.stored || isNew
	n.m.mu.Unlock()
	if !isNew {
		return nil
	}
	return errors.Join(atomicfile.SyncDir(n.dir(v.agent)), atomicfile.SyncDir(n.m.cfg.VolumeDir))
}

// recover finds those of an earlier daemon. It returns what finishes that one's deletions.
func (n NamedVolumes) recover() (func(), error) {
	if err := os.MkdirAll(n.m.cfg.VolumeDir, 0o700); err != nil {
		return nil, err
	}
	agents, err := os.ReadDir(n.m.cfg.VolumeDir)
	if err != nil {
		return nil, err
	}
	n.m.mu.Lock()
	defer n.m.mu.Unlock()
	var deleted []string
	for _, agent := range slices.DeleteFunc(agents, func(e os.DirEntry) bool { return !e.IsDir() }) {
		entries, err := os.ReadDir(n.dir(agent.Name()))
		if err != nil {
			return nil, err
		}
		for _, e := range entries {
			if strings.HasPrefix(e.Name(), deletedPrefix) {
				deleted = append(deleted, filepath.Join(n.dir(agent.Name()), e.Name()))
			} else {
				n.volume(agent.Name(), e.Name()).stored = true
			}
		}
	}
	return func() { n.removeRetired(deleted) }, nil
}

func (n NamedVolumes) removeRetired(dirs []string) {
	for _, dir := range dirs {
		if err := n.m.removeVolumes(n.m.ctx, dir); err != nil && n.m.ctx.Err() == nil {
			n.m.cfg.Log.Warn("deleted volume not removed", "dir", dir, "err", err)
		}
	}
}

// List returns an agent's volume with a name, or all for "", in no order.
func (n NamedVolumes) List(agent, name string) (list []*skerryv1.NamedVolume) {
	n.m.mu.Lock()
	defer n.m.mu.Unlock()
	for _, v := range n.m.named {
		if v.agent == agent && !v.isCopy() && (name == "" || v.name == name) {
			list = append(list, &skerryv1.NamedVolume{Name: v.name, SizeBytes: uint64(v.last.Bytes), Instances: userIDs(v)})
		}
	}
	return list
}

func userIDs(v *volume) (ids []string) {
	for x := range v.users {
		ids = append(ids, x.id)
	}
	slices.Sort(ids)
	return ids
}

// Delete first waits for the instances that mount the volume and are being deleted.
func (n NamedVolumes) Delete(ctx context.Context, agent, name string) error {
	for _, x := range n.m.where(func(x *Instance) bool { return x.Deleting && x.agent == agent && slices.Contains(x.Named, name) }) {
		if err := x.Delete(ctx); err != nil {
			return err
		}
	}
	dir := filepath.Join(n.dir(agent), deletedPrefix+rand.Text())
	if err := n.retire(agentKey{agent, name}, dir); err != nil {
		return err
	}
	if err := atomicfile.SyncDir(n.dir(agent)); err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	return n.m.removeVolumes(n.m.ctx, dir) // it continues without the caller
}

// retire renames the directory, so that no later mount gets a part of its files.
func (n NamedVolumes) retire(key agentKey, to string) error {
	n.m.mu.Lock()
	defer n.m.mu.Unlock()
	v := n.m.named[key]
	if v == nil {
		return instancerecord.NoNamedVolume(key.key)
	}
	if ids := userIDs(v); len(ids) > 0 {
		e := problem.New(connect.CodeFailedPrecondition, problem.WorkspaceBusy, "delete the instances that mount it, including stopped ones",
			"named volume %q is in use by %s", v.name, strings.Join(ids[:min(len(ids), 10)], ", "))
		e.Field = "name"
		return e
	}
	if err := os.Rename(v.dir, to); err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	delete(n.m.named, key)
	return nil
}

// erase deletes all of an agent that has no instances.
func (n NamedVolumes) erase(ctx context.Context, agent string) error {
	for _, v := range n.List(agent, "") {
		if err := n.Delete(ctx, agent, v.Name); err != nil {
			return err
		}
	}
	if filepath.Dir(n.dir(agent)) != n.m.cfg.VolumeDir { // it is no agent's name
		return nil
	}
	return n.m.removeVolumes(ctx, n.dir(agent))
}
