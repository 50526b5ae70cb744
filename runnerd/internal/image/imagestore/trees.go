package imagestore

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/base/atomicfile"
	"skerry.internal/internal/linux/layer"
	"skerry.internal/runnerd/internal/disk/cleaners"
	"skerry.internal/runnerd/internal/image/filepool"
)

const (
	hostFile   = "host.json"
	infoFile   = "info.json"
	syncedFile = "synced"
	rootDir    = "root"
	poolDir    = "pool"
	// listFile names the files of the pool that a tree uses.
	listFile = "pooled"
	// stubsSuffix ends the name of a tree that only an overlay with redirects can show.
	stubsSuffix = ".stubs"
	// tempPrefix starts the name of a tree that is being made or removed.
	tempPrefix = "tmp-"
)

// treeInfo is stored beside a tree.
type treeInfo struct {
	Size layer.Size `json:"size"`
	// Pooled is the part of Size.Bytes that is in the pool.
	Pooled int64 `json:"pooled,omitempty"`
	// Entries counts its files, so that a loss shows. It is 0 in the trees of releases.
	Entries int64 `json:"entries,omitempty"`
	// Boot is when the tree was written. It is complete in a later boot only if it was synced.
	Boot string `json:"boot"`
}

// tree is an unpacked layer, named by its digest, or a flat image.
type tree struct {
	treeInfo
	area   area
	name   string
	synced bool
	// made is zero if an earlier daemon made it.
	made time.Time
	// took is the time of that, without the waits for a download.
	took  time.Duration
	files *cleaners.Tree
}

// subject is the digest of the layer or image that the tree was made of.
func (t tree) subject() string {
	hex, _, _ := strings.Cut(t.name, "-")
	hex, _, _ = strings.Cut(hex, ".")
	return "sha256:" + hex
}

// trees is the cache of unpacked trees.
type trees struct {
	options layer.Options
	holds   *holds
	boot    string
	log     *slog.Logger
	watcher cleaners.Watcher
	// damaged counts the trees that have lost files.
	damaged atomic.Int64
	// freed counts the bytes that emptyTrash has removed.
	freed atomic.Int64
	// waiting counts the callers that wait for a tree which another makes.
	waiting atomic.Int32

	probing sync.Mutex
	current area
	// ranged is what the probe found, or is expected to find.
	ranged atomic.Bool

	mu     sync.Mutex
	ready  map[string]tree // by directory
	making map[string]chan struct{}
	trash  []trashed
	pools  map[string]*filepool.Pool // by area
}

// trashed is a directory that nothing uses.
type trashed struct {
	area area
	dir  string
	// listed: the pool counts the files in its list.
	listed bool
	// files is nil if it was never ready.
	files *cleaners.Tree
	// bytes is its size outside the pool.
	bytes int64
}

func (t trashed) remove(ctx context.Context) (err error) {
	if t.files != nil {
		t.files.Rest()
	}
	if t.listed {
		err = t.area.pool.Release(filepath.Join(t.dir, listFile))
	}
	return errors.Join(err, layer.Root{Host: t.area.host, Dir: t.dir}.Remove(ctx))
}

func loadTrees(o layer.Options, holds *holds, log *slog.Logger) (*trees, error) {
	boot, _ := os.ReadFile("/proc/sys/kernel/random/boot_id")
	t := &trees{options: o, holds: holds, log: log, boot: string(boot), ready: map[string]tree{}, making: map[string]chan struct{}{}, pools: map[string]*filepool.Pool{}}
	t.ranged.Store(expectsRange(o))
	areas, err := os.ReadDir(o.Dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	for _, e := range areas {
		if e.Name() == spoolDir || e.Name() == buildDir || e.Name() == usageFile {
			continue
		}
		a := area{dir: filepath.Join(o.Dir, e.Name())}
		if readJSON(filepath.Join(a.dir, hostFile), &a.host) != nil {
			_ = os.RemoveAll(a.dir) // what a probe left; it is small
			continue
		}
		a.host.Shim = o.Shim
		if a.pool, err = t.poolOf(a); err != nil {
			return nil, err
		}
		if err := t.load(a); err != nil {
			return nil, err
		}
	}
	return t, nil
}

func readJSON(name string, into any) error {
	data, err := os.ReadFile(name)
	if err != nil {
		return err
	}
	return json.Unmarshal(data, into)
}

func (t *trees) load(a area) error {
	entries, err := os.ReadDir(a.dir)
	for _, e := range entries {
		if !e.IsDir() || e.Name() == poolDir {
			continue
		}
		dir, found := filepath.Join(a.dir, e.Name()), tree{area: a, name: e.Name(), files: new(cleaners.Tree)}
		found.synced = unix.Access(filepath.Join(dir, syncedFile), unix.F_OK) == nil
		switch {
		case strings.HasPrefix(found.name, tempPrefix):
			t.trash = append(t.trash, trashed{area: a, dir: dir})
		case readJSON(filepath.Join(dir, infoFile), &found.treeInfo) == nil && (found.synced || found.Boot == t.boot && t.boot != "") &&
			(found.Pooled == 0 || a.pool.Load(filepath.Join(dir, listFile)) == nil):
			t.ready[dir] = found
		default:
			err = errors.Join(err, t.discard(trashed{area: a, dir: dir}))
		}
	}
	return err
}

// find returns the root of a tree that is ready and complete, or "".
func (t *trees) find(a area, name string) string {
	dir := filepath.Join(a.dir, name)
	_, ok := t.intact(dir)
	if !ok && a.host.Sharing == layer.Metacopy {
		dir += stubsSuffix
		_, ok = t.intact(dir)
	}
	if !ok {
		return ""
	}
	return filepath.Join(dir, rootDir)
}

// target is where a tree is made.
type target struct {
	host layer.Host
	dir  string
	// pool is "" if the tree shares nothing.
	pool  layer.Pool
	files *filepool.User
	// pooled becomes treeInfo.Pooled.
	pooled int64
	source timedReader
}

// filler creates a target's directory and returns the tree's name.
type filler func(*target) (name string, size layer.Size, err error)

// ensure returns the root of a tree, which one of its callers makes. The caller holds its subject.
func (t *trees) ensure(ctx context.Context, name string, fill filler) (string, error) {
	a, err := t.area(ctx)
	if err != nil {
		return "", err
	}
	for {
		if root := t.find(a, name); root != "" {
			return root, nil
		}
		t.mu.Lock()
		done, busy := t.making[name]
		if !busy {
			done = make(chan struct{})
			t.making[name] = done
		}
		t.mu.Unlock()
		if !busy {
			break
		}
		if err := t.await(ctx, done); err != nil {
			return "", err
		}
	}
	defer func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		close(t.making[name])
		delete(t.making, name)
	}()
	if root := t.find(a, name); root != "" {
		return root, nil
	}
	return t.create(ctx, fill)
}

func (t *trees) await(ctx context.Context, done <-chan struct{}) error {
	t.waiting.Add(1)
	defer t.waiting.Add(-1)
	select {
	case <-done:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// create makes a tree under a temporary name, so that a failure leaves nothing in use.
func (t *trees) create(ctx context.Context, fill filler) (string, error) {
	a, err := t.area(ctx)
	if err != nil {
		return "", err
	}
	temp := trashed{area: a, dir: filepath.Join(a.dir, tempPrefix+rand.Text())}
	if err := os.Mkdir(temp.dir, 0o700); err != nil {
		return "", err
	}
	defer func() { _ = temp.remove(context.WithoutCancel(ctx)) }() // else the next start removes it
	if err := layer.PlantCanary(temp.dir); err != nil {
		return "", err
	}
	made, err := t.fill(a, temp.dir, fill)
	temp.listed = err == nil && made.Pooled > 0
	if layer.CanaryGone(temp.dir) {
		return "", errCleaned()
	}
	if err != nil {
		return "", err
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	dir := filepath.Join(a.dir, made.name)
	if _, ok := t.ready[dir]; !ok {
		err := os.Rename(temp.dir, dir)
		if errors.Is(err, fs.ErrExist) && t.discard(trashed{area: a, dir: dir}) == nil {
			err = os.Rename(temp.dir, dir)
		}
		if err != nil {
			return "", err
		}
		made.made, made.files = time.Now(), new(cleaners.Tree)
		t.ready[dir] = made
		temp.listed = false
	}
	return filepath.Join(dir, rootDir), nil
}

// fill writes a tree and the files beside it.
func (t *trees) fill(a area, dir string, fill filler) (made tree, err error) {
	to := &target{host: a.host, dir: filepath.Join(dir, rootDir), files: a.pool.NewUser()}
	defer func() { _ = to.files.Release() }() // else the next start removes them
	to.files.Flush = a.host.Sharing == layer.Reflink
	if a.host.Sharing.Pools() {
		to.pool = a.pool.Dir
	}
	began := time.Now()
	if made.name, made.Size, err = fill(to); err != nil {
		return made, err
	}
	made.took = time.Since(began) - time.Duration(to.source.waited.Load())
	if made.Entries, err = countNew(dir); err != nil {
		return made, err
	}
	made.area, made.Boot, made.Pooled = a, t.boot, to.pooled
	if layer.HasStubs(to.dir) {
		made.name += stubsSuffix
	}
	data, err := json.Marshal(made.treeInfo)
	if err = errors.Join(err, a.host.Mark(dir), os.WriteFile(filepath.Join(dir, infoFile), data, 0o600)); err != nil || made.Pooled == 0 {
		return made, err
	}
	return made, to.files.Save(filepath.Join(dir, listFile))
}

func (t *trees) all() map[string]tree {
	t.mu.Lock()
	defer t.mu.Unlock()
	return maps.Clone(t.ready)
}

// evict moves a tree to the trash, unless it is held.
func (t *trees) evict(dir string) (bool, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	old, ok := t.ready[dir]
	if !ok || t.holds.has(old.subject()) {
		return false, nil
	}
	if err := t.discard(trashed{old.area, dir, old.Pooled > 0, old.files, old.Size.Bytes - old.Pooled}); err != nil {
		return false, err
	}
	delete(t.ready, dir)
	return true, nil
}

func (t *trees) discard(old trashed) error {
	temp := filepath.Join(old.area.dir, tempPrefix+rand.Text())
	if err := os.Rename(old.dir, temp); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	old.dir = temp
	t.trash = append(t.trash, old)
	return nil
}

func (t *trees) emptyTrash(ctx context.Context) (err error) {
	t.mu.Lock()
	trash := t.trash
	t.trash = nil
	t.mu.Unlock()
	for _, old := range trash {
		pooled := old.area.pool.Removed()
		removeErr := old.remove(ctx)
		if removeErr == nil {
			t.freed.Add(old.bytes + old.area.pool.Removed() - pooled)
		}
		err = errors.Join(err, removeErr)
	}
	return err
}

// sync makes the new trees durable. One syncfs for all of them, later, keeps it out of a fork's time.
func (t *trees) sync() error {
	fresh := t.all()
	if maps.DeleteFunc(fresh, func(_ string, e tree) bool { return e.synced }); len(fresh) == 0 {
		return nil
	}
	top, err := os.Open(t.options.Dir)
	if err != nil {
		return err
	}
	defer top.Close()
	if err := atomicfile.SyncTrees(top, slices.Collect(maps.Keys(fresh))...); err != nil {
		return err
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	for dir, was := range fresh {
		if e := t.ready[dir]; e.files == was.files {
			e.synced = os.WriteFile(filepath.Join(dir, syncedFile), nil, 0o600) == nil
			t.ready[dir] = e
		}
	}
	return nil
}
