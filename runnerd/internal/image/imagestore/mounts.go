package imagestore

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/google/renameio/v2"
	"golang.org/x/sys/unix"

	"skerry.internal/cas"
	"skerry.internal/internal/linux/hostprobe"
	"skerry.internal/internal/linux/layer"
	"skerry.internal/internal/linux/ondemand"
	"skerry.internal/runnerd/internal/image/layertree"
	"skerry.internal/runnerd/internal/image/loan"
)

// indexSuffix follows an image's ID in the name of the tree that has its index.
const indexSuffix = ".index"

func indexTreeName(id string) string { return strings.TrimPrefix(id, "sha256:") + indexSuffix }

// mounts keeps what sandboxes need to mount an image on demand.
type mounts struct {
	store  *Store
	socket loan.Socket

	probing sync.Mutex
	// probed has the result once that is conclusive.
	probed atomic.Pointer[error]
}

// borrowsFrom is ImageAccess.borrows_from_bytes. It does not probe.
func (m *mounts) borrowsFrom() int64 {
	cfg, probed := &m.store.cfg, m.probed.Load()
	from := cfg.Settings().BorrowFrom
	if from == 0 || cfg.StoreOnly || probed != nil && *probed != nil || layer.CheckOnDemand(cfg.FileServer) != nil {
		return 0
	}
	return from
}

// check says why this host cannot mount an image on demand. The first call tries it.
func (m *mounts) check(ctx context.Context) error {
	s := m.store
	m.probing.Lock()
	defer m.probing.Unlock()
	if err := layer.CheckOnDemand(s.cfg.FileServer); err != nil {
		return err
	}
	if probed := m.probed.Load(); probed != nil {
		return *probed
	}
	host, err := s.Host(ctx)
	if err != nil {
		return err
	}
	err = host.ProbeOnDemand(ctx, s.cfg.FileServer, s.cfg.Probe.Dir)
	if ctx.Err() == nil && !hostprobe.Inconclusive(err) {
		m.probed.Store(&err)
		s.catalog.feed.Changed()
	}
	return err
}

// indexTree returns the directory with an image's index. The caller holds the image.
func (m *mounts) indexTree(ctx context.Context, id string, read func() ([]byte, error)) (string, error) {
	return m.store.trees.ensure(ctx, indexTreeName(id), func(to *target) (string, layer.Size, error) {
		index, err := read()
		if err == nil {
			err = os.Mkdir(to.dir, 0o700)
		}
		if err == nil {
			err = os.WriteFile(filepath.Join(to.dir, ondemand.IndexFile), index, 0o600)
		}
		return indexTreeName(id), layer.Size{Bytes: int64(len(index)), Inodes: 1}, err
	})
}

// spec needs no other runner.
func (m *mounts) spec(ctx context.Context, img *image) (*ondemand.Spec, error) {
	s := m.store
	host, err := s.Host(ctx)
	if err != nil {
		return nil, err
	}
	dir, err := m.indexTree(ctx, img.id, func() ([]byte, error) { return readIndex(ctx, s.cas, img) })
	if err != nil {
		return nil, err
	}
	return &ondemand.Spec{Program: s.cfg.FileServer, Dir: dir, Daemon: m.socket.Dir, Image: img.id, Owners: host.Owners()}, nil
}

// readIndex returns the index that an incomplete image has, or builds that of a complete one.
func readIndex(ctx context.Context, store *cas.Store, img *image) ([]byte, error) {
	if img.Loan == nil {
		var trees []cas.Digest
		for _, d := range img.layers {
			if !img.blobs[d].isTree() {
				return nil, errArchive
			}
			trees = append(trees, img.blobs[d].entry.Digest)
		}
		index, _, err := layertree.BuildIndex(ctx, loan.Local{Store: store}.Objects, trees)
		return index, err
	}
	file, err := store.OpenFile(ctx, img.Loan.index)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	return io.ReadAll(file)
}

var errArchive = errors.New("a layer is stored as an archive")

// dirs returns those with the index of an image. There are several after a change of the runner's ids.
func (m *mounts) dirs(id string) (dirs []string) {
	t := m.store.trees
	t.mu.Lock()
	defer t.mu.Unlock()
	for area := range t.pools {
		if dir := filepath.Join(area, indexTreeName(id)); t.ready[dir].name != "" {
			dirs = append(dirs, filepath.Join(dir, rootDir))
		}
	}
	return dirs
}

func hasOutcome(dir string) bool { return unix.Access(ondemand.OutcomePath(dir), unix.F_OK) == nil }

// awaitsOutcome reports whether an image has an index that its unpacked layers do not replace yet.
func (m *mounts) awaitsOutcome(id string) bool {
	return slices.ContainsFunc(m.dirs(id), func(dir string) bool { return !hasOutcome(dir) })
}

// verify compares what sandboxes were shown with a complete image, which may be from another lender.
// It returns cas.ErrCorrupt if they differ, and another error if it cannot compare them now.
func (m *mounts) verify(ctx context.Context, img *image) error {
	want, err := m.trueIndex(ctx, img)
	if err != nil && !errors.Is(err, layer.ErrNeedsUnpacking) { // then no index is the right one
		return err
	}
	for _, dir := range m.dirs(img.id) {
		shown, err := os.ReadFile(filepath.Join(dir, ondemand.IndexFile))
		if err != nil {
			if _, intact := m.store.trees.intact(filepath.Dir(dir)); intact {
				return err
			}
			continue // the tree is retired, so Guard.Lost marks its sandboxes
		}
		if !ondemand.SameFiles(shown, want) {
			return fmt.Errorf("its first lender had other files: %w", cas.ErrCorrupt)
		}
	}
	return nil
}

// trueIndex builds the index of a complete image. A layer that is stored as an archive gets a temporary tree.
func (m *mounts) trueIndex(ctx context.Context, img *image) (index []byte, err error) {
	err = m.store.working(ctx, "", func(j *job) (err error) {
		split := img.edited()
		split.blobs = maps.Clone(img.blobs)
		for _, d := range img.layers {
			if !img.blobs[d].isTree() {
				if split.blobs[d], err = j.treeOf(ctx, img.blobs[d]); err != nil {
					return err
				}
			}
		}
		index, err = readIndex(ctx, m.store.cas, split)
		return err
	})
	return index, err
}

// conclude tells the servers of an image how its unpacking has ended. New sandboxes then need none.
func (m *mounts) conclude(id string, outcome ondemand.Outcome) error {
	data, err := json.Marshal(outcome)
	for _, dir := range m.dirs(id) {
		if _, ok := m.store.trees.intact(filepath.Dir(dir)); ok && err == nil {
			err = renameio.WriteFile(ondemand.OutcomePath(dir), data, 0o600, renameio.WithTempDir(filepath.Dir(dir)))
		}
	}
	return err
}

// forgetOutcome precedes a new loan of an image that was evicted. Its index may have outlasted it.
func (m *mounts) forgetOutcome(id string) {
	for _, dir := range m.dirs(id) {
		if old, ok := m.store.trees.intact(filepath.Dir(dir)); ok && hasOutcome(dir) {
			m.store.trees.retire(filepath.Dir(dir), old)
		}
	}
}

// isSpentIndex reports whether only running sandboxes can need the tree in dir.
func isSpentIndex(dir string) bool {
	return strings.HasSuffix(dir, indexSuffix) && hasOutcome(filepath.Join(dir, rootDir))
}
