package files

import (
	"bytes"
	"encoding/gob"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"skerry.internal/internal/base/atomicfile"
	"skerry.internal/proto/skerry/v1/skerryv1connect"
)

// The state's files have the gob format, which allows names that are not UTF-8.
const userSuffix, replicaSuffix = ".user", ".replica"

// Config of a Store.
type Config struct {
	Dir string
	API skerryv1connect.InstanceFileServiceClient
	// Hidden are the client's paths that are never copied.
	Hidden []string
	// Warn may be called concurrently.
	Warn func(...string)
}

// Store has the copied binds of a listener's containers. Calls for one container must not overlap.
type Store struct {
	cfg     Config
	hidden  []string
	sources openSources
	dial    func(user, mount) remote
	// fault precedes each write to the client's disk, so that a test can fail or stop there.
	fault func(step string) error

	mu       sync.Mutex
	users    map[string]user
	replicas map[string]*replica
}

// user is a container with copied binds.
type user struct {
	ID, Instance string
	Mounts       []mount
	// Active is set from a start until the pull after its end has succeeded. Failed says that it has not.
	Active, Failed bool
	// UID is that of its main process.
	UID int
	// InLayer says that its copies are in the instance's own files, where API level 5 put them.
	InLayer bool
}

// writable returns the mounts that may have changes.
func (u user) writable() []mount {
	return slices.DeleteFunc(slices.Clone(u.Mounts), func(m mount) bool { return m.ReadOnly || !u.Active })
}

// Open continues an earlier listener's state.
func Open(cfg Config) (*Store, error) {
	s := &Store{cfg: cfg, users: map[string]user{}, replicas: map[string]*replica{}, fault: func(string) error { return nil }}
	s.dial, s.sources.byContainer = s.overAPI, map[string][]*os.File{}
	for _, name := range cfg.Hidden {
		s.hidden = append(s.hidden, nameOf(name))
	}
	if err := loadAll(cfg.Dir, userSuffix, func(u *user) { s.users[u.ID] = *u }); err != nil {
		return nil, err
	}
	return s, loadAll(cfg.Dir, replicaSuffix, func(r *replica) { s.replicas[r.ID] = r })
}

func loadAll[T any](dir, suffix string, add func(*T)) error {
	entries, err := os.ReadDir(dir)
	for _, e := range entries {
		name := filepath.Join(dir, e.Name())
		if filepath.Ext(name) != suffix {
			continue
		}
		data, err := os.ReadFile(name)
		if err != nil {
			return err
		}
		var value T
		if err := gob.NewDecoder(bytes.NewReader(data)).Decode(&value); err != nil {
			return fmt.Errorf("%s is damaged: %w; delete that file, and get the containers' files with docker cp", name, err)
		}
		add(&value)
	}
	return unlessGone(err)
}

func unlessGone(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

func (s *Store) write(name string, value any) error {
	var data bytes.Buffer
	if err := gob.NewEncoder(&data).Encode(value); err != nil {
		return err
	}
	if err := s.fault("save"); err != nil {
		return err
	}
	if err := os.MkdirAll(s.cfg.Dir, 0o700); err != nil {
		return err
	}
	return atomicfile.Write(filepath.Join(s.cfg.Dir, name), data.Bytes(), 0o600)
}

func (s *Store) user(container string) user {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.users[container]
}

func (s *Store) allUsers() []user {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Collect(maps.Values(s.users))
}

func (s *Store) setUser(u user) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.users[u.ID] = u
}

func (s *Store) saveUser(u user) error {
	if err := s.write(u.ID+userSuffix, u); err != nil {
		return fmt.Errorf("save the listener's state: %w", err)
	}
	s.setUser(u)
	return nil
}

func (s *Store) replica(id string) *replica {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.replicas[id] == nil {
		s.replicas[id] = &replica{ID: id, Records: map[string]record{}}
	}
	return s.replicas[id]
}

// writers returns the users that may have changed what the mounts show.
func (s *Store) writers(mounts []mount) []user {
	return slices.DeleteFunc(s.allUsers(), func(u user) bool {
		return !slices.ContainsFunc(u.writable(), func(m mount) bool { return slices.ContainsFunc(mounts, m.shares) })
	})
}

// Unsaved reports whether a container may have changes that the client lacks.
func (s *Store) Unsaved(container string) bool { return len(s.user(container).writable()) > 0 }

// Remove forgets a container. The client keeps the files whose deletion was not copied back.
func (s *Store) Remove(container string) error {
	u := s.user(container)
	if u.ID == "" {
		return nil
	}
	s.sources.set(container, nil)
	if err := s.spare(u); err != nil {
		return err
	}
	if err := os.RemoveAll(filepath.Join(s.cfg.Dir, container+userSuffix)); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.users, container)
	unused := maps.Clone(s.replicas)
	for _, other := range s.users {
		for _, m := range other.Mounts {
			delete(unused, m.Replica)
		}
	}
	for id := range unused {
		delete(s.replicas, id)
		_ = os.Remove(filepath.Join(s.cfg.Dir, id+replicaSuffix)) // it may never have been saved
	}
	return nil
}

// spare keeps the other writers from copying a user's deletions back.
func (s *Store) spare(u user) error {
	if len(s.writers(u.writable())) < 2 {
		return nil
	}
	views := s.lock(user.writable, u)
	defer views.unlock()
	for _, v := range views {
		for name, r := range v.Records {
			r.Spared = r.Spared || withinAny(name, topsOf(v.mounts))
			v.set(name, r)
		}
	}
	return views.save()
}
