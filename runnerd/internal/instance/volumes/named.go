package volumes

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/internal/api/instancerecord"
	"skerry.internal/internal/base/atomicfile"
	"skerry.internal/internal/base/pause"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	// maxNamed is per agent. Each report lists them.
	maxNamed = 2048
	// deletedPrefix starts the name of a directory that is being removed. No volume's name has it.
	deletedPrefix = "@deleted-"
	// evictEvery is longer than the age of the figures for free space, so each eviction sees the effect of the last.
	evictEvery = 2 * time.Second
)

func (s *Store) agentDir(agent string) string { return filepath.Join(s.dir, agent) }

// CheckCount returns an error if mounting these named volumes would give the agent too many.
func (s *Store) CheckCount(agent string, names []string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	count := 0
	for _, name := range names {
		if s.byKey[key{agent: agent, name: name}] == nil {
			count++
		}
	}
	if count == 0 {
		return nil
	}
	for k := range s.byKey {
		if k.agent == agent && k.isNamed() {
			count++
		}
	}
	if count > maxNamed {
		return problem.Limit("spec.mounts", fmt.Sprintf("%d named volumes of one agent on a runner", maxNamed), "delete some")
	}
	return nil
}

// List returns an agent's volume with a name, or all for "", in no order.
func (s *Store) List(agent, name string) (list []*skerryv1.NamedVolume) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, v := range s.byKey {
		if v.agent == agent && v.isNamed() && (name == "" || v.name == name) {
			list = append(list, &skerryv1.NamedVolume{Name: v.name, SizeBytes: uint64(v.size.Bytes), Instances: slices.Sorted(maps.Keys(v.users))})
		}
	}
	return list
}

// Delete removes a named volume that no instance mounts.
func (s *Store) Delete(agent, name string) error {
	s.mu.Lock()
	dir, err := s.retire(key{agent: agent, name: name})
	s.mu.Unlock()
	if err != nil {
		return err
	}
	if err := atomicfile.SyncDir(s.agentDir(agent)); err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	return s.dirs.Remove(s.life, dir)
}

// retire renames the directory, so that no later mount gets a part of its files. It needs mu.
func (s *Store) retire(k key) (dir string, err error) {
	v := s.byKey[k]
	if v == nil {
		return "", instancerecord.NoNamedVolume(k.name)
	}
	if users := slices.Sorted(maps.Keys(v.users)); len(users) > 0 {
		e := problem.New(connect.CodeFailedPrecondition, problem.WorkspaceBusy, "delete the instances that mount it, including stopped ones",
			"named volume %q is in use by %s", v.name, strings.Join(users[:min(len(users), 10)], ", "))
		e.Field = "name"
		return "", e
	}
	dir = filepath.Join(s.agentDir(k.agent), deletedPrefix+rand.Text())
	if err := os.Rename(v.dir, dir); err != nil && !errors.Is(err, os.ErrNotExist) {
		return "", err
	}
	delete(s.byKey, k)
	return dir, nil
}

func (s *Store) removeRetired(dirs []string) {
	for _, dir := range dirs {
		if err := s.dirs.Remove(s.life, dir); err != nil && s.life.Err() == nil {
			s.log.Warn("deleted volume not removed", "dir", dir, "err", err)
		}
	}
}

// Erase deletes all named volumes of an agent that has no instances.
func (s *Store) Erase(ctx context.Context, agent string) error {
	for _, v := range s.List(agent, "") {
		if err := s.Delete(agent, v.Name); err != nil {
			return err
		}
	}
	if filepath.Dir(s.agentDir(agent)) != s.dir { // it is no agent's name
		return nil
	}
	return s.dirs.Remove(ctx, s.agentDir(agent))
}

// EvictCaches deletes the builds' cache volumes that are due, least recently used first, until ctx ends.
func (s *Store) EvictCaches(ctx context.Context, due func(idle time.Duration) bool) {
	for pause.For(ctx, evictEvery) {
		v, idle := s.idlestCache()
		if v == nil || !due(idle) {
			continue
		}
		if err := s.Delete(v.agent, v.name); err != nil && ctx.Err() == nil {
			s.log.WarnContext(ctx, "build cache not evicted", "volume", v.id(), "err", err)
		}
	}
}

// FreeCaches is a diskuse.Cache for the same volumes.
func (s *Store) FreeCaches(ctx context.Context, enough func() bool) bool {
	for ctx.Err() == nil {
		v, _ := s.idlestCache()
		if v == nil || s.Delete(v.agent, v.name) != nil { // EvictCaches reports a lasting failure
			return false
		}
		if enough() {
			return true
		}
	}
	return false
}

func (s *Store) idlestCache() (found *volume, idle time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	for _, v := range s.byKey {
		if since := now.Sub(v.released); since > idle && len(v.users) == 0 && v.isNamed() && instancerecord.IsCacheVolume(v.name) {
			found, idle = v, since
		}
	}
	return found, idle
}
