package supervisor

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"
)

// LaunchPath says how a Pool started an execution.
type LaunchPath string

const (
	// PathPrepared is a sandbox that was begun ahead of time.
	PathPrepared LaunchPath = "prepared"
	// PathCold is the same kind of sandbox, built on demand.
	PathCold LaunchPath = "cold"
	// PathUnpooled is Launcher.Start.
	PathUnpooled LaunchPath = "unpooled"
)

// prepareDelay keeps a new sandbox from competing with the previous command's response.
const prepareDelay = 2 * time.Millisecond

// Pool builds sandboxes ahead of time, at most one per key. Each runs one command.
// Unused ones end with the calling process.
type Pool struct {
	launcher *Launcher
	dir      string
	size     int
	idle     time.Duration
	work     sync.WaitGroup

	mu      sync.Mutex
	entries []*poolEntry // oldest first
}

type poolEntry struct {
	*prepared
	key           string
	begin, expiry *time.Timer
}

// NewPool keeps up to size sandboxes, each for the idle time. dir is the parent of
// the executions' directories; NewPool removes what an earlier pool left there.
func NewPool(l *Launcher, dir string, size int, idle time.Duration) *Pool {
	p := &Pool{launcher: l, dir: filepath.Clean(dir), size: size, idle: idle}
	entries, _ := os.ReadDir(dir) // the first launch reports a failure
	for _, e := range entries {
		if strings.HasPrefix(e.Name(), preparedPrefix) {
			p.work.Go(func() { removePrepared(filepath.Join(dir, e.Name())) })
		}
	}
	return p
}

// Beside returns a pool like p with its own capacity. The caller closes both.
func (p *Pool) Beside(size int) *Pool {
	return &Pool{launcher: p.launcher, dir: p.dir, size: size, idle: p.idle}
}

// Prepare builds a sandbox like that of spec in the background, unless key has one.
// A full pool discards its oldest sandbox.
func (p *Pool) Prepare(ctx context.Context, key string, spec Spec) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.size <= 0 || !spec.Poolable() || p.index(key) >= 0 {
		return
	}
	if len(p.entries) == p.size {
		p.discard(p.remove(0))
	}
	e := &poolEntry{prepared: newPrepared(p.dir, &spec), key: key}
	e.begin = time.AfterFunc(prepareDelay, func() {
		e.build(ctx, func() (*warmShim, error) { return startWarm(p.launcher.shimPath) })
	})
	e.expiry = time.AfterFunc(p.idle, func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.discard(p.remove(slices.Index(p.entries, e)))
	})
	p.entries = append(p.entries, e)
}

// Start is like Launcher.Start, but creates dir if necessary. It uses key's sandbox if
// that matches spec and the host's current files and mounts, and otherwise discards
// it. The verdict of a pooled sandbox can precede the end of its init and cgroups.
func (p *Pool) Start(ctx context.Context, key, dir string, spec Spec) (*Handle, LaunchPath, error) {
	spec.Version = SpecVersion
	if ctx.Err() == nil && spec.Poolable() && filepath.IsAbs(dir) && filepath.Dir(dir) == p.dir && spec.Validate() == nil {
		if h, path, err := p.startPooled(ctx, key, dir, &spec); h != nil || err != nil {
			return h, path, err
		}
		ctx = context.WithoutCancel(ctx) // see startPooled
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, PathUnpooled, err
	}
	h, err := p.launcher.Start(ctx, dir, spec)
	return h, PathUnpooled, err
}

// startPooled returns no handle and no error if the command needs an ordinary launch.
func (p *Pool) startPooled(ctx context.Context, key, dir string, spec *Spec) (h *Handle, _ LaunchPath, err error) {
	s := p.take(key)
	if s != nil && s.matches(spec) {
		if h, err = s.assign(dir, spec); h != nil {
			return h, PathPrepared, nil
		}
	}
	if p.discard(s); err != nil {
		return nil, PathPrepared, err
	}
	s = newPrepared(p.dir, spec)
	// An execution that has begun to start survives a shutdown (I2).
	s.build(context.WithoutCancel(ctx), p.launcher.take)
	if h, err = s.assign(dir, spec); h == nil {
		p.discard(s)
	}
	return h, PathCold, err
}

// Ready counts the sandboxes that wait for a command.
func (p *Pool) Ready() (n int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, e := range p.entries {
		select {
		case <-e.built:
			if e.ready {
				n++
			}
		default:
		}
	}
	return n
}

// Close discards the unused sandboxes and waits for their end. No Start may be in flight.
func (p *Pool) Close() {
	p.mu.Lock()
	for p.size = 0; len(p.entries) > 0; {
		p.discard(p.remove(0))
	}
	p.mu.Unlock()
	p.work.Wait()
}

func (p *Pool) take(key string) *prepared {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.remove(p.index(key))
}

func (p *Pool) index(key string) int {
	return slices.IndexFunc(p.entries, func(e *poolEntry) bool { return e.key == key })
}

// remove returns the entry's sandbox, or nil if i is -1 or the build has not begun.
func (p *Pool) remove(i int) *prepared {
	if i < 0 {
		return nil
	}
	e := p.entries[i]
	p.entries = slices.Delete(p.entries, i, i+1)
	if e.expiry.Stop(); e.begin.Stop() {
		return nil
	}
	return e.prepared
}

func (p *Pool) discard(s *prepared) {
	if s != nil {
		p.work.Go(s.discard)
	}
}
