package imagestore

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"

	"connectrpc.com/connect"
	"github.com/google/renameio/v2"
	"golang.org/x/sys/unix"

	"skerry.internal/internal/layer"
	"skerry.internal/proto/problem"
)

const (
	hostFile   = "host.json"
	infoFile   = "info.json"
	syncedFile = "synced"
	rootDir    = "root"
	// tempPrefix starts the name of a tree that is being made or removed.
	tempPrefix = "tmp-"
)

// area is the directory of the trees for one set of ids and one form of whiteouts. Instances
// from before a change of those keep using the former area.
type area struct {
	dir  string
	host layer.Host
}

// treeInfo is stored beside a tree.
type treeInfo struct {
	Size layer.Size `json:"size"`
	// Boot is when the tree was written. It is complete in a later boot only if it was synced.
	Boot string `json:"boot"`
}

// tree is an unpacked layer, named by its digest, or a flat image.
type tree struct {
	treeInfo
	area   area
	name   string
	synced bool
}

// subject is the digest of the layer or image that the tree was made of.
func (t tree) subject() string {
	hex, _, _ := strings.Cut(t.name, "-")
	return "sha256:" + hex
}

// trees is the cache of unpacked trees.
type trees struct {
	options layer.Options
	holds   *holds
	boot    string

	probing sync.Mutex
	current area
	// ranged is what the probe found, or is expected to find.
	ranged atomic.Bool

	mu     sync.Mutex
	ready  map[string]tree // by directory
	making map[string]chan struct{}
	trash  []layer.Root
}

func loadTrees(o layer.Options, holds *holds) (*trees, error) {
	boot, _ := os.ReadFile("/proc/sys/kernel/random/boot_id")
	t := &trees{options: o, holds: holds, boot: string(boot), ready: map[string]tree{}, making: map[string]chan struct{}{}}
	t.ranged.Store(expectsRange(o))
	areas, err := os.ReadDir(o.Dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	for _, e := range areas {
		if e.Name() == spoolDir || e.Name() == buildDir {
			continue
		}
		a := area{dir: filepath.Join(o.Dir, e.Name())}
		if readJSON(filepath.Join(a.dir, hostFile), &a.host) != nil {
			_ = os.RemoveAll(a.dir) // what a probe left; it is small
			continue
		}
		a.host.Shim = o.Shim
		if err := t.load(a); err != nil {
			return nil, err
		}
	}
	return t, nil
}

func expectsRange(o layer.Options) bool {
	if o.Single || os.Geteuid() == 0 {
		return !o.Single
	}
	_, ok := layer.SubordinateIDs()
	return ok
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
		if !e.IsDir() {
			continue
		}
		dir, found := filepath.Join(a.dir, e.Name()), tree{area: a, name: e.Name()}
		found.synced = unix.Access(filepath.Join(dir, syncedFile), unix.F_OK) == nil
		switch {
		case strings.HasPrefix(found.name, tempPrefix):
			t.trash = append(t.trash, layer.Root{Host: a.host, Dir: dir})
		case readJSON(filepath.Join(dir, infoFile), &found.treeInfo) == nil && (found.synced || found.Boot == t.boot && t.boot != ""):
			t.ready[dir] = found
		default:
			err = errors.Join(err, t.discard(a, dir))
		}
	}
	return err
}

// area probes the host until that succeeds once.
func (t *trees) area(ctx context.Context) (area, error) {
	t.probing.Lock()
	defer t.probing.Unlock()
	if t.current.dir != "" {
		return t.current, nil
	}
	a, err := t.probe(ctx)
	if err == nil {
		t.current = a
		t.ranged.Store(a.host.IDs.Ranged())
		return a, nil
	}
	if ctx.Err() != nil || errors.Is(err, unix.ENOSPC) || errors.Is(err, unix.EDQUOT) {
		return area{}, explain("", errors.Join(ctx.Err(), err))
	}
	cause := strings.NewReplacer(t.options.Dir, "DIR", t.options.Shim, "runnerd-shim", "\n", "; ").Replace(err.Error())
	return area{}, problem.New(connect.CodeFailedPrecondition, problem.Unsupported, "use another runner, or ask the operator to check images.layer and runnerd doctor",
		"this runner cannot unpack images: %s", cause).Because(err)
}

func (t *trees) probe(ctx context.Context) (a area, err error) {
	if err := os.MkdirAll(t.options.Dir, 0o700); err != nil {
		return a, err
	}
	if a.host, err = layer.Probe(ctx, t.options); err != nil {
		return a, err
	}
	form := fmt.Append(nil, a.host.Method == layer.Overlay, a.host.Privileged, a.host.IDs.UIDs, a.host.IDs.GIDs)
	a.dir = filepath.Join(t.options.Dir, fmt.Sprintf("%.6x", sha256.Sum256(form)))
	if readJSON(filepath.Join(a.dir, hostFile), new(layer.Host)) == nil {
		return a, nil
	}
	data, err := json.Marshal(a.host)
	if err = errors.Join(err, os.MkdirAll(a.dir, 0o700)); err != nil {
		return a, err
	}
	return a, renameio.WriteFile(filepath.Join(a.dir, hostFile), data, 0o600)
}

// find returns the root of a tree that is ready, or "".
func (t *trees) find(a area, name string) string {
	t.mu.Lock()
	defer t.mu.Unlock()
	dir := filepath.Join(a.dir, name)
	if _, ok := t.ready[dir]; !ok {
		return ""
	}
	return filepath.Join(dir, rootDir)
}

// filler creates the directory dir and returns the tree's name.
type filler func(h layer.Host, dir string) (name string, size layer.Size, err error)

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
		select {
		case <-done:
		case <-ctx.Done():
			return "", ctx.Err()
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

// create makes a tree under a temporary name, so that a failure leaves nothing in use.
func (t *trees) create(ctx context.Context, fill filler) (string, error) {
	a, err := t.area(ctx)
	if err != nil {
		return "", err
	}
	temp := layer.Root{Host: a.host, Dir: filepath.Join(a.dir, tempPrefix+rand.Text())}
	if err := os.Mkdir(temp.Dir, 0o700); err != nil {
		return "", err
	}
	defer func() { _ = temp.Remove(context.WithoutCancel(ctx)) }() // else the next start removes it
	made := tree{area: a, treeInfo: treeInfo{Boot: t.boot}}
	if made.name, made.Size, err = fill(a.host, filepath.Join(temp.Dir, rootDir)); err != nil {
		return "", err
	}
	if err := a.host.Mark(temp.Dir); err != nil {
		return "", err
	}
	data, err := json.Marshal(made.treeInfo)
	if err = errors.Join(err, os.WriteFile(filepath.Join(temp.Dir, infoFile), data, 0o600)); err != nil {
		return "", err
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	dir := filepath.Join(a.dir, made.name)
	if _, ok := t.ready[dir]; !ok {
		if err := os.Rename(temp.Dir, dir); err != nil {
			return "", err
		}
		t.ready[dir] = made
	}
	return filepath.Join(dir, rootDir), nil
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
	if err := t.discard(old.area, dir); err != nil {
		return false, err
	}
	delete(t.ready, dir)
	return true, nil
}

func (t *trees) discard(a area, dir string) error {
	temp := filepath.Join(a.dir, tempPrefix+rand.Text())
	if err := os.Rename(dir, temp); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	t.trash = append(t.trash, layer.Root{Host: a.host, Dir: temp})
	return nil
}

func (t *trees) emptyTrash(ctx context.Context) (err error) {
	t.mu.Lock()
	trash := t.trash
	t.trash = nil
	t.mu.Unlock()
	for _, old := range trash {
		err = errors.Join(err, old.Remove(ctx))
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
	if err := unix.Syncfs(int(top.Fd())); err != nil {
		return err
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	for dir := range fresh {
		if e, ok := t.ready[dir]; ok {
			e.synced = os.WriteFile(filepath.Join(dir, syncedFile), nil, 0o600) == nil
			t.ready[dir] = e
		}
	}
	return nil
}
