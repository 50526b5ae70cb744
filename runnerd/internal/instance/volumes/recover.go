package volumes

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
)

// Recover finds the volumes of an earlier daemon, including those that no instance mounts. Call
// finish after all instances are attached. It measures the volumes, and completes deletions.
func (s *Store) Recover(owners []Owner) (finish func(), err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	retired, err := s.findNamed()
	if err != nil {
		return nil, fmt.Errorf("recover named volumes: %w", err)
	}
	for _, o := range owners {
		entries, _ := os.ReadDir(o.GroupDir) // most groups have none
		for _, e := range entries {
			s.volume(key{o.Agent, o.Group, e.Name()}, o.GroupDir)
		}
	}
	found := slices.Collect(maps.Values(s.byKey))
	return func() {
		retired = append(retired, s.retireCopies()...)
		var removal sync.WaitGroup
		removal.Go(func() { s.removeRetired(retired) })
		for _, v := range found {
			s.measure(s.life, v)
		}
		removal.Wait()
	}, nil
}

// findNamed returns the directories whose removal was interrupted. It needs mu.
func (s *Store) findNamed() (retired []string, err error) {
	if err := os.MkdirAll(s.dir, 0o700); err != nil {
		return nil, err
	}
	agents, err := os.ReadDir(s.dir)
	if err != nil {
		return nil, err
	}
	for _, agent := range slices.DeleteFunc(agents, func(e os.DirEntry) bool { return !e.IsDir() }) {
		dir := s.agentDir(agent.Name())
		entries, err := os.ReadDir(dir)
		if err != nil {
			return nil, err
		}
		for _, e := range entries {
			if strings.HasPrefix(e.Name(), deletedPrefix) {
				retired = append(retired, filepath.Join(dir, e.Name()))
			} else {
				s.volume(key{agent: agent.Name(), name: e.Name()}, dir).stored = true
			}
		}
	}
	return retired, nil
}
