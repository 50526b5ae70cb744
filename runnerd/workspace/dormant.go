package workspace

import (
	"context"
	"errors"
	"fmt"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"skerry.internal/cas"
	"skerry.internal/internal/base/atomicfile"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// dormancy says whether a workspace's directory was dropped because it was idle.
//
// The marker file only saves a restore at the daemon's start. The directory goes and
// returns in one rename, and a missing one is always restored from the head.
type dormancy struct {
	dormant atomic.Bool

	mu   sync.Mutex // held while the directory goes or returns
	used time.Time
	// kept: the directory was examined since its last use, and has to stay.
	kept bool
}

func (w *Workspace) marker() string { return w.dir.path + "/dormant" }

// resumeDormancy reports whether a workspace that is being opened stays without a directory.
func (w *Workspace) resumeDormancy() bool {
	_, err := os.Lstat(w.marker())
	dormant := err == nil && !w.Shown() && w.head.Seq > 0 && w.state != skerryv1.WorkspaceRestoring
	if err == nil && !dormant {
		_ = os.Remove(w.marker()) // a stale one is ignored
	}
	w.idle.dormant.Store(dormant)
	return dormant
}

// wake records a use, and restores a dropped directory. A branch needs none.
func (w *Workspace) wake(ctx context.Context) error {
	w.idle.mu.Lock()
	defer w.idle.mu.Unlock()
	w.idle.used, w.idle.kept = time.Now(), false
	if !w.idle.dormant.Load() || w.Fenced() {
		return nil
	}
	if !w.Shown() {
		if err := w.restoreAll(context.WithoutCancel(ctx), w.Head().Tree); err != nil {
			return noRoom(fmt.Errorf("restore the idle workspace: %w", err))
		}
	}
	if err := w.MakeTree(); err != nil {
		return err
	}
	w.idle.dormant.Store(false)
	_ = os.Remove(w.marker()) // a stale one is ignored
	return nil
}

// DropIdle removes the directories of workspaces that were not used for so long,
// if the store has all of their content. Persistent homes stay.
func (m *Manager) DropIdle(ctx context.Context, after time.Duration) {
	for _, w := range m.All() {
		if err := w.dropIfIdle(ctx, after); err != nil && ctx.Err() == nil {
			m.log.Warn("directory of an idle workspace not dropped", "workspace", w.ID, "err", err)
		}
	}
}

func (w *Workspace) dropIfIdle(ctx context.Context, after time.Duration) error {
	w.idle.mu.Lock()
	used, kept := w.idle.used, w.idle.kept
	w.idle.mu.Unlock()
	if kept || time.Since(used) < after || w.idle.dormant.Load() || w.Head().Seq == 0 || w.lane.length() > 0 {
		return nil
	}
	ticket, err := w.Requeue()
	if err != nil {
		return err
	}
	defer ticket.Release()
	if ticket.Position() > 0 || w.manager.Open(w.ID) != w {
		return nil
	}
	reason, err := w.notInStore(ctx)
	if err != nil {
		return err
	}
	gone, err := w.takeTree(used, reason)
	if gone == "" {
		return err
	}
	ticket.Release()
	w.manager.log.Info("directory of an idle workspace dropped", "workspace", w.ID)
	return errors.Join(err, cas.RemoveTree(gone))
}

// notInStore walks the whole directory, and says why a restore would differ from it.
func (w *Workspace) notInStore(ctx context.Context) (reason string, err error) {
	if w.Writable() != nil && !w.Fenced() {
		return "it is not ready", nil
	}
	w.manager.store.Untrack(ctx, w.ID)
	shot, err := w.dir.snapshot(ctx, w.manager.store, cas.SnapshotOptions{CacheKey: w.ID, Unlock: true})
	switch {
	case err != nil:
		return "", err
	case shot.Tree != w.Head().Tree || shot.UnstableTotal > 0:
		return "it has uncommitted changes", nil
	case shot.TreeStats.Skipped+shot.DroppedTotal+shot.DroppedXattrsTotal > 0:
		return "it has entries or attributes that a snapshot does not hold", nil
	case !w.manager.store.Sound():
		return "the store may be damaged", nil
	}
	return "", nil
}

// takeTree moves the directory into tmp, which every start empties, and returns its
// new path. It does nothing if there is a reason or the workspace was used meanwhile.
func (w *Workspace) takeTree(used time.Time, reason string) (gone string, err error) {
	w.idle.mu.Lock()
	defer w.idle.mu.Unlock()
	if !w.idle.used.Equal(used) || w.lane.length() > 1 {
		return "", nil
	}
	if w.idle.kept = reason != ""; w.idle.kept {
		w.manager.log.Info("idle workspace keeps its directory", "workspace", w.ID, "reason", reason)
		return "", nil
	}
	if gone, err = w.dir.temp("idle-*"); err != nil {
		return "", err
	}
	if err = atomicfile.Write(w.marker(), nil, 0o600); err == nil {
		err = os.Rename(w.Tree(), gone+"/tree")
	}
	if err != nil {
		return "", errors.Join(err, os.Remove(gone))
	}
	w.idle.dormant.Store(true)
	if err := atomicfile.SyncDir(w.dir.path); err != nil {
		return "", err // a crash could bring back a half-removed directory
	}
	return gone, nil
}

func (l *lane) length() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.tickets)
}
