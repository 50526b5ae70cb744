// Package volumes manages the directories that instances share.
//
// A scratch volume is in its group's directory, and ends with the group. It is measured with each
// member that mounts it. It counts against the limit of each that can write to it, and once for the agent.
//
// A named volume is the same kind of directory, which is also its only record. It is outside the
// instances' directory, where an older daemon would remove it as an orphan.
//
// A copy of a client's files is a named volume that ends with its last instance. The layers' helper
// accesses it from outside, so it can be filled before it is mounted, and while it is mounted read-only.
//
// A named volume moves between runners as a hidden image. A storage runner keeps it in that form.
package volumes

import (
	"cmp"
	"context"
	"errors"
	"io"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"skerry.internal/internal/base/atomicfile"
	"skerry.internal/internal/linux/layer"
	"skerry.internal/runnerd/internal/instance/groupspec"
)

// Dirs works on directories whose files belong to the users of instances.
type Dirs interface {
	// Create leaves the files of a volume that exists.
	Create(ctx context.Context, dir string) error
	Usage(ctx context.Context, dir string) (layer.Size, error)
	Access(ctx context.Context, dir string, op layer.CopyOp, in io.Reader, out io.Writer) error
	// Remove takes a volume, or a directory of them. It need not exist.
	Remove(ctx context.Context, dir string) error
	Archives
}

// Store is safe for concurrent use.
type Store struct {
	life context.Context //nolint:containedctx // a removal continues without its caller
	dir  string
	dirs Dirs
	log  *slog.Logger

	mu    sync.Mutex
	byKey map[key]*volume
}

// key has no group for a named volume.
type key struct{ agent, group, name string }

func (k key) id() string { return cmp.Or(k.group, "named/"+k.agent) + "/" + k.name }

func (k key) isCopy() bool { return k.group == "" && strings.HasPrefix(k.name, groupspec.CopyPrefix) }

// isNamed is true of the volumes that an agent can list.
func (k key) isNamed() bool { return k.group == "" && !k.isCopy() }

type volume struct {
	key
	dir string
	// identifying is held while a copy gets its ID.
	identifying sync.Mutex

	// The Store's lock guards these. users has the instances that mount it, and whether they can write.
	users    map[string]bool
	size     layer.Size
	measured time.Time
	// stored is set for a named volume that has a directory.
	stored bool
	// released is when its last user was deleted, or when the daemon found it.
	released time.Time
}

// New returns a Store that keeps named volumes in dir, as AGENT/NAME. Its removals end with life.
func New(life context.Context, dir string, dirs Dirs, log *slog.Logger) *Store {
	return &Store{life: life, dir: dir, dirs: dirs, log: log, byKey: map[key]*volume{}}
}

// volume adds one that is unknown. It needs mu.
func (s *Store) volume(k key, parent string) *volume {
	if s.byKey[k] == nil {
		s.byKey[k] = &volume{key: k, dir: filepath.Join(parent, k.name), users: map[string]bool{}, released: time.Now()}
	}
	return s.byKey[k]
}

// create also makes the directory of a new named volume durable, because that is its only record.
func (s *Store) create(ctx context.Context, v *volume) error {
	if err := s.dirs.Create(ctx, v.dir); err != nil {
		return err
	}
	s.mu.Lock()
	isNew := v.group == "" && !v.stored
	v.stored = true
	s.mu.Unlock()
	if !isNew {
		return nil
	}
	return errors.Join(atomicfile.SyncDir(s.agentDir(v.agent)), atomicfile.SyncDir(s.dir))
}

// measure walks a volume and returns its size. After a failure, the earlier size stays.
func (s *Store) measure(ctx context.Context, v *volume) layer.Size {
	began := time.Now()
	size, err := s.dirs.Usage(ctx, v.dir)
	if err != nil && ctx.Err() == nil && !errors.Is(err, os.ErrNotExist) {
		s.log.WarnContext(ctx, "volume not measured", "volume", v.id(), "err", err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if err == nil && !began.Before(v.measured) {
		v.size, v.measured = size, began
	}
	return v.size
}

// Use is a volume as it was last measured.
type Use struct {
	ID, Agent string
	// Name is "" unless the agent can list it.
	Name     string
	Size     layer.Size
	Measured time.Time
	// Writers are the instances that have a writable mount.
	Writers []string
}

// All returns every volume, in no order.
func (s *Store) All() (all []Use) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, v := range s.byKey {
		u := Use{ID: v.id(), Agent: v.agent, Size: v.size, Measured: v.measured}
		if v.size.Inodes == InImage {
			u.Size = layer.Size{}
		}
		if v.isNamed() {
			u.Name = v.name
		}
		for instance, writes := range v.users {
			if writes {
				u.Writers = append(u.Writers, instance)
			}
		}
		all = append(all, u)
	}
	return all
}

// Owner says where the volumes of an instance are.
type Owner struct {
	Agent string
	// Group is the id of its group, or "". GroupDir has that group's scratch volumes.
	Group, GroupDir string
}

// RemoveGroup deletes the scratch volumes of a group that has no members.
func (s *Store) RemoveGroup(ctx context.Context, o Owner) error {
	if err := s.dirs.Remove(ctx, o.GroupDir); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.byKey, func(k key, _ *volume) bool { return k.group == o.Group })
	return nil
}
