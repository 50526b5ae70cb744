package imagestore

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"

	"connectrpc.com/connect"
	"github.com/google/renameio/v2"
	"golang.org/x/sys/unix"

	"skerry.internal/internal/linux/hostprobe"
	"skerry.internal/internal/linux/layer"
	"skerry.internal/proto/problem"
	"skerry.internal/runnerd/internal/image/filepool"
)

// area is the directory of the trees for one set of ids and one form of whiteouts. Instances
// from before a change of those keep using the former area.
type area struct {
	dir  string
	host layer.Host
	pool *filepool.Pool
}

func (a area) complete() bool {
	return unix.Access(filepath.Join(a.dir, hostFile), unix.F_OK) == nil && (!a.host.Sharing.Pools() || a.host.HasPool(a.pool.Dir))
}

func expectsRange(o layer.Options) bool {
	if o.Single || os.Geteuid() == 0 {
		return !o.Single
	}
	_, ok, _ := layer.SubordinateIDs() // the probe corrects this estimate
	return ok
}

// area probes the host until that succeeds, and again if a cleaner has deleted the area's own files.
func (t *trees) area(ctx context.Context) (area, error) {
	t.probing.Lock()
	defer t.probing.Unlock()
	if t.current.dir != "" && t.current.complete() {
		return t.current, nil
	}
	a, err := t.probe(ctx)
	if err == nil {
		a.pool, err = t.poolOf(a)
	}
	if err == nil && a.host.Sharing.Pools() {
		err = a.host.MakePool(a.pool.Dir)
	}
	if err == nil {
		t.current = a
		t.ranged.Store(a.host.IDs.Ranged())
		return a, nil
	}
	if ctx.Err() != nil || errors.Is(err, unix.ENOSPC) || errors.Is(err, unix.EDQUOT) {
		return area{}, explain("", errors.Join(ctx.Err(), err))
	}
	cause := strings.NewReplacer(t.options.Dir, "DIR", t.options.Shim, "runnerd-shim", "\n", "; ").Replace(err.Error())
	if hostprobe.Inconclusive(err) {
		return area{}, problem.New(connect.CodeUnavailable, problem.StoreFailed, "retry when the runner is less busy",
			"this runner could not check how to unpack images: %s", cause).Retry().Because(err)
	}
	return area{}, problem.New(connect.CodeFailedPrecondition, problem.Unsupported, "use another runner, or ask the operator to check images.layer, images.sharing and runnerd doctor",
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

func (t *trees) poolOf(a area) (*filepool.Pool, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.pools[a.dir] == nil {
		pool, err := filepool.Open(layer.Pool(filepath.Join(a.dir, poolDir)))
		if err != nil {
			return nil, err
		}
		t.pools[a.dir] = pool
	}
	return t.pools[a.dir], nil
}

func (t *trees) sweepPools() (err error) {
	t.mu.Lock()
	pools := maps.Clone(t.pools)
	t.mu.Unlock()
	for _, pool := range pools {
		err = errors.Join(err, pool.Sweep())
	}
	return err
}

// entryBytes estimates what a shared file takes: its inode, and its part of a directory and of a list.
const entryBytes = 700

// apportioned is all, with sizes that add up to the disk space: each pool is divided among its trees.
func (t *trees) apportioned() map[string]tree {
	all, pooled := t.all(), map[*filepool.Pool]int64{}
	for _, e := range all {
		pooled[e.area.pool] += e.Pooled
	}
	for dir, e := range all {
		if e.Pooled == 0 {
			continue
		}
		part, pool := float64(e.Pooled)/float64(pooled[e.area.pool]), e.area.pool.Size()
		e.Size.Bytes += int64(part*float64(pool.Bytes)) - e.Pooled + e.Size.Inodes*entryBytes
		e.Size.Inodes += int64(part * float64(pool.Inodes))
		all[dir] = e
	}
	return all
}
