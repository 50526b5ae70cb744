package environments

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"

	"skerry.internal/cas"
	"skerry.internal/envmgr"
	"skerry.internal/proto/ids"
	"skerry.internal/runnerd/execution"
	"skerry.internal/runnerd/internal/disk/cleaners"
	"skerry.internal/runnerd/journal"
	"skerry.internal/runnerd/workspace"
)

// Prefixes implements envmgr.SharingPrefixes: a revision is a workspace whose id is the
// revision's, written to while it is built and never again.
type Prefixes struct {
	// Step is called where a test may crash the daemon. Set it before the first change.
	Step func(name string)

	workspaces *workspace.Manager
	engine     *execution.Engine
	journal    *journal.Journal
	store      *cas.Store
	dir        string
	trash      *trash
	pool       *cas.FilePool
	builds     *buildTrees
	archives   *archives
	log        *slog.Logger
	interims   interims
	staged     sync.Map // *stagedCopy by revision
	background sync.WaitGroup
	// prepared has the IDs of the unfinished revisions whose private tree this daemon
	// made. A power loss may have damaged the others.
	prepared sync.Map
	// shown has a *shownTree by revision.
	shown   sync.Map
	watcher cleaners.Watcher

	mu    sync.Mutex
	locks map[string]*sync.Mutex
}

// epoch of every revision: only this runner ever writes it.
const epoch = 1

// NewPrefixes keeps them in dir, which is the workspaces' too.
func NewPrefixes(dir string, workspaces *workspace.Manager, engine *execution.Engine, store *cas.Store, j *journal.Journal, log *slog.Logger) *Prefixes {
	p := &Prefixes{workspaces: workspaces, engine: engine, journal: j, store: store, dir: dir, trash: newTrash(filepath.Join(dir, ".gone"), log), log: log, locks: map[string]*sync.Mutex{}}
	p.Step = func(string) {}
	p.pool = &cas.FilePool{Dir: filepath.Join(dir, ".files"), NeedsTime: hasTimedBytecode}
	p.builds = &buildTrees{dir: dir, store: store, trash: p.trash}
	p.archives = &archives{dir: filepath.Join(dir, ".archives")}
	p.trash.afterwards(p.pool.Prune)
	return p
}

// hasTimedBytecode selects the Python sources whose .pyc may record their modification
// time. The drivers remove that dependency in site-packages.
func hasTimedBytecode(path string) bool {
	return strings.HasSuffix(path, ".py") && !strings.Contains(path, "/site-packages/")
}

// OpenCaches sets the sizes of the caches in bytes. Call it before the first change.
func (p *Prefixes) OpenCaches(buildTrees, archives int64) error {
	p.builds.limit, p.archives.limit = buildTrees, archives
	return p.archives.open()
}

// Archives returns the host directory to mount at envmgr.ArchivesDir, or "" if there
// is none.
func (p *Prefixes) Archives() string {
	if _, err := os.Stat(p.archives.dir); err != nil {
		return ""
	}
	return p.archives.dir
}

// Close waits for what is being removed. No change runs any more.
func (p *Prefixes) Close() {
	p.interims.stop()
	p.background.Wait()
	p.trash.close()
	p.watcher.Close()
}

// lock is held while a revision's directory is made or removed.
func (p *Prefixes) lock(id string) (unlock func()) {
	p.mu.Lock()
	l := p.locks[id]
	if l == nil {
		l = &sync.Mutex{}
		p.locks[id] = l
	}
	p.mu.Unlock()
	l.Lock()
	return l.Unlock
}

func (p *Prefixes) workspace(ctx context.Context, rev envmgr.Revision) (*workspace.Workspace, error) {
	return p.workspaces.Get(ctx, rev.ID, rev.Agent, epoch)
}

// Show implements envmgr.Prefixes.
func (p *Prefixes) Show(ctx context.Context, rev envmgr.Revision) error {
	defer p.lock(rev.ID)()
	w, err := p.workspace(ctx, rev)
	if err != nil || p.interims.shown(rev.ID, false) {
		return err
	}
	tree, err := cas.ParseDigest(rev.Digest)
	if err != nil {
		return fmt.Errorf("prefix of revision %s: %w", rev.ID, err)
	}
	return p.publish(ctx, w, rev, tree, p.builds.entry(rev.ID)+"/tree")
}

// publish creates the read-only directory that commands see, if it is missing.
// similar is a directory to reflink from, or "".
func (p *Prefixes) publish(ctx context.Context, w *workspace.Workspace, rev envmgr.Revision, tree cas.Digest, similar string) error {
	if w.Shown() {
		return nil
	}
	if err := p.writeShared(ctx, w, tree, w.Tree(), similar); err != nil {
		return err
	}
	return p.setAccess(rev)
}

// writeShared also syncs the file system.
func (p *Prefixes) writeShared(ctx context.Context, w *workspace.Workspace, tree cas.Digest, dest, similar string) error {
	_, err := p.store.Restore(ctx, tree, dest, cas.RestoreOptions{UID: w.UID, GID: w.GID, Pool: p.pool, CloneFrom: similar})
	return err
}

// setAccess opens a prefix to its agent, or to all if it is a base.
func (p *Prefixes) setAccess(rev envmgr.Revision) error {
	if rev.Shared {
		return os.Chmod(p.treePath(rev.ID), 0o755)
	}
	return os.Chmod(p.treePath(rev.ID), 0o700)
}

// ShowByID is Show for a revision of which only the id is known; an *envmgr.Error
// says that it is no more.
func (p *Prefixes) ShowByID(ctx context.Context, id string) error {
	unlock := p.lock(id) // waits for a Hide that has not seen this launch
	var err error
	if !p.interims.shown(id, true) {
		p.dropIncomplete(ctx, id)
		_, err = os.Lstat(p.treePath(id))
	}
	unlock()
	if err == nil {
		return nil // the usual case; what a launch uses is not taken away
	}
	rev, err := Records{p.journal}.Revision(ctx, id)
	if err != nil {
		return err
	}
	return p.Show(ctx, rev)
}

// Hide implements envmgr.Prefixes.
func (p *Prefixes) Hide(ctx context.Context, rev envmgr.Revision) error {
	defer p.lock(rev.ID)()
	if p.engine.Uses(rev.ID) {
		return nil
	}
	if _, err := p.workspace(ctx, rev); err != nil { // records an imported revision for List
		return err
	}
	if env, err := (Records{p.journal}).Environment(ctx, rev.Environment); err == nil && env.Head == rev.ID {
		return nil // a rollback came after the caller's check
	}
	return errors.Join(p.dropInterim(rev.ID), p.dropTree(rev.ID), p.builds.drop(rev.ID))
}

// Remove implements envmgr.Prefixes.
func (p *Prefixes) Remove(ctx context.Context, id string) error {
	if _, err := ids.Parse(ids.Revision, id); err != nil {
		return fmt.Errorf("remove revision: %w", err)
	}
	defer p.lock(id)()
	if p.engine.Uses(id) {
		return nil
	}
	if err := errors.Join(p.dropInterim(id), p.dropTree(id), p.builds.drop(id), p.workspaces.Remove(ctx, id), letGo(ctx, p.store, id)); err != nil {
		return err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.locks, id)
	return nil
}

// List implements envmgr.Prefixes.
func (p *Prefixes) List(ctx context.Context) ([]string, error) {
	recorded, err := p.journal.Workspaces(ctx)
	if err != nil {
		return nil, err
	}
	var all []string
	seen := map[string]bool{}
	note := func(id string) {
		if _, err := ids.Parse(ids.Revision, id); err == nil && !seen[id] {
			seen[id] = true
			all = append(all, id)
		}
	}
	for _, w := range recorded {
		note(w.ID)
	}
	entries, err := os.ReadDir(p.dir)
	if errors.Is(err, os.ErrNotExist) {
		err = nil
	}
	for _, e := range entries {
		note(e.Name())
	}
	return all, err
}

// Path is the host's directory of a revision's prefix.
func (p *Prefixes) Path(id string) string {
	if p.interims.shown(id, false) {
		return p.interimPath(id)
	}
	return p.treePath(id)
}

func (p *Prefixes) treePath(id string) string { return filepath.Join(p.dir, id, "tree") }
