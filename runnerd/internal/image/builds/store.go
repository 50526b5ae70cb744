// Package builds keeps the records of image builds, in a directory for each agent.
//
// The builder is a client, and can vanish. A record therefore has a lease, which is checked
// whenever the record is read. Renewals stay in memory, and a restart grants a new lease.
package builds

import (
	"errors"
	"hash/crc32"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"skerry.internal/internal/api/buildrecord"
	"skerry.internal/proto/ids"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Store is safe for concurrent use. Callers must not change the builds that it returns.
type Store struct {
	dir    string
	opened time.Time
	limits limits
	// swept belongs to the caller of Sweep.
	swept time.Time
	// shards keep most agents from waiting for each other's writes.
	shards [64]shard
}

type shard struct {
	mu sync.Mutex
	// open has the records that differ from their files, by path.
	open map[string]*record
}

// New returns the store in dir, which it creates with the first build.
func New(dir string) *Store {
	s := &Store{dir: dir, opened: time.Now(), limits: limits{builds: 1000, bytes: 64 << 20}}
	for i := range s.shards {
		s.shards[i].open = map[string]*record{}
	}
	return s
}

// with locks an agent's directory during use.
func (s *Store) with(agent string, use func(directory) error) error {
	if agent == "." || !filepath.IsLocal(agent) || filepath.Base(agent) != agent {
		return buildrecord.NotFound()
	}
	shard := &s.shards[crc32.ChecksumIEEE([]byte(agent))%uint32(len(s.shards))]
	shard.mu.Lock()
	defer shard.mu.Unlock()
	err := use(directory{path: filepath.Join(s.dir, agent), open: shard.open, opened: s.opened})
	if errors.Is(err, fs.ErrNotExist) {
		return buildrecord.NotFound()
	}
	return err
}

// Create adds a build with a new id. The agent's oldest finished builds make space for it.
func (s *Store) Create(agent, id, runner string, req *skerryv1.CreateBuildRequest) (*skerryv1.Build, error) {
	b := &skerryv1.Build{Id: id, Agent: agent, Runner: runner, State: skerryv1.StateQueued, Names: req.GetNames(), Labels: req.GetLabels(), Created: timestamppb.Now()}
	if req.GetBuilder() != "" {
		b.State = skerryv1.StateRunning
	}
	if err := checkSize(b, req.GetBuilder()); err != nil {
		return nil, err
	}
	return b, s.with(agent, func(d directory) error {
		if err := d.makeSpace(s.limits); err != nil {
			return err
		}
		return d.create(b, req.GetBuilder())
	})
}

// Update applies a builder's report.
func (s *Store) Update(agent string, req *skerryv1.UpdateBuildRequest) (b *skerryv1.Build, err error) {
	err = s.with(agent, func(d directory) error {
		r, err := d.load(req.GetBuildId())
		if err != nil {
			return err
		}
		defer d.remember(r)
		err = r.update(req)
		b = r.build
		return err
	})
	return b, err
}

// Get returns a build, and its log from the request's position.
func (s *Store) Get(agent string, req *skerryv1.GetBuildRequest) (*skerryv1.GetBuildResponse, error) {
	out := &skerryv1.GetBuildResponse{}
	return out, s.with(agent, func(d directory) error {
		r, err := d.load(req.GetBuildId())
		if err != nil {
			return err
		}
		out.Build = r.build
		if req.Position != nil && req.GetPosition() < r.build.GetLogLines() {
			out.Lines, err = r.log.between(req.GetPosition(), r.build.GetLogLines())
		}
		return err
	})
}

// List returns a page of an agent's builds, newest first.
func (s *Store) List(agent string, req *skerryv1.ListBuildsRequest) (*skerryv1.ListBuildsResponse, error) {
	out := &skerryv1.ListBuildsResponse{}
	return out, s.with(agent, func(d directory) error {
		all, err := d.ids()
		for _, id := range slices.Backward(all) {
			if req.GetPageToken() != "" && id >= req.GetPageToken() {
				continue
			}
			r, err := d.load(id)
			switch {
			case errors.Is(err, fs.ErrNotExist):
			case err != nil:
				return err
			case !hasLabels(r.build, req.GetLabels()):
			case len(out.Builds) == max(int(req.GetLimit()), 1):
				out.NextPageToken = out.Builds[len(out.Builds)-1].GetId()
				return nil
			default:
				out.Builds = append(out.Builds, r.build)
			}
		}
		return err
	})
}

func hasLabels(b *skerryv1.Build, labels map[string]string) bool {
	for key, want := range labels {
		if got, ok := b.GetLabels()[key]; !ok || got != want {
			return false
		}
	}
	return true
}

// Delete removes a build in any state.
func (s *Store) Delete(agent, id string) error {
	if _, err := ids.Parse(buildrecord.IDKind, id); err != nil {
		return buildrecord.NotFound()
	}
	return s.with(agent, func(d directory) error { return d.remove(id) })
}

// Erase removes all builds of an agent.
func (s *Store) Erase(agent string) error {
	return s.with(agent, func(d directory) error {
		for path := range d.open {
			if filepath.Dir(path) == d.path {
				delete(d.open, path)
			}
		}
		return os.RemoveAll(d.path)
	})
}
