package environments

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"sync"
	"time"

	"skerry.internal/cas"
	"skerry.internal/envmgr"
	"skerry.internal/internal/base/atomicfile"
	"skerry.internal/runnerd/workspace"
)

const (
	// interimFrom is the growth of a prefix, in bytes, from which a change does not wait
	// for the shared copy.
	interimFrom = 32 << 20
	// interimName is the directory of an interim tree, beside the revision's tree.
	interimName = "interim"

	publishRetry = time.Minute
	unusedPoll   = time.Second
)

// interim is the private tree of a stored revision, which commands see read-only while
// the shared copy is written. Its files are not durable, so only the daemon that
// built it shows it. It is not written or removed while a command may have it mounted.
type interim struct {
	publish func(context.Context) error
	retire  func(context.Context) error
	stop    context.CancelFunc
	// turn has a token while publish or retire runs.
	turn    chan struct{}
	retired bool // guarded by turn

	mu      sync.Mutex
	shown   bool // launches get this tree
	mounted bool // a launch may have got it
}

// interims are the interim trees by revision.
type interims struct{ byID sync.Map }

func (s *interims) get(id string) *interim {
	v, _ := s.byID.Load(id)
	t, _ := v.(*interim)
	return t
}

// shown reports whether launches get the interim tree of a revision. mount records that
// one is about to.
func (s *interims) shown(id string, mount bool) bool {
	t := s.get(id)
	if t == nil {
		return false
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.mounted = t.mounted || t.shown && mount
	return t.shown
}

// stop leaves the remaining trees to the next daemon.
func (s *interims) stop() {
	s.byID.Range(func(_, t any) bool {
		t.(*interim).stop()
		return true
	})
}

func (p *Prefixes) interimPath(id string) string { return filepath.Join(p.dir, id, interimName) }

// showInterim makes the private tree of a sealed revision its interim tree.
func (p *Prefixes) showInterim(ctx context.Context, w *workspace.Workspace, rev envmgr.Revision, bytes int64) error {
	tree, dir := w.Head().Tree, p.interimPath(rev.ID)
	if err := errors.Join(addModes(ctx, p.store, tree, w.Tree(), readable), p.setAccess(rev)); err != nil {
		return err
	}
	if err := os.Rename(w.Tree(), dir); err != nil {
		return err
	}
	// After a power loss, the tree must not be back under the name of the shared copy.
	if err := atomicfile.SyncDir(filepath.Dir(dir)); err != nil {
		return err
	}
	p.startInterim(rev.ID, &interim{
		shown:   true,
		publish: func(ctx context.Context) error { return p.publish(ctx, w, rev, tree, dir) },
		retire: func(ctx context.Context) error {
			if keepsBuildTree(rev) && p.builds.put(ctx, dir, rev.ID, rev.ID) {
				p.builds.offer(rev.ID, bytes) // publish synced the file system
			}
			return errors.Join(p.trash.take(dir), p.trash.take(p.index(rev.ID)))
		},
	})
	return nil
}

// RemoveInterimTrees removes those of an earlier daemon as soon as no command uses them.
// Call it after the engine has recovered, and before the first change.
func (p *Prefixes) RemoveInterimTrees() {
	revisions, _ := os.ReadDir(p.dir) // without the list, they go with their revisions
	for _, e := range revisions {
		id := e.Name()
		if _, err := os.Lstat(p.interimPath(id)); err == nil {
			p.startInterim(id, &interim{mounted: true, retire: func(context.Context) error { return p.trash.take(p.interimPath(id)) }})
		}
	}
}

func (p *Prefixes) startInterim(id string, t *interim) {
	ctx, stop := context.WithCancel(context.Background())
	t.stop, t.turn = stop, make(chan struct{}, 1)
	p.interims.byID.Store(id, t)
	p.background.Go(func() {
		defer stop()
		for {
			done, err := p.advance(ctx, id, t)
			if done || ctx.Err() != nil {
				return
			}
			pause := unusedPoll
			if err != nil {
				p.log.Warn("an environment's private copy is not replaced yet; commands can use the environment", "revision", id, "err", err)
				pause = publishRetry
			}
			select {
			case <-ctx.Done():
			case <-time.After(pause):
			}
		}
	})
}

// advance writes the shared copy, and retires the interim tree unless it may be mounted.
func (p *Prefixes) advance(ctx context.Context, id string, t *interim) (done bool, err error) {
	select {
	case t.turn <- struct{}{}:
		defer func() { <-t.turn }()
	case <-ctx.Done():
		return false, context.Cause(ctx)
	}
	if t.retired {
		return true, nil
	}
	if p.interims.shown(id, false) {
		p.Step("interim tree shown")
		if err := t.publish(ctx); err != nil {
			return false, err
		}
		p.Step("shared copy written")
	}
	t.mu.Lock()
	t.shown = false
	mounted := t.mounted
	t.mu.Unlock()
	if mounted && (p.engine.Uses(id) || p.engine.Stopped()) { // commands outlive a stopped engine
		return false, nil
	}
	if err := t.retire(ctx); err != nil {
		return false, err
	}
	t.retired = true
	p.interims.byID.Delete(id)
	return true, nil
}

// awaitBuildTree turns the interim tree of a revision into its build tree, if it can.
func (p *Prefixes) awaitBuildTree(ctx context.Context, id string) {
	if t := p.interims.get(id); t != nil {
		_, _ = p.advance(ctx, id, t) // without a build tree, the caller copies the prefix
	}
}

// dropInterim removes the interim tree of a revision that no command uses.
func (p *Prefixes) dropInterim(id string) error {
	if t := p.interims.get(id); t != nil {
		t.stop()
		t.turn <- struct{}{}
		t.retired = true
		<-t.turn
		p.interims.byID.Delete(id)
	}
	return errors.Join(p.trash.take(p.interimPath(id)), p.trash.take(p.index(id)))
}

// readable returns the permissions of a file in a shared copy, and those needed to reach it.
func readable(x cas.Entry) uint32 {
	switch {
	case x.Type == cas.TypeDir:
		return 0o500
	case x.Type != cas.TypeFile:
		return 0
	case x.Mode&0o100 != 0:
		return 0o755
	}
	return 0o644
}
